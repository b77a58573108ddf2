/** Exchanges users and revocations with the stores during one leadership, and writes denials into the audit log. */
import { storeId } from '../../base/ids.ts';
import type { Denial } from '../../gen/braid/access/v1/access.ts';
import type { AccessReport, AccessReportReply } from '../../gen/braid/placement/v1/placement.ts';
import type { AccessEntry } from '../../meta/access.ts';
import { USER_LEVEL } from '../../meta/feature-level.ts';
import type { PdNode } from '../../pd/pd-node.ts';
import { denialLimit } from '../access/denial-limit.ts';

/** The audit log is bounded, and denials must not push the changes out of it. */
const AUDIT_PERIOD_MS = 3_600_000;

export class AccessReports {
  readonly #node: PdNode;
  readonly #isAudited: (caller: string) => boolean;
  /** The version of the table that each store enforces and has saved. */
  readonly #confirmed = new Map<number, number>();

  constructor(node: PdNode) {
    this.#node = node;
    this.#isAudited = denialLimit(node.env.clock, AUDIT_PERIOD_MS);
  }

  async answer(report: AccessReport): Promise<AccessReportReply['table']> {
    const { log, auditor, documents } = this.#node;
    const { access, featureLevel } = log.state;
    report.denials.forEach((denial) => this.audit(denial, report.storeId));
    const lost = report.lost.filter((entry) => access.isNews(entry));
    if (lost.length > 0 && featureLevel >= USER_LEVEL) {
      const message = `store ${report.storeId} has restored users and revocations that PD had lost (${lost.length})`;
      await documents.inTurn(() =>
        auditor.change({ type: 'change-documents', access: lost }, [{ type: 'access-changed', message }]),
      );
      this.#confirmed.clear();
    }
    if (report.digest !== access.digest) {
      return { entries: access.entries };
    }
    if (report.isSaved) {
      this.#confirmed.set(report.storeId, access.version);
    }
    return undefined;
  }

  audit({ caller: actor, message }: Denial, store?: number): void {
    const node = this.#node;
    if (node.isLeading && this.#isAudited(actor)) {
      const place = store === undefined ? {} : { storeId: storeId(store) };
      node.inBackground(node.auditor.change(undefined, [{ type: 'access-denied', actor, message, ...place }]));
    }
  }

  /** Returns what a document shows besides its spec. */
  observed({ kind, version, fingerprints }: AccessEntry): object {
    const { stores, access } = this.#node.log.state;
    const unconfirmedStores = [...stores.values()]
      .filter(({ store }) => store.state !== 'tombstone' && (this.#confirmed.get(store.id) ?? 0) < version)
      .map(({ store }) => store.id);
    return {
      unconfirmedStores,
      ...(kind === 'User' && { validFingerprints: fingerprints.filter((one) => !access.isRevoked(one)) }),
    };
  }
}
