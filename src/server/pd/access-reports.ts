/** Exchanges users and revocations with the stores during one leadership. */
import { storeId } from '../../base/ids.ts';
import type { AccessReport, AccessReportReply } from '../../gen/braid/placement/v1/placement.ts';
import type { AccessEntry } from '../../meta/access.ts';
import { describe, isRevoked } from '../../pd/documents/user-certificates.ts';
import type { CallerCheck } from '../../pd/change-queue.ts';
import { adminMethods } from '../../rpc/services/admin.ts';
import { placementMethods } from '../../rpc/services/placement.ts';
import type { SeenCertificates } from '../access/seen-certificates.ts';
import { authorOf } from './author.ts';
import { CallerAudit } from './caller-audit.ts';
import type { ChangeGuard } from './change-guard.ts';
import { suspendedGroups } from '../../pd/taskgroup/grants.ts';
import type { LeaderServiceBuilder, ServiceContext } from './context.ts';

interface UserCertificates extends Readonly<Record<string, unknown>> {
  readonly validFingerprints: string[];
  readonly certificateExpiryUnixMs?: number;
}

export class AccessReports {
  readonly audit: CallerAudit;
  /** The certificates that this member and the stores have seen. */
  readonly seen: SeenCertificates;
  readonly #context: ServiceContext;
  readonly #guard: Pick<ChangeGuard, 'noteReport'>;
  /** The version of the table that each store enforces and has saved. */
  readonly #confirmed = new Map<number, number>();

  constructor(context: ServiceContext, seen: SeenCertificates, guard: Pick<ChangeGuard, 'noteReport'>) {
    this.#context = context;
    this.#guard = guard;
    this.seen = seen;
    this.audit = new CallerAudit(context.node);
  }

  addTo(builder: LeaderServiceBuilder): void {
    const context = this.#context;
    builder
      .checked(placementMethods.reportAccess, async (report, call) => ({
        header: context.header(),
        term: context.members().term,
        table: await this.#answer(report, context.watchCaller(call)),
      }))
      .checked(adminMethods.auditRestore, async ({ header, ...restore }, call) => {
        await this.audit.noteRestore(restore, authorOf(header, call), (call.role ?? 'admin') !== 'admin');
        return {};
      });
  }

  async #answer(report: AccessReport, requireCaller: CallerCheck): Promise<AccessReportReply['table']> {
    const { log, auditor, documents } = this.#context.node;
    const { access } = log.state;
    report.denials.forEach((denial) => this.audit.noteDenial(denial, report.storeId));
    report.seen.forEach((certificate) => this.seen.add(certificate));
    this.audit.noteDeletions(report.deletions);
    const lost = report.lost.filter((entry) => access.isNews(entry));
    if (lost.length > 0) {
      const message = `store ${report.storeId} has restored users and revocations that PD had lost (${lost.length})`;
      await documents.inTurn(
        () => auditor.change({ type: 'change-documents', access: lost }, [{ type: 'access-changed', message }]),
        requireCaller,
      );
      this.#confirmed.clear();
    }
    this.#guard.noteReport(storeId(report.storeId), report.digest === access.digest);
    if (report.digest !== access.digest) {
      return { entries: access.entries };
    }
    if (report.isSaved) {
      this.#confirmed.set(report.storeId, access.version);
    }
    return undefined;
  }

  /** Returns what a document shows besides its spec. */
  observed(entry: AccessEntry): object {
    const { stores } = this.#context.node.log.state;
    const isConfirmed = (id: number): boolean => (this.#confirmed.get(id) ?? 0) >= entry.version;
    const unconfirmedStores = [...stores.values()]
      .filter(({ store }) => store.state !== 'tombstone' && !isConfirmed(store.id))
      .map(({ store }) => store.id);
    return { unconfirmedStores, ...(entry.kind === 'User' && this.#certificatesOf(entry)), ...this.#groupsOf(entry) };
  }

  /** Returns the users, each with only those of its certificates that are not revoked. */
  users(): (AccessEntry & UserCertificates)[] {
    const { entries } = this.#context.node.log.state.access;
    return entries
      .filter(({ kind, isDeleted }) => kind === 'User' && !isDeleted)
      .map((user) => {
        const known = this.#certificatesOf(user);
        return { ...user, ...known, fingerprints: known.validFingerprints };
      });
  }

  #groupsOf(user: AccessEntry): object {
    const suspended = suspendedGroups(this.#context.node.log.state, user);
    return suspended.length === 0 ? {} : { suspendedGroups: suspended.map(({ group, reason }) => ({ group, reason })) };
  }

  #certificatesOf({ name, fingerprints, certificates, isAcceptedByName }: AccessEntry): UserCertificates {
    const { access } = this.#context.node.log.state;
    const described = [...certificates, ...this.seen.of(name)];
    const valid = (list: readonly string[]): string[] => list.filter((one) => !isRevoked(access, described, one));
    const unlisted = this.seen
      .of(name)
      .filter(
        (one) => !fingerprints.includes(one.fingerprint) && (one.issuedMs === undefined || !access.isBeforeCutoff(one)),
      )
      .map(({ fingerprint }) => fingerprint);
    const validFingerprints = valid(fingerprints);
    const seenFingerprints = isAcceptedByName === true ? valid(unlisted) : [];
    const connected = this.seen
      .of(name)
      .findLast(
        ({ fingerprint, issuedMs }) =>
          issuedMs !== undefined && [...validFingerprints, ...seenFingerprints].includes(fingerprint),
      );
    const registered = describe(certificates, validFingerprints.at(-1) ?? '');
    const newest = (registered?.issuedMs ?? -1) >= (connected?.issuedMs ?? Infinity) ? registered : connected;
    // A certificate that PD cannot describe may last longer than the others.
    const expiryMs = Math.max(
      ...[...validFingerprints, ...seenFingerprints].map((one) => describe(described, one)?.expiryMs ?? Infinity),
    );
    return {
      validFingerprints,
      seenFingerprints,
      ...(isAcceptedByName === true && {
        newestSeen:
          newest === undefined
            ? null
            : {
                fingerprint: newest.fingerprint,
                issuedUnixMs: newest.issuedMs,
                isAfterRotation: registered?.issuedMs !== undefined,
              },
      }),
      ...(Number.isFinite(expiryMs) && { certificateExpiryUnixMs: expiryMs }),
    };
  }
}
