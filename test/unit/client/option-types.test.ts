/** With `exactOptionalPropertyTypes`, every option accepts undefined, so that a program can pass on a value that may be missing. */
import { expect, expectTypeOf, test } from 'vitest';
import type * as backup from '../../../src/backup/index.ts';
import { connectWith } from '../../../src/client/connect.ts';
import * as sdk from '../../../src/index.ts';
import type * as testing from '../../../src/testing/index.ts';
import { FakeCluster } from './fake-cluster.ts';

/** The names of the optional properties that refuse undefined. */
type Strict<T> = T extends unknown
  ? {
      [Name in keyof T]-?: object extends Pick<T, Name> ? (undefined extends Required<T>[Name] ? never : Name) : never;
    }[keyof T]
  : never;

/** The options in the last parameter of each method. */
type OptionsOf<T> = {
  [Name in keyof T]: T[Name] extends (...args: infer Args) => unknown
    ? Exclude<Extract<Args[number], object>, readonly unknown[] | Uint8Array | Date | ((...args: never) => unknown)>
    : never;
}[keyof T];

test('only a condition refuses undefined, because omitting it by mistake would be unsafe', () => {
  type Admin = sdk.AdminClient;
  type Options =
    | OptionsOf<sdk.Braid>
    | OptionsOf<sdk.Transaction>
    | OptionsOf<Admin>
    | OptionsOf<Admin['streams']>
    | OptionsOf<Admin['groups']>
    | OptionsOf<Admin['rules']>
    | OptionsOf<Admin['schedulers']>
    | OptionsOf<Admin['documents']>
    | OptionsOf<Admin['maintenance']>
    | sdk.ConnectOptions
    | sdk.TlsOptions
    | sdk.JsonOptions<number>
    | sdk.WaitOptions<unknown>
    | sdk.WriteOp<string, string>
    | testing.StartClusterOptions
    | testing.TestUser
    | backup.BackupOptions
    | backup.RestoreOptions
    | backup.ArchiveOptions
    | backup.TarSource;
  expectTypeOf<Strict<Options>>().toEqualTypeOf<'ifHolding'>();
});

test('an undefined option has its default', async () => {
  const { clock, env } = new FakeCluster();
  const db = await clock.drive(
    connectWith(env, { pd: 'pd:1', timeoutMs: undefined, tls: undefined, onPaused: undefined }),
  );
  await clock.drive(db.put('a', 'b', { ttlMs: undefined, ifAbsent: undefined, signal: undefined }));
  expect(await clock.drive(db.scan(sdk.all(), { resume: undefined, limit: undefined }).toArray())).toHaveLength(1);
});
