/** Brings regions into a state and waits until that is in force, region by region. */
import type { AdminClient } from '../../../client/admin/admin.ts';
import type { RegionDetails } from '../../../client/admin/admin-wire.ts';
import { OperatorFailedError, RefusedError } from '../../../client/core/errors.ts';
import type { MaintenanceResult, RegionChoice, SetMaintenanceOptions } from '../../../client/admin/maintenance.ts';
import { WaitEndedError } from '../../ending.ts';
import { EXIT_DONE, EXIT_PARTLY, EXIT_REFUSED, type ExitCode } from '../../exit-code.ts';
import type { ListShape } from '../../output/printer.ts';
import type { Session } from '../../session.ts';
import { type KeyFormat, rangeText } from '../../text-form.ts';
import { rangeObject } from '../shapes.ts';
import { modeOf, stateObject, stateText } from './state-text.ts';

export type WantedState = Exclude<Parameters<AdminClient['maintenance']['set']>[1], 'reload'>;

export const isAboutLock = (to: WantedState): to is 'lock' | 'unlock' => to === 'lock' || to === 'unlock';

export interface ChangeOptions {
  readonly forMs: number | undefined;
  readonly expectVersion: number | undefined;
  readonly afterDrain: SetMaintenanceOptions['afterDrain'];
  readonly dryRun: boolean;
  /** Also regions that somebody else has for himself. */
  readonly force: boolean;
  /** Do not wait until it is in force. */
  readonly isDetached: boolean;
}

/** What became of one region. */
export interface ChangedRegion {
  readonly before: RegionDetails;
  /** As it is now, if it was waited for. */
  readonly after: RegionDetails | undefined;
  readonly operatorId: number | undefined;
  readonly outcome: 'changed' | 'unchanged' | 'started' | 'planned' | 'refused';
  readonly refusal: MaintenanceResult['refusal'];
}

/** Reasons that are gone a moment later: a region was split meanwhile, or too many are changed at once. */
const AGAIN: ReadonlySet<string> = new Set([
  'EpochChanged',
  'StepStale',
  'TooManyOperators',
  'IdsExhausted',
  'OperatorNotFound',
]);
/** Rounds for regions that change under way. */
const ROUNDS_MAX = 100;

/** @throws RefusedError, OperatorFailedError if there is only one region, and it is not changed */
export async function changeRegions(
  session: Session,
  admin: AdminClient,
  choice: RegionChoice,
  to: WantedState,
  options: ChangeOptions,
): Promise<readonly ChangedRegion[]> {
  const { isDetached, ...request } = options;
  const { dryRun } = request;
  // Whoever names a region by its id does not mean the one that its other half has become.
  const mayRepeat = !('regionId' in choice);
  const rows = new Map<number, ChangedRegion>();
  for (let round = 1; ; round++) {
    const results = await admin.maintenance.set(choice, to, { ...session.limits(), ...request });
    const made: ChangedRegion[] = [];
    for (const result of results) {
      made.push(
        dryRun || isDetached
          ? sent(result, dryRun)
          : await waited(session, admin, result, (code) => results.length > 1 || (mayRepeat && AGAIN.has(code))),
      );
    }
    for (const row of made) {
      const earlier = rows.get(row.before.id);
      // What an earlier round began is as wanted in this one.
      rows.set(
        row.before.id,
        row.outcome === 'unchanged' && earlier !== undefined
          ? { ...earlier, outcome: 'changed', refusal: undefined }
          : row,
      );
    }
    const isOver = !mayRepeat || !made.some(({ refusal }) => refusal !== undefined && AGAIN.has(refusal.code));
    if (isOver || dryRun || isDetached || round === ROUNDS_MAX) {
      return dryRun || isDetached ? [...rows.values()] : asTheyAre(session, [...rows.values()]);
    }
  }
}

const sent = ({ region, operator, refusal }: MaintenanceResult, isPlanned: boolean): ChangedRegion => ({
  before: region,
  after: undefined,
  operatorId: operator === undefined || isPlanned ? undefined : operator.id,
  outcome:
    refusal === undefined ? (operator === undefined ? 'unchanged' : isPlanned ? 'planned' : 'started') : 'refused',
  refusal,
});

async function waited(
  session: Session,
  admin: AdminClient,
  result: MaintenanceResult,
  /** Whether the list tells of a failure with this word, instead of the command ending with it. */
  isListed: (code: string) => boolean,
): Promise<ChangedRegion> {
  const row = sent(result, false);
  if (row.operatorId === undefined) {
    return row;
  }
  try {
    await admin.waitOperator(row.operatorId, session.limits());
    session.hasChanged = true;
    return { ...row, outcome: 'changed' };
  } catch (error) {
    if (session.signal.aborted) {
      throw new WaitEndedError('stopped waiting; the change continues, check it with: braid ctl maintenance status');
    }
    const code = refusalCodeOf(error);
    if (code === undefined || !isListed(code)) {
      throw error;
    }
    const { message, hint = '' } = error as RefusedError;
    return { ...row, outcome: 'refused', refusal: { code, message, hint } };
  }
}

/** Returns the cluster's reason for a refused request or a failed operator, and undefined for other errors. */
export function refusalCodeOf(error: unknown): string | undefined {
  if (error instanceof OperatorFailedError) {
    return String(error.details['reasonCode']);
  }
  return error instanceof RefusedError ? error.reason : undefined;
}

/** The rows with their regions as the placement service knows them now. */
async function asTheyAre(session: Session, rows: readonly ChangedRegion[]): Promise<readonly ChangedRegion[]> {
  const [first, last] = [rows[0], rows.at(-1)];
  if (first === undefined || last === undefined) {
    return rows;
  }
  const range = { start: first.before.range.start, end: last.before.range.end };
  const { regions } = await (await session.admin()).regions({ ...session.limits(), ...range });
  const byId = new Map(regions.map((region) => [region.id, region]));
  return rows.map((row) => ({ ...row, after: byId.get(row.before.id) }));
}

/** `available -> paused`; of what was only planned or begun, what it is to become. */
const changeText = ({ before, after, outcome }: ChangedRegion, to: WantedState): string => {
  const now = after === undefined ? wanted(before, to) : modeOf(after);
  return outcome === 'refused' || outcome === 'unchanged' || isAboutLock(to)
    ? modeOf(before)
    : `${modeOf(before)} -> ${now}`;
};

function wanted(before: RegionDetails, to: WantedState): string {
  if (to === 'resume') {
    return before.maintenance?.draining === true && modeOf(before) !== 'draining' ? 'draining' : 'available';
  }
  return isAboutLock(to) ? modeOf(before) : to;
}

export const changeShape = (to: WantedState, format: KeyFormat): ListShape<ChangedRegion> => ({
  kind: 'MaintenanceChangeList',
  columns: [
    { head: 'region', cell: ({ before }) => before.id, align: 'right' },
    { head: 'range', cell: ({ before }) => rangeText(before.range, format) },
    { head: 'state', cell: (row) => changeText(row, to) },
    {
      head: 'version',
      cell: ({ before, after }) => (after ?? before).maintenance?.version ?? 0,
      align: 'right',
    },
    { head: 'outcome', cell: ({ outcome }) => outcome },
    {
      head: 'detail',
      cell: ({ after, operatorId, refusal }) =>
        refusal !== undefined
          ? `${refusal.code}: ${refusal.message}`
          : after === undefined
            ? operatorId === undefined
              ? ''
              : `operator ${operatorId}`
            : stateText(after),
    },
  ],
  toObject: ({ before, after, outcome, operatorId, refusal }) => ({
    regionId: before.id,
    ...rangeObject(before.range, format),
    outcome,
    from: modeOf(before),
    to: outcome === 'refused' ? modeOf(before) : after === undefined ? wanted(before, to) : modeOf(after),
    operatorId: operatorId ?? null,
    refusal: refusal ?? null,
    maintenance: stateObject(after ?? before),
  }),
  name: ({ before }) => String(before.id),
});

export function exitCodeOfRows(rows: readonly Pick<ChangedRegion, 'outcome'>[]): ExitCode {
  const refused = rows.filter(({ outcome }) => outcome === 'refused').length;
  return refused === 0 ? EXIT_DONE : refused === rows.length ? EXIT_REFUSED : EXIT_PARTLY;
}
