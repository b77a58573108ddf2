/** The users of a test cluster, as `User` documents. */
import { toHex } from '../base/bytes.ts';
import { InvalidArgumentError } from '../client/core/errors.ts';
import { requireKnownOptions } from '../client/core/options.ts';
import type { Prefix } from '../client/kv/array-key.ts';
import { prefix } from '../client/kv/ranges.ts';

/** The rights of a user, as in `braid ctl user add`. */
export interface TestUser {
  /** The prefixes that the user may only read. */
  readonly read?: readonly Prefix[] | undefined;
  /** The prefixes that the user may read and write. */
  readonly write?: readonly Prefix[] | undefined;
  /** The task groups that the user may run. Create them with `cluster.admin()`. */
  readonly groups?: readonly string[] | undefined;
}

const FIELDS: readonly (keyof TestUser)[] = ['read', 'write', 'groups'];

/** @throws InvalidArgumentError */
export function requireUser(name: string, user: TestUser): void {
  requireKnownOptions(`the user ${name}`, user, FIELDS);
  const wrong = FIELDS.find((field) => !Array.isArray(user[field] ?? []));
  if (wrong !== undefined) {
    throw new InvalidArgumentError(`${wrong} of the user ${name} must be an array`, {
      hint: "for example { write: ['shop/'], groups: ['billing'] }",
    });
  }
}

const hexOf = (p: Prefix): string => toHex(prefix(p).start);

export const userDocument = (
  name: string,
  { read = [], write = [], groups = [] }: TestUser,
  fingerprint: string,
): object => ({
  kind: 'User',
  metadata: { name },
  spec: { read: read.map(hexOf), write: write.map(hexOf), groups, encoding: 'hex', fingerprints: [fingerprint] },
});
