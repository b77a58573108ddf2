/**
 * Notices when the stores have lost changes that the archive holds. A rollback stops the stores, so it loses the last change before
 * a pause. The archive keeps those changes as witnesses, and looks for them in the stores' history after a store has restarted.
 * The partitions that were written last have their own witnesses, because the regions of other stores continue without a pause.
 */
import { copyBytes, EMPTY_BYTES, fromHex, keyAfter, toHex } from '../../base/bytes.ts';
import { RawWatch } from '../../changestream/watch.ts';
import { GapError } from '../../client/core/errors.ts';
import { historyAccess } from '../../client/watch/access.ts';
import { asRevision, revisionMs } from '../../meta/revision.ts';
import { type ArchiveJob, ChainBrokenError } from './job.ts';
import type { Witness } from './manifest.ts';
import type { ArchivedChange } from './segment.ts';

/** No store restarts in less time. */
const PAUSE_MS_MIN = 200;
const PAUSES_MAX = 32;
/** These bound the size of a manifest and the duration of a check. */
const PARTITIONS_MAX = 64;
const PARTITIONS_AFTER_CHECK = 32;
const STORED_MAX = 128;
/** This token stands for the changes of all partitions together. */
const ALL = '';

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

const idOf = ({ key, revision }: Witness): string => `${key}@${revision}`;

export class Witnesses {
  readonly #job: ArchiveJob;
  /** The changes before the longest pauses since the last check. */
  #beforePauses: readonly Witness[] = [];
  /** The last change of each partition, by its token. No later change replaces a witness from the manifest. */
  #last: Map<string, Change>;
  /** The start times of the stores at the last check. */
  #starts: string | undefined;

  constructor(job: ArchiveJob) {
    const { witnesses = [] } = job.writer.draft;
    this.#job = job;
    this.#last = new Map(witnesses.slice(0, STORED_MAX).map((witness) => [idOf(witness), changeOf(witness)]));
  }

  get all(): Witness[] {
    const witnesses = [...Array.from(this.#last.values(), (change) => witnessOf(change, 0)), ...this.#beforePauses];
    return [...new Map(witnesses.map((witness) => [idOf(witness), witness])).values()];
  }

  note({ key, revision }: Change, token: string): void {
    // The key is a view of a whole page of changes.
    const change = { key: copyBytes(key), revision };
    this.#noteIn(ALL, change);
    if (this.#last.size < PARTITIONS_MAX || this.#last.has(token)) {
      this.#noteIn(token, change);
    }
  }

  #noteIn(token: string, change: Change): void {
    const last = this.#last.get(token) ?? change;
    const pauseMs = revisionMs(asRevision(change.revision)) - revisionMs(asRevision(last.revision));
    if (pauseMs >= PAUSE_MS_MIN) {
      this.#beforePauses = [...this.#beforePauses, witnessOf(last, pauseMs)]
        .sort((a, b) => b.pauseMs - a.pauseMs)
        .slice(0, PAUSES_MAX);
    }
    this.#last.set(token, change.revision >= last.revision ? change : last);
  }

  /** Call before each restore point. @throws ChainBrokenError */
  async check(): Promise<void> {
    const job = this.#job;
    const { admin, limits } = job.cluster;
    const [witnesses, beforePauses] = [this.all, this.#beforePauses];
    const starts = (await job.persist(() => admin.stores(limits))).map(({ startUnixMs }) => startUnixMs).join();
    const doubted = starts === this.#starts ? [] : witnesses;
    const losses = await Promise.all(doubted.map((witness) => job.persist(() => isLost(job, changeOf(witness)))));
    if (losses.includes(true)) {
      throw new ChainBrokenError('the stores were rolled back, and lack changes that the archive has');
    }
    this.#starts = starts;
    this.#beforePauses = this.#beforePauses.filter((witness) => !beforePauses.includes(witness));
    const newestFirst = [...this.#last].sort(([, a], [, b]) => Number(b.revision - a.revision));
    this.#last = new Map(newestFirst.slice(0, PARTITIONS_AFTER_CHECK));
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
