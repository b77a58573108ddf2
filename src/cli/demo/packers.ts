/** The stream of the shop's orders, and the tasks that share it. */
import type { AdminClient } from '../../client/admin/admin.ts';
import { RefusedError } from '../../client/core/errors.ts';
import type { Braid } from '../../client/kv/kv.ts';
import { prefix } from '../../client/kv/ranges.ts';
import { DEMO_PREFIX, prefixOf } from './shop.ts';

const STREAM = 'demo-orders';
export const GROUP = 'demo-packers';
export const PACKERS = ['anna', 'ben'] as const;
const RETENTION_MS = 300_000;

export async function openStream(admin: AdminClient): Promise<void> {
  if (!(await admin.streams.list()).some(({ name }) => name === STREAM)) {
    await admin.streams.create(STREAM, { range: prefix(prefixOf('order')), retentionMs: RETENTION_MS });
  }
  // The positions of a start long ago may lie before all that is kept. A group that is not there, or has tasks, refuses.
  await admin.groups.drop(GROUP).catch((error: unknown) => {
    if (!(error instanceof RefusedError)) {
      throw error;
    }
  });
}

/** One task of the group: it keeps count of the orders that came to it, until the signal aborts. */
export async function pack(db: Braid, packer: string, signal: AbortSignal): Promise<void> {
  let packed = 0;
  for await (const { changes } of db.changes({ group: GROUP, stream: STREAM, autoAck: true, signal }).batches()) {
    packed += changes.length;
    await db.put(`${DEMO_PREFIX}packed/${packer}`, String(packed));
  }
}
