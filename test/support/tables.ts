/** The tables and scripts that the tests of `braidkv/table` share. */
import { test } from 'vitest';
import { arrayKey, type Braid, type Codec, json, type KeyPart, utf8 } from '../../src/index.ts';
import { type CheckResult, type Table, table } from '../../src/table/index.ts';
import { CalmCluster } from '../sim/calm-cluster.ts';

export interface User {
  email?: string;
  tags?: string[];
  age?: number;
}

export const CODECS: { key: typeof utf8; value: Codec<User> } = { key: utf8, value: json<User>() };
export const email = { fields: { email: 'string' }, unique: true } as const;
export const tag = { fields: { 'tags[]': 'string' } } as const;

export const usersIn = (db: Braid): Table<string, User, { email: typeof email; tag: typeof tag }> =>
  table(db.sub(['t']), { ...CODECS, indexes: { email, tag } });
export const bareIn = (db: Braid): Table<string, User, object> => table(db.sub(['t']), { ...CODECS, indexes: {} });
export const entriesIn = (db: Braid, name: string): Braid<readonly KeyPart[], string> =>
  db.sub(['t', 'index', name]).withCodec({ key: arrayKey(), value: utf8 });
export const keysOf = ({ entries }: { entries: readonly { key: unknown }[] }): unknown[] =>
  entries.map(({ key }) => key);
export const codeOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => 'done',
    ({ code }: { code: string }) => code,
  );
export const CLEAN: CheckResult = {
  missing: 0,
  stray: 0,
  expiry: 0,
  duplicate: 0,
  invalid: 0,
  schema: 0,
  problems: [],
};

/** Runs a script in one region, and with the entries and the records in different ones. */
export const inBothLayouts = (title: string, script: (calm: CalmCluster) => Promise<void>): void =>
  test.each([
    ['one region', ['m']],
    ['two regions', ['\x02t\0\x02records']],
  ])(`${title}, in %s`, (_, boundaries) => CalmCluster.run(boundaries, script));

export const inOneRegion = (title: string, script: (calm: CalmCluster) => Promise<void>): void =>
  test(title, () => CalmCluster.run(['m'], script));
