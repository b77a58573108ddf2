/** Shows the long copies that a wait for documents depends on. Their progress changes no document, so a watch does not report it. */
import type { AdminClient } from '../../client/admin/admin.ts';
import type { DocumentResult } from '../../client/admin/documents.ts';
import { describeCopy, isCatchingUp } from '../../meta/replica-copy.ts';
import type { Session } from '../session.ts';
import { rest } from '../watch.ts';

const LOOK_MS = 5_000;

/** Returns the name of a Partition, or the names in the parameters of an Assignment. */
function partitionsOf({ kind, name, after }: DocumentResult): unknown[] {
  const params = Object.values(after?.spec ?? {}) as { partition?: string; partitions?: string[] }[];
  return kind === 'Partition' ? [name] : params.flatMap((each) => each?.partitions ?? each?.partition ?? []);
}

export async function followCopies(
  session: Session,
  admin: AdminClient,
  results: readonly DocumentResult[],
  signal: AbortSignal,
  onProgress: () => void,
  lookMs: number = LOOK_MS,
): Promise<void> {
  const names = new Set(results.flatMap(partitionsOf));
  for (await rest(lookMs, signal); !signal.aborted; await rest(lookMs, signal)) {
    // The wait itself reports an unreachable PD or a closed output.
    const listed = await admin.documents.list({ kind: 'Partition', signal }).catch(() => undefined);
    for (const { metadata, regions } of listed?.documents.filter((each) => names.has(each.metadata.name)) ?? []) {
      for (const copy of regions.flatMap(({ copies = [] }) => copies)) {
        if (isCatchingUp(copy)) {
          onProgress();
        }
        await session.printer.note(`partition/${metadata.name}: ${describeCopy(copy)}`).catch(() => undefined);
      }
    }
  }
}
