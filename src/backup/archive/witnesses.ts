/**
 * Notices when the stores have lost changes that the archive holds. A rollback stops the stores, so it loses the last change before
 * a pause. The archive keeps those changes as witnesses, and looks for them in the stores' history after a store has restarted.
 */
import { EMPTY_BYTES, fromHex, keyAfter, toHex } from '../../base/bytes.ts';
import { RawWatch } from '../../changestream/watch.ts';
import { GapError } from '../../client/core/errors.ts';
import { historyAccess } from '../../client/watch/access.ts';
import { asRevision, revisionMs } from '../../meta/revision.ts';
import { type ArchiveJob, ChainBrokenError } from './job.ts';
import type { Witness } from './manifest.ts';
import type { ArchivedChange } from './segment.ts';

/** No store restarts in less time. */
const PAUSE_MS_MIN = 200;
const WITNESSES_MAX = 8;

type Change = Pick<ArchivedChange, 'key' | 'revision'>;

const witnessOf = ({ key, revision }: Change, pauseMs: number): Witness => ({
  key: toHex(key),
  revision: String(revision),
  pauseMs,
});

const changeOf = ({ key, revision }: Witness): Change => ({
  key: fromHex(key) ?? EMPTY_BYTES,
  revision: BigInt(revision),
});

export class Witnesses {
  readonly #job: ArchiveJob;
  /** The changes before the longest pauses since the last check. */
  #beforePauses: readonly Witness[];
  #last: Change | undefined;
  /** The start times of the stores at the last check. */
  #starts: string | undefined;

  constructor(job: ArchiveJob) {
    const [last, ...beforePauses] = job.writer.draft.witnesses ?? [];
    this.#job = job;
    this.#last = last && changeOf(last);
    this.#beforePauses = beforePauses;
  }

  /** The last change comes first. */
  get all(): Witness[] {
    return this.#last === undefined ? [] : [witnessOf(this.#last, 0), ...this.#beforePauses];
  }

  note(change: Change): void {
    const last = this.#last ?? change;
    const pauseMs = revisionMs(asRevision(change.revision)) - revisionMs(asRevision(last.revision));
    if (pauseMs >= PAUSE_MS_MIN) {
      this.#beforePauses = [...this.#beforePauses, witnessOf(last, pauseMs)]
        .sort((a, b) => b.pauseMs - a.pauseMs)
        .slice(0, WITNESSES_MAX);
    }
    this.#last = change.revision >= last.revision ? change : last;
  }

  /** Call before each restore point. @throws ChainBrokenError */
  async check(): Promise<void> {
    const job = this.#job;
    const { admin, limits } = job.cluster;
    const witnesses = this.all;
    const starts = (await job.persist(() => admin.stores(limits))).map(({ startUnixMs }) => startUnixMs).join();
    for (const witness of starts === this.#starts ? [] : witnesses) {
      if (await job.persist(() => isLost(job, changeOf(witness)))) {
        throw new ChainBrokenError('the stores were rolled back, and lack changes that the archive has');
      }
    }
    this.#starts = starts;
    this.#beforePauses = this.#beforePauses.filter((witness) => !witnesses.includes(witness));
  }
}

/** A change that is older than the stores' history cannot be checked. */
async function isLost({ cluster, signal }: ArchiveJob, { key, revision }: Change): Promise<boolean> {
  const { core } = cluster.admin;
  const watch = new RawWatch({
    access: historyAccess(core, core.options.timeoutMs),
    range: { start: key, end: keyAfter(key) },
    start: { type: 'time', ts: revision - 1n },
    keepsPrevious: false,
    signal,
  });
  try {
    await watch.ready;
    // A failure of the watch is thrown by its next poll.
    watch.reached({ ts: revision, key }, undefined).then(
      () => watch.close(),
      () => {},
    );
    for (let next = watch.poll(false); next !== 'closed'; next = watch.poll(false)) {
      if (typeof next === 'string') {
        await watch.changed();
      } else if (next.change.ts === revision) {
        return false;
      }
    }
    return true;
  } catch (error) {
    if (error instanceof GapError) {
      return false;
    }
    throw error;
  } finally {
    watch.close();
  }
}
