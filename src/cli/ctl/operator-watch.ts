/**
 * Shows an operator's progress on stderr while it runs: its real phases with their state and time, redrawn on a
 * terminal, one line per change elsewhere.
 */
import type { AdminClient } from '../../client/admin/admin.ts';
import type { OperatorInfo, StepRefusal } from '../../client/admin/admin-wire.ts';
import type { Session } from '../session.ts';
import type { Sink } from '../io.ts';
import { formatAge } from '../text-form.ts';
import { phaseTitle, refusalText } from './shapes.ts';
import { runWait } from './waiting.ts';

const REDRAW_MS = 200;
/** Without a terminal, a stage whose detail changes is printed again after this time. */
const DETAIL_MS = 1_000;

const MARKS: Readonly<Record<string, string>> = { waiting: ' ', running: '>', done: '+', failed: '!', skipped: '-' };

type Stage = Pick<OperatorInfo['phases'][number], 'name' | 'state' | 'startedUnixMs' | 'finishedUnixMs' | 'detail'>;

/** Phases, or the steps of an operator that has none. */
function stagesOf(operator: OperatorInfo): readonly Stage[] {
  return operator.phases.length > 0
    ? operator.phases.map((phase) => ({ ...phase, name: phaseTitle(phase) }))
    : operator.steps.map((step) => ({ ...step, name: step.type }));
}

function stageLine(stage: Stage, nowUnixMs: number, nameWidth: number): string {
  const ms =
    stage.startedUnixMs === undefined
      ? undefined
      : Math.max(0, (stage.finishedUnixMs ?? nowUnixMs) - stage.startedUnixMs);
  const time = ms === undefined ? '' : formatAge(ms);
  return `  ${MARKS[stage.state] ?? '?'} ${stage.name.padEnd(nameWidth)}  ${stage.state.padEnd(7)}  ${time.padStart(6)}  ${stage.detail}`.trimEnd();
}

const refusalLine = (refusal: StepRefusal): string => `  ! ${refusalText(refusal)}; ${refusal.hint}`;

/** The picture of an operator: a head line and one line per stage. */
export function operatorPicture(operator: OperatorInfo, nowUnixMs: number): string[] {
  const stages = stagesOf(operator);
  const nameWidth = Math.max(0, ...stages.map((stage) => stage.name.length));
  return [
    `operator ${operator.id}: ${operator.brief}`,
    ...stages.map((stage) => stageLine(stage, nowUnixMs, nameWidth)),
    ...(operator.lastRefusal === undefined ? [] : [refusalLine(operator.lastRefusal)]),
  ];
}

export class OperatorDisplay {
  readonly #sink: Sink;
  readonly #nowUnixMs: () => number;
  #drawnLines = 0;
  #printedUnixMs = 0;
  #refusalCode: string | undefined;
  #states = new Map<string, string>();
  readonly #printedDetails = new Map<string, string>();
  #latest: OperatorInfo | undefined;
  /** Writes happen one after the other; a failed one ends the drawing, not the watching. */
  #tail: Promise<void> = Promise.resolve();

  constructor(sink: Sink, nowUnixMs: () => number = Date.now) {
    this.#sink = sink;
    this.#nowUnixMs = nowUnixMs;
  }

  show(operator: OperatorInfo): void {
    this.#latest = operator;
    if (this.#sink.isTerminal) {
      this.redraw();
      return;
    }
    const nowUnixMs = this.#nowUnixMs();
    const stages = stagesOf(operator);
    const isDetailDue = nowUnixMs - this.#printedUnixMs >= DETAIL_MS;
    const changed = stages.filter(
      ({ name, state, detail }) =>
        state !== 'waiting' &&
        (this.#states.get(name) !== state ||
          (state === 'running' && isDetailDue && this.#printedDetails.get(name) !== detail)),
    );
    for (const { name, detail } of changed) {
      this.#printedDetails.set(name, detail);
      this.#printedUnixMs = nowUnixMs;
    }
    if (this.#states.size === 0) {
      this.#write(`operator ${operator.id}: ${operator.brief}\n`);
    }
    this.#states = new Map(stages.map((stage) => [stage.name, stage.state]));
    const refusal = operator.lastRefusal;
    if (refusal !== undefined && refusal.code !== this.#refusalCode) {
      this.#refusalCode = refusal.code;
      this.#write(`${refusalLine(refusal)}\n`);
    }
    this.#write(changed.map((stage) => `${stageLine(stage, nowUnixMs, stage.name.length)}\n`).join(''));
  }

  /** Draws the latest state again, for the times that pass. Only on a terminal. */
  redraw(): void {
    if (!this.#sink.isTerminal || this.#latest === undefined) {
      return;
    }
    const width = this.#sink.columns > 0 ? this.#sink.columns - 1 : 200;
    const lines = operatorPicture(this.#latest, this.#nowUnixMs()).map((line) => line.substring(0, width));
    const up = this.#drawnLines === 0 ? '' : `\u001B[${this.#drawnLines}A`;
    // The picture shrinks when the operator has overcome a refusal.
    const erase = lines.length < this.#drawnLines ? '\u001B[J' : '';
    this.#drawnLines = lines.length;
    this.#write(`${up}${erase}${lines.map((line) => `\u001B[2K${line}\n`).join('')}`);
  }

  /** Resolves when everything is written. */
  flush(): Promise<void> {
    return this.#tail;
  }

  #write(text: string): void {
    this.#tail = this.#tail.then(() => this.#sink.write(text)).catch(() => {});
  }
}

/** Waits until the operator has ended, showing it meanwhile. Throws like `waitOperator`. */
export async function watchOperator(session: Session, admin: AdminClient, id: number): Promise<OperatorInfo> {
  const display = session.options.quiet ? undefined : new OperatorDisplay(session.io.stderr);
  const timer = setInterval(() => display?.redraw(), REDRAW_MS);
  const interrupted = `stopped watching; the operator continues, follow it with: braid ctl operator show ${id} --watch`;
  // A merge that has succeeded is shown below, with the reports of its stores.
  const onProgress = (operator: OperatorInfo): void =>
    operator.isMergeSource && operator.status === 'success' ? undefined : display?.show(operator);
  try {
    const ended = await runWait(session, interrupted, (limits) => admin.waitOperator(id, { ...limits, onProgress }));
    // The merge has succeeded even if the reports of its stores cannot be read.
    const last = ended.isMergeSource ? await admin.operator(id, { signal: session.signal }).catch(() => ended) : ended;
    display?.show(last);
    return last;
  } finally {
    clearInterval(timer);
    await display?.flush();
  }
}
