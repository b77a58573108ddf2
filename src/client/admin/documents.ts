/**
 * Applies, lists, deletes, retries and watches the documents of a cluster (Partition, Assignment, PlacementRule, Scheduler, Config,
 * Stream). Specs and statuses are plain objects with the same field names as in the documents. Only PD interprets and produces them.
 */
import { brandClasses } from '../../base/brand.ts';
import { sleep } from '../../env/clock.ts';
import type { Certificate } from '../../meta/access.ts';
import type { UnaryMethod, ReplyOf } from '../../rpc/method.ts';
import { adminMethods } from '../../rpc/services/admin.ts';
import { type RegionDetails, type WireRefusal, regionDetailsFromWire, refusalFromWire } from './admin-wire.ts';
import { OPERATOR_WAIT_MS_MAX } from '../core/defaults.ts';
import { AbortError, BraidError, InvalidArgumentError, RefusedError } from '../core/errors.ts';
import type { CallOptions } from '../core/options.ts';
import { refuseStrayFields } from '../core/stray-fields.ts';
import type { AdminCalls } from './calls.ts';

type WireApplied = ReplyOf<(typeof adminMethods)['applyDocuments']>;
type WireResult = WireApplied['results'][number];
type WireDocument = NonNullable<WireResult['before']>;

export type DocumentKind =
  'Partition' | 'Assignment' | 'PlacementRule' | 'Scheduler' | 'Config' | 'Stream' | 'User' | 'Revocation';

export interface DocumentCondition {
  readonly type: string;
  readonly message: string;
}

export interface DocumentInfo {
  readonly kind: DocumentKind;
  readonly metadata: {
    readonly name: string;
    /** Empty except for a Partition or an Assignment. */
    readonly uid: string;
    /** 0 for kinds without a uid. */
    readonly generation: number;
    readonly resourceVersion: number;
  };
  readonly createdUnixMs: number;
  readonly spec: Readonly<Record<string, unknown>>;
  /** The status exactly as it appears in the document, or null while there is none. */
  readonly status: unknown;
  readonly conditions: readonly DocumentCondition[];
  /** For a Partition, the regions that currently serve its range. */
  readonly regions: readonly RegionDetails[];
  /** The pod names of the stores that hold these regions. */
  readonly pods: ReadonlyMap<number, string>;
  /** For an Assignment, how much longer the old routes are served, in milliseconds. */
  readonly remainingMs: number;
  /** True for an Assignment that has completed, and for a Partition that is served as its spec requires. */
  readonly settled: boolean;
  /** Who requested the latest change, and why. Both are empty for documents that PD created itself. */
  readonly changedBy: string;
  readonly changeReason: string;
  /**
   * Additional observed state: the regions of a PlacementRule, the parameters of a Scheduler, every setting of a Config with its value and
   * origin, the pins of a Stream, or the `unconfirmedStores` of a User or Revocation. It is undefined for other kinds.
   */
  readonly observed: Readonly<Record<string, unknown>> | undefined;
  /**
   * For a Partition that an Assignment is changing, the spec that an applied file must contain, or null if the Assignment created the
   * Partition. It is undefined if it equals `spec`.
   */
  readonly written: Readonly<Record<string, unknown>> | null | undefined;
}

export type DocumentOutcome = 'created' | 'changed' | 'unchanged' | 'deleted' | 'ending' | 'refused' | 'skipped';

export interface DocumentResult {
  readonly kind: string;
  readonly name: string;
  readonly outcome: DocumentOutcome;
  /** Why this document was refused. */
  readonly problem: { readonly code: string; readonly message: string; readonly hint: string } | undefined;
  readonly warnings: readonly string[];
  readonly before: DocumentInfo | undefined;
  readonly after: DocumentInfo | undefined;
}

export interface DocumentList {
  readonly documents: readonly DocumentInfo[];
  /** Pass this version to `watch` to receive every later change. */
  readonly version: number;
}

export interface DocumentChange {
  readonly version: number;
  readonly isDeleted: boolean;
  readonly document: DocumentInfo;
}

/** Some documents of a request were refused, so nothing was changed. `results` has one entry per document. */
export class DocumentsRefusedError extends RefusedError {
  readonly results: readonly DocumentResult[];

  constructor(refusal: WireRefusal, results: readonly DocumentResult[]) {
    const refused = results.find((result) => result.outcome === 'refused');
    const about = refused === undefined || refused.name === '' ? '' : `${refused.kind} ${refused.name}: `.trimStart();
    super(refusal.code, `${about}${refusal.message}`, {
      hint: refusal.hint,
      details: { ...Object.fromEntries(refusal.details), reason: refusal.code },
    });
    this.results = results;
  }
}

/** The extra time allowed for a watch response, beyond the time that PD was asked to wait. */
const HOLD_MARGIN_MS = 2_000;
/** The delay before a failed watch call is retried. */
const WATCH_RETRY_MS = 200;

export interface ApplyOptions extends CallOptions {
  readonly dryRun?: boolean | undefined;
  /** Applies a revocation or a new user even if that cuts off a running store or PD member. */
  readonly force?: boolean | undefined;
  /**
   * Describes the certificates that users in the documents list. PD can then report their expiry, and revoke their keys with them.
   * `keyFingerprint` is the SHA-256 hash of the public key in SPKI form.
   */
  readonly certificates?: readonly Certificate[] | undefined;
}

/** A list can be an array key, so an element that JSON would turn into another value would select other keys. */
function refuseChangedElement(this: Record<string, unknown>, name: string, value: unknown): unknown {
  const given = this[name];
  if (Array.isArray(this) && (typeof given === 'bigint' || (typeof value === 'string' && typeof given !== 'string'))) {
    const type = typeof given === 'bigint' ? 'a bigint' : 'an object such as a Date';
    throw new InvalidArgumentError(`element ${name} of a list in a document is ${type}, which JSON cannot hold`, {
      hint: 'write the string or number that the key has; other keys need a range with encoding: hex',
    });
  }
  return value;
}

export class Documents {
  readonly #calls: AdminCalls;

  constructor(calls: AdminCalls) {
    this.#calls = calls;
  }

  /**
   * Creates and changes documents atomically: either all are applied or none.
   * @throws DocumentsRefusedError
   */
  async apply(documents: readonly unknown[], options: ApplyOptions = {}): Promise<readonly DocumentResult[]> {
    documents.forEach(refuseEmptyHex);
    const request = {
      documents: documents.map((document) => JSON.stringify(document, refuseChangedElement) ?? 'null'),
      dryRun: options.dryRun ?? false,
      force: options.force ?? false,
      certificates: [...(options.certificates ?? [])],
    };
    return this.#results(adminMethods.applyDocuments, request, options, ['dryRun', 'force', 'certificates']);
  }

  /** Deletes a document. An Assignment that can no longer be rolled back ends after its current step, and the outcome is `ending`. */
  async delete(
    kind: DocumentKind,
    name: string,
    options: CallOptions & { readonly expectVersion?: number | undefined; readonly dryRun?: boolean | undefined } = {},
  ): Promise<DocumentResult> {
    const request = { kind, name, expectVersion: options.expectVersion ?? 0, dryRun: options.dryRun ?? false };
    const results = await this.#results(adminMethods.deleteDocument, request, options, ['expectVersion', 'dryRun']);
    return results[0] as DocumentResult;
  }

  /** Resumes an Assignment that stopped after too many failures. */
  async retryAssignment(
    name: string,
    options: CallOptions & { readonly expectVersion?: number | undefined } = {},
  ): Promise<DocumentResult> {
    const request = { name, expectVersion: options.expectVersion ?? 0 };
    const results = await this.#results(adminMethods.retryAssignment, request, options, ['expectVersion']);
    return results[0] as DocumentResult;
  }

  /**
   * Lists all documents, or those with a given kind or name. An unknown name is refused. Without a kind, the list holds only documents
   * that a user has written. It omits the default rule, schedulers and settings that every cluster starts with.
   */
  async list(
    options: CallOptions & { readonly kind?: DocumentKind | undefined; readonly name?: string | undefined } = {},
  ): Promise<DocumentList> {
    const request = { kind: options.kind ?? '', name: options.name ?? '' };
    const reply = await this.#calls.read(adminMethods.listDocuments, request, options, ['kind', 'name']);
    return { documents: reply.documents.map(documentFromWire), version: reply.version };
  }

  async get(kind: DocumentKind, name: string, options?: CallOptions): Promise<DocumentInfo> {
    const { documents } = await this.list({ ...options, kind, name });
    return documents[0] as DocumentInfo;
  }

  /**
   * Yields every change to Partitions and Assignments after `afterVersion`, in order, until the signal aborts. After a restart of PD,
   * intermediate changes may be missing. In that case the watch yields the current state of every document.
   */
  async *watch(options: {
    readonly afterVersion: number;
    readonly signal?: AbortSignal | undefined;
  }): AsyncGenerator<DocumentChange> {
    refuseStrayFields('the argument of documents.watch', options, {
      fields: ['afterVersion', 'signal'],
      misplaced: ['kind', 'name'],
      hint: 'the watch reports all documents; filter the changes in the loop',
    });
    const { signal } = options;
    const tryTimeoutMs = OPERATOR_WAIT_MS_MAX + HOLD_MARGIN_MS;
    let { afterVersion } = options;
    while (signal?.aborted !== true) {
      const request = { afterVersion, waitMs: OPERATOR_WAIT_MS_MAX };
      let reply: ReplyOf<(typeof adminMethods)['watchDocuments']>;
      try {
        reply = await this.#calls.call(adminMethods.watchDocuments, request, { signal }, { tryTimeoutMs });
      } catch (error) {
        if (error instanceof AbortError || !(error instanceof BraidError) || !error.retryable) {
          throw error;
        }
        await sleep(this.#calls.core.env.clock, WATCH_RETRY_MS, 'client-watch-documents', signal);
        continue;
      }
      for (const change of reply.changes) {
        if (change.document !== undefined) {
          yield { version: change.version, isDeleted: change.deleted, document: documentFromWire(change.document) };
        }
      }
      afterVersion = reply.version;
    }
  }

  async #results<Request>(
    method: UnaryMethod<Request, WireApplied>,
    request: Request,
    options: CallOptions | undefined,
    known: readonly string[],
  ): Promise<readonly DocumentResult[]> {
    const reply = await this.#calls.call(method, request, options, { once: true, known, keepsRefusal: true });
    const results = reply.results.map(resultFromWire);
    if (reply.refusal !== undefined) {
      throw new DocumentsRefusedError(reply.refusal, results);
    }
    return results;
  }
}

const resultFromWire = (result: WireResult): DocumentResult => ({
  kind: result.kind,
  name: result.name,
  outcome: result.outcome as DocumentOutcome,
  problem: refusalFromWire(result.refusal),
  warnings: [...result.warnings],
  before: result.before && documentFromWire(result.before),
  after: result.after && documentFromWire(result.after),
});

const parseIfPresent = (json: string): unknown => (json === '' ? undefined : JSON.parse(json));

const documentFromWire = (document: WireDocument): DocumentInfo => ({
  kind: document.kind as DocumentKind,
  metadata: {
    name: document.name,
    uid: document.uid,
    generation: document.generation,
    resourceVersion: document.resourceVersion,
  },
  createdUnixMs: document.createdUnixMs,
  spec: JSON.parse(document.specJson) as Readonly<Record<string, unknown>>,
  status: JSON.parse(document.statusJson) as unknown,
  conditions: document.conditions.map(({ type, message }) => ({ type, message })),
  regions: document.regions.map(regionDetailsFromWire),
  pods: new Map(document.pods),
  remainingMs: document.remainingMs,
  settled: document.settled,
  changedBy: document.changedBy,
  changeReason: document.changeReason,
  observed: parseIfPresent(document.observedJson) as DocumentInfo['observed'],
  written: parseIfPresent(document.writtenJson) as DocumentInfo['written'],
});

brandClasses({ DocumentsRefusedError });

/** PD refuses every other empty bound itself. It accepts this form only because the SDK of 0.15.0 sends it. */
function refuseEmptyHex(document: unknown): void {
  const range = (document as { readonly spec?: { readonly range?: Readonly<Record<string, unknown>> } } | null)?.spec
    ?.range;
  const bound = range?.['encoding'] === 'hex' ? ['start', 'end'].find((name) => range[name] === '') : undefined;
  if (bound !== undefined) {
    throw new InvalidArgumentError(`spec.range.${bound} is empty, so it would not limit the keys`, {
      hint: 'if that is intended, omit it',
    });
  }
}
