/**
 * An issue tracker. Every key begins with `['tracker', tenant]`:
 *
 * ```text
 * 'issue', id                 the record, of about 1 KiB
 * 'status', status, id        an index
 * 'assignee', assignee, id    an index
 * 'comment', id, number       a comment
 * 'edits'                     a counter: the sum of `edits` over the tenant's issues
 * ```
 */
import { equalBytes, fromUtf8, prefixEnd, toLatin1, utf8 } from '../../src/base/bytes.ts';
import type { KeyRange } from '../../src/base/key-range.ts';
import type { Operation } from '../../src/cli/bench/workload.ts';
import { arrayKey } from '../../src/client/kv/array-key.ts';
import type { Entry, Transact, Tx } from '../transactions/transact.ts';

const TENANTS_MIN = 48;
const ISSUES_PER_TENANT = 1_000;
export const STATUSES = 4;
export const ASSIGNEES = 20;
export const PAGE = 5;
const CHECK_PAGE = 500;
export const COMMENT: Uint8Array = utf8('I can reproduce this. '.repeat(8));
const KEYS = arrayKey();

export interface Issue {
  readonly id: number;
  readonly status: number;
  readonly assignee: number;
  readonly comments: number;
  readonly edits: number;
  readonly text: string;
}

export const keyOf = (...parts: readonly (string | number)[]): Uint8Array => KEYS.encode(['tracker', ...parts]);

export function under(...parts: readonly (string | number)[]): KeyRange {
  const start = keyOf(...parts);
  return { start, end: prefixEnd(start) };
}

const parse = (value: Uint8Array | undefined): Issue => JSON.parse(fromUtf8(value as Uint8Array)) as Issue;
const numberIn = (value: Uint8Array | undefined): number => (value === undefined ? 0 : Number(fromUtf8(value)));

export const newIssue = (id: number, text: string): Issue => ({
  id,
  status: id % STATUSES,
  assignee: Math.floor(id / STATUSES) % ASSIGNEES,
  comments: 0,
  edits: 0,
  text,
});

/** Returns the record and its index entries, whose value is the id. */
const entriesOf = (tenant: number, issue: Issue): Entry[] => [
  { key: keyOf(tenant, 'issue', issue.id), value: utf8(JSON.stringify(issue)) },
  { key: keyOf(tenant, 'status', issue.status, issue.id), value: utf8(String(issue.id)) },
  { key: keyOf(tenant, 'assignee', issue.assignee, issue.id), value: utf8(String(issue.id)) },
];

/** Writes the record, and those index entries that have changed. */
function save(tx: Tx, tenant: number, before: Issue | undefined, after: Issue): void {
  const old = before && entriesOf(tenant, before);
  for (const [n, { key, value }] of entriesOf(tenant, { ...after, edits: after.edits + 1 }).entries()) {
    const oldKey = old?.[n]?.key;
    const isMoved = oldKey !== undefined && !equalBytes(oldKey, key);
    if (isMoved) {
      tx.delete(oldKey);
    }
    if (n === 0 || isMoved || oldKey === undefined) {
      tx.put(key, value);
    }
  }
}

export class Tracker {
  readonly tenants: number;
  readonly issuesEach: number;

  /** @param issues the number of issues that are loaded */
  constructor(issues: number) {
    this.tenants = Math.max(TENANTS_MIN, Math.floor(issues / ISSUES_PER_TENANT));
    this.issuesEach = Math.floor(issues / this.tenants);
  }

  /** Returns the entries with which the nth issue is loaded. */
  loaded(n: number, text: string): Entry[] {
    const tenant = Math.min(this.tenants - 1, Math.floor(n / this.issuesEach));
    return entriesOf(tenant, newIssue(n - tenant * this.issuesEach, text));
  }

  operation(transact: Transact): Operation {
    return (random) => {
      const below = (count: number): number => Math.floor(random() * count);
      const [percent, tenant, id] = [below(100), below(this.tenants), below(this.issuesEach)];
      const [status, assignee, newId] = [below(STATUSES), below(ASSIGNEES), Date.now() * 1_000 + below(1_000)];
      /** All reads begin in one turn, so that etcd serves them with one call. */
      const read = async (tx: Tx, issueId: number, other?: Promise<unknown>): Promise<Uint8Array | undefined> =>
        (
          await Promise.all([tx.getMany([keyOf(tenant, 'issue', issueId)]), tx.add(keyOf(tenant, 'edits'), 1), other])
        )[0][0];

      return transact(async (tx) => {
        if (percent < 25) {
          // List a page of issues.
          const page = await tx.page(under(tenant, 'status', status), PAGE);
          await tx.getMany(page.map(({ value }) => keyOf(tenant, 'issue', numberIn(value))));
        } else if (percent < 40) {
          // Create an issue. It is edited instead if its id is taken.
          const found = await read(tx, newId);
          const issue = found && parse(found);
          save(tx, tenant, issue, issue ?? newIssue(newId, 'It fails. '.repeat(95)));
        } else if (percent < 70) {
          // Change the status.
          const issue = parse(await read(tx, id));
          save(tx, tenant, issue, { ...issue, status });
        } else if (percent < 90) {
          // Read the first comments, and add one.
          const issue = parse(await read(tx, id, tx.page(under(tenant, 'comment', id), PAGE)));
          tx.put(keyOf(tenant, 'comment', id, issue.comments), COMMENT);
          save(tx, tenant, issue, { ...issue, comments: issue.comments + 1 });
        } else if (percent < 95) {
          // Assign the issue, unless the assignee has too many.
          const count = tx.count(under(tenant, 'assignee', assignee));
          const issue = parse(await read(tx, id, count));
          save(tx, tenant, issue, (await count) < this.issuesEach ? { ...issue, assignee } : issue);
        } else {
          // Delete the comments.
          const issue = parse(await read(tx, id));
          tx.deleteRange(under(tenant, 'comment', id));
          save(tx, tenant, issue, { ...issue, comments: 0 });
        }
      });
    };
  }

  /** Returns the sum of all counters. */
  async edits(transact: Transact): Promise<number> {
    let sum = 0;
    for (let tenant = 0; tenant < this.tenants; tenant++) {
      sum += numberIn((await transact((tx) => tx.getMany([keyOf(tenant, 'edits')])))[0]);
    }
    return sum;
  }

  /** @throws Error unless a tenant has exactly the index entries, comments and counter that its records imply */
  async verify(page: Tx['page']): Promise<void> {
    for (let tenant = 0; tenant < this.tenants; tenant++) {
      const entries: Entry[] = [];
      for (let range = under(tenant), isDone = false; !isDone;) {
        const found = await page(range, CHECK_PAGE);
        entries.push(...found);
        range = { ...range, start: Uint8Array.of(...(found.at(-1)?.key ?? []), 0) };
        isDone = found.length < CHECK_PAGE;
      }
      const recordPrefix = toLatin1(keyOf(tenant, 'issue'));
      const issues = entries
        .filter(({ key }) => toLatin1(key).startsWith(recordPrefix))
        .map(({ value }) => parse(value));
      const edits = issues.reduce((sum, issue) => sum + issue.edits, 0);
      const expected = issues.flatMap((issue) => [
        ...entriesOf(tenant, issue),
        ...Array.from({ length: issue.comments }, (_, n) => ({
          key: keyOf(tenant, 'comment', issue.id, n),
          value: COMMENT,
        })),
      ]);
      if (edits > 0) {
        expected.push({ key: keyOf(tenant, 'edits'), value: utf8(String(edits)) });
      }
      const stored = new Map(entries.map(({ key, value }) => [toLatin1(key), toLatin1(value)]));
      const wrong = expected.find(({ key, value }) => stored.get(toLatin1(key)) !== toLatin1(value));
      if (wrong !== undefined || expected.length !== stored.size || issues.length < this.issuesEach) {
        const problem = wrong
          ? `${JSON.stringify(KEYS.decode(wrong.key))} is missing or wrong`
          : `${stored.size} entries`;
        throw new Error(`tenant ${tenant} does not match its ${issues.length} issues: ${problem}`);
      }
    }
  }
}
