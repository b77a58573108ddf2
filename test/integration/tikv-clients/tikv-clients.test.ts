/** Unmodified transactional clients of TiKV against real processes, while regions split and merge. */
import { execFile } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, test } from 'vitest';
import {
  buildWithClientGo,
  buildYcsb,
  CLIENT_GO_VERSIONS,
  type ClientName,
  hasGo,
} from '../../../jepsen-lite/tikv-clients/go-builds.ts';
import { buildTeller, Teller } from '../../../jepsen-lite/tikv-clients/teller.ts';
import { fromUtf8 } from '../../../src/base/bytes.ts';
import { all, type Braid, prefix } from '../../../src/index.ts';
import { TemporaryDirectory, TestCluster } from '../cluster.ts';
import { startUserCluster } from '../user-cluster.ts';
import { bySoak, soakTest } from '../../support/depth.ts';

/** client-go fails all reads after 100 s unless it can read the safe point, so the run is longer than that. */
const TRANSFER_MS = bySoak(120_000, 190_000);
const RESHAPE_PAUSE_MS = 1_500;
const REGIONS_MAX = 6;
/** A busy machine may need longer than `TRANSFER_MS` for this many splits and as many merges. */
const RESHAPES_MIN = 10;
/** As in `transfers.go`. */
const ACCOUNTS = 100;
const BALANCE = 1000;
const YCSB_ROWS = 200;
const YCSB_OPERATIONS = 400;
const LIMIT_MS = 15 * 60_000;

interface Reshapes {
  splits: number;
  merges: number;
}

const NAMES = Object.keys(CLIENT_GO_VERSIONS) as ClientName[];
const accountOf = (i: number): string => `bank/${String(i).padStart(3, '0')}`;
const run = promisify(execFile);

// The transfers are throttled and mostly wait, so go-ycsb is built and run meanwhile.
describe.skipIf(!hasGo()).concurrent("TiKV's transactional clients", () => {
  const directory = new TemporaryDirectory();
  const programs = new Map<ClientName, string>();
  const ending = new AbortController();
  let cluster: TestCluster;
  let db: Braid;
  let txnPd: string;

  beforeAll(async () => {
    // One build after another, so that each finds the packages of the one before in Go's cache.
    for (const name of NAMES) {
      const files = ['transfers.go', `api-${name}.go`].map((file) => new URL(file, import.meta.url));
      programs.set(name, await buildWithClientGo(directory.join(name), name, files));
    }
    // With this history, the garbage collection runs many times during the transfers.
    cluster = await TestCluster.start({ pdSettings: ['pd.txn-addr=127.0.0.1:0', 'transactions.history=60s'] });
    txnPd = (await cluster.pd.line(/^TiKV's transactional clients: (\S+)/m))[1] as string;
    db = await cluster.client({ timeoutMs: 60_000 });
  }, LIMIT_MS);

  afterAll(async () => {
    ending.abort();
    await cluster?.[Symbol.asyncDispose]();
    directory[Symbol.dispose]();
  });

  /** Splits at keys that `keyOf` draws, and merges neighbors, until `isDone`. Returns how many of each succeeded. */
  async function reshape(keyOf: () => string, isDone: (done: Reshapes) => boolean): Promise<Reshapes> {
    const admin = db.admin();
    const done = { splits: 0, merges: 0 };
    while (!isDone(done) && !ending.signal.aborted) {
      const regions = await db.regions(all());
      const isMerge = regions.length > 1 + randomInt(REGIONS_MAX);
      const key = Buffer.from(keyOf());
      const at = isMerge
        ? randomInt(regions.length - 1)
        : regions.findLastIndex(({ range }) => Buffer.compare(range.start, key) <= 0);
      const [source = 0, target = 0] = regions.slice(at).map(({ id }) => id);
      // PD refuses while the region is in another transition. The counts show that enough attempts succeeded.
      const submission = await (isMerge
        ? admin.mergeRegions({ source, target })
        : admin.splitRegion(source, [key])
      ).catch(() => undefined);
      if (submission?.type === 'started') {
        const { status } = await admin.waitOperator(submission.operator.id, { timeoutMs: 60_000 });
        done[isMerge ? 'merges' : 'splits'] += Number(status === 'success');
      }
      await pause(RESHAPE_PAUSE_MS);
    }
    return done;
  }

  test('two versions of client-go transfer money between the same accounts, beside raw calls', {
    timeout: LIMIT_MS,
  }, async ({ expect, onTestFailed }) => {
    onTestFailed(() => void process.stderr.write(cluster.logs()));
    await db.writeMany(
      Array.from({ length: ACCOUNTS }, (_, i) => ({ type: 'put', key: accountOf(i), value: String(BALANCE) })),
    );
    const clients = NAMES.map((name) =>
      run(programs.get(name) as string, [name, txnPd, cluster.pdAddress], { signal: ending.signal }),
    );
    const outputs = Promise.all(clients);
    let hasFailed = false;
    outputs.catch(() => {
      hasFailed = true;
    });
    const endMs = performance.now() + TRANSFER_MS;
    await reshape(
      () => accountOf(randomInt(ACCOUNTS)),
      ({ splits, merges }) => hasFailed || (performance.now() >= endMs && Math.min(splits, merges) >= RESHAPES_MIN),
    );
    for (const { child } of clients) {
      child.stdin?.end();
    }
    const counts = (await outputs).map(
      ({ stdout }) => JSON.parse(stdout.trim().split('\n').at(-1) as string) as Record<string, number>,
    );

    const rows = (await db.scan(prefix('bank/')).toArray()).map(({ key, value }) => ({
      key: fromUtf8(key),
      number: Number(fromUtf8(value)),
    }));
    const sumOf = (pattern: RegExp): number =>
      rows.reduce((sum, row) => sum + (pattern.test(row.key) ? row.number : 0), 0);
    expect(sumOf(/^bank\/\d+$/)).toBe(ACCOUNTS * BALANCE);
    for (const [i, name] of NAMES.entries()) {
      const {
        '2pc': twoPhase = 0,
        async_commit: async = 0,
        '1pc': onePhase = 0,
        raw = 0,
        audits = 0,
      } = counts[i] ?? {};
      expect(sumOf(new RegExp(`/count/${name}$`)), `commits of ${name}`).toBe(twoPhase + async + onePhase);
      expect(Math.min(twoPhase, async, onePhase, raw, audits), JSON.stringify(counts[i])).toBeGreaterThan(3);
    }
  });

  test('client-go is told of a deadlock among three transactions, and the other two continue', {
    timeout: LIMIT_MS,
  }, async ({ expect }) => {
    using teller = new Teller(await buildTeller('go'), [txnPd]);
    const [victims, cycleLength] = await teller.ask(['deadlock', 'a', 'm', 'z'], LIMIT_MS);
    expect({ victims, cycleLength }).toEqual({ victims: 1, cycleLength: 3 });
  });

  soakTest(
    'go-ycsb loads, reads, updates and scans with tikv.type=txn',
    { timeout: LIMIT_MS },
    async ({ expect, onTestFailed }) => {
      onTestFailed(() => void process.stderr.write(cluster.logs()));
      const ycsb = await buildYcsb(directory.path);
      /** Returns the number of calls by operation. A failed call is counted under a name that ends in `_ERROR`. */
      const phase = async (name: 'load' | 'run', threads: number): Promise<Record<string, number>> => {
        const properties = {
          'tikv.pd': txnPd,
          'tikv.type': 'txn',
          recordcount: YCSB_ROWS,
          operationcount: YCSB_OPERATIONS,
          threadcount: threads,
          readproportion: 0.5,
          updateproportion: 0.4,
          scanproportion: 0.1,
          maxscanlength: 20,
        };
        const flags = Object.entries(properties).flatMap(([key, value]) => ['-p', `${key}=${value}`]);
        const { stdout } = await run(ycsb, [name, 'tikv', ...flags], { signal: ending.signal });
        const lines = stdout.slice(stdout.indexOf('Run finished')).matchAll(/^(\w+) +- Takes.*? Count: (\d+)/gm);
        return Object.fromEntries([...lines].map(([, operation = '', count]) => [operation, Number(count)] as const));
      };
      let isDone = false;
      const reshaped = reshape(
        () => `usertable:user${randomInt(10, 90)}`,
        () => isDone,
      );
      try {
        expect(await phase('load', 4)).toEqual({ INSERT: YCSB_ROWS, TOTAL: YCSB_ROWS });
        // go-ycsb does not repeat a transaction after a conflict, so only one thread can expect no errors.
        const some = expect.any(Number);
        expect(await phase('run', 1)).toEqual({ READ: some, UPDATE: some, SCAN: some, TOTAL: YCSB_OPERATIONS });
      } finally {
        isDone = true;
        await reshaped;
      }
      expect(await db.scan(prefix('usertable:')).toArray()).toHaveLength(YCSB_ROWS);
    },
  );
});

// The program needs Go.
test.skipIf(!hasGo())(
  'client-go works within the prefix of its user, and is refused outside it',
  { timeout: LIMIT_MS },
  async ({ expect }) => {
    await using users = await startUserCluster({ stores: 1 });
    const { ca, cert, key } = users.filesOf('shop');
    for (const name of NAMES) {
      const program = await buildWithClientGo(users.cluster.directory.join(name), name, [
        new URL('rights.go', import.meta.url),
      ]);
      const { stdout } = await run(program, [users.cluster.pdAddress, users.txnPd, ca, cert, key, 'till/', 'shop/'], {
        timeout: 60_000,
      });
      expect(stdout.match(/^result shop.*/gm)).toEqual(Array(11).fill(expect.stringMatching(/ <nil>$/)));
      expect(stdout.match(/^result till.*/gm)).toEqual(
        Array(11).fill(expect.stringContaining('the user shop has no right to')),
      );
    }
    expect(fromUtf8((await users.root.get('shop/z')) ?? new Uint8Array())).toBe('shop/z');
  },
);
