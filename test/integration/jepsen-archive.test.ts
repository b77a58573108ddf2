/** A short run of jepsen-lite in which an archive is written to a real S3 server, and every restore point is checked. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { hasS3Server } from '../support/s3-server.ts';
import { ensureBuilt, TemporaryDirectory } from './cluster.ts';

const LOAD = ['--stores', '3', '--rate', '100', '--clients', '6', '--regions-max', '4', '--first-success', '2m'];
const FAULTS = ['kill', 'pause-leader', 'kill-pd', 'merge-rollback', 'kill-archiver', 's3-errors'];

// It needs SeaweedFS.
test.runIf(hasS3Server('the fault tests of archives'))(
  'every restore point matches the history under faults of the cluster, the archiver and S3',
  { timeout: 600_000 },
  async ({ signal }) => {
    ensureBuilt();
    using directory = new TemporaryDirectory();
    // Without a duration, each fault is injected until it has had an effect once.
    const plan = ['--workload', 'archive,txn-bank', '--fault', FAULTS.join(), '--duration', '0s'];
    const args = ['jepsen-lite/main.ts', '--dir', directory.path, ...LOAD, ...plan];
    const { stdout } = await promisify(execFile)(process.execPath, args, { signal });
    expect(stdout).toMatch(/pass/i);
  },
);
