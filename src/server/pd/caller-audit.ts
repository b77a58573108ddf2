/** Writes what callers have done outside PD into the audit log: denied calls, range deletions and restores. */
import { storeId } from '../../base/ids.ts';
import { formatRange, type KeyRange } from '../../base/key-range.ts';
import type { Deletions, Denial } from '../../gen/braid/access/v1/access.ts';
import type { Author, EventInput } from '../../pd/cluster/events.ts';
import type { PdNode } from '../../pd/pd-node.ts';
import { DeletedRanges } from '../access/deleted-ranges.ts';
import { denialLimit } from '../access/denial-limit.ts';

/** The audit log is bounded, and applications must not push the changes of administrators out of it. */
const LIMIT_PERIOD_MS = 3_600_000;
/** All stores report their parts of a deletion within this time. */
const COLLECT_MS = 1_500;
const SHOWN_KEY_BYTES = 64;

const rangeText = ({ start, end }: KeyRange): string =>
  formatRange({ start: start.subarray(0, SHOWN_KEY_BYTES), end: end.subarray(0, SHOWN_KEY_BYTES) });

export class CallerAudit {
  readonly #node: PdNode;
  readonly #deleted = new DeletedRanges();
  readonly #mayAdd: Readonly<Record<'denial' | 'deletion' | 'restore', (caller: string) => boolean>>;
  #isCollecting = false;

  constructor(node: PdNode) {
    const limit = (): ((caller: string) => boolean) => denialLimit(node.env.clock, LIMIT_PERIOD_MS);
    this.#node = node;
    this.#mayAdd = { denial: limit(), deletion: limit(), restore: limit() };
  }

  noteDenial({ caller, message }: Denial, store?: number): void {
    if (this.#node.isLeading && this.#mayAdd.denial(caller)) {
      const place = store === undefined ? {} : { storeId: storeId(store) };
      this.#write([{ type: 'access-denied', actor: caller, certificate: caller, message, ...place }]);
    }
  }

  noteDeletions(deletions: readonly Deletions[]): void {
    deletions.forEach(({ caller, ranges }) => this.#deleted.add(caller, ranges));
    if (!this.#isCollecting && !this.#deleted.isEmpty) {
      this.#isCollecting = true;
      this.#node.env.clock.setTimer(COLLECT_MS, () => this.#writeDeletions(), 'pd-audit-deletions');
    }
  }

  /** @param isLimited the caller is no administrator */
  async noteRestore(
    { description, isArchive }: { readonly description: string; readonly isArchive: boolean },
    author: Author,
    isLimited: boolean,
  ): Promise<void> {
    if (!isLimited || this.#mayAdd.restore(author.certificate ?? '')) {
      const message = `a restore began: ${description}`;
      await this.#node.auditor.change(undefined, [
        { type: 'restore', subtype: isArchive ? 'archive' : undefined, message, ...author },
      ]);
    }
  }

  /** The deletions of a caller above its limit are kept, and written together in the next period. */
  #writeDeletions(): void {
    this.#isCollecting = false;
    const due = this.#node.isLeading ? this.#deleted.take(this.#mayAdd.deletion) : [];
    this.#write(
      due.map(({ caller, ranges }) => ({
        type: 'range-deleted',
        message: `range deletions were requested in ${ranges.map(rangeText).join(', ')}`,
        actor: caller,
        certificate: caller,
      })),
    );
  }

  #write(events: readonly EventInput[]): void {
    if (events.length > 0) {
      this.#node.inBackground(this.#node.auditor.change(undefined, events));
    }
  }
}
