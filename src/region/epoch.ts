/**
 * A region's epoch has two counters, and `apply/admin-commands.ts` lists which command checks and moves them.
 * `version` counts changes of the range, `confVer`
 * changes of the membership. A command is proposed with the epoch its sender saw, and has no effect if a counter that it
 * checks has moved by the time it is applied: every replica decides that alike, from the log alone.
 *
 * So that few commands fail that way, the leader proposes none whose counters are about to move: {@link EpochChecker}.
 */
import { NO_ITEMS, withItem, withoutFirst } from '../base/short-list.ts';
import type { AdminType } from '../codec/command.ts';

/** Which epoch counters a command compares before it runs, and which it moves. */
export interface EpochChecks {
  readonly checksVersion: boolean;
  readonly checksConfVer: boolean;
  readonly changesVersion: boolean;
  readonly changesConfVer: boolean;
}

/** `v` stands for the version and `c` for the configuration version. */
export const epochRule = (checks: '' | 'v' | 'c' | 'vc', changes: '' | 'v' | 'c' | 'vc'): EpochChecks => ({
  checksVersion: checks.includes('v'),
  checksConfVer: checks.includes('c'),
  changesVersion: changes.includes('v'),
  changesConfVer: changes.includes('c'),
});

/** What requests for data check. */
export const DATA_CHECKS: EpochChecks = Object.freeze(epochRule('v', ''));

interface InFlight {
  readonly type: AdminType;
  readonly index: number;
  readonly checks: EpochChecks;
  readonly waiting: ((outcome: 'applied' | 'term-changed') => void)[];
}

/**
 * The leader's memory of every command of this term that is proposed, not yet applied, and moves the epoch. A request that
 * checks what is about to move is not proposed; it may wait, and is answered once the command is applied.
 */
export class EpochChecker {
  #term = 0;
  #inFlight: readonly InFlight[] = NO_ITEMS;

  /** The command in flight that a request with these checks conflicts with. */
  conflict(checks: EpochChecks, term: number): AdminType | undefined {
    return this.#find(checks, term)?.type;
  }

  #find(checks: EpochChecks, term: number): InFlight | undefined {
    if (term !== this.#term) {
      return undefined;
    }
    return this.#inFlight.find(
      (c) => (checks.checksVersion && c.checks.changesVersion) || (checks.checksConfVer && c.checks.changesConfVer),
    );
  }

  /** Waits for the conflicting command; call only right after `conflict` named one. */
  wait(checks: EpochChecks, term: number, answer: (outcome: 'applied' | 'term-changed') => void): void {
    const found = this.#find(checks, term);
    if (found === undefined) {
      answer('applied');
      return;
    }
    found.waiting.push(answer);
  }

  /** Remembers a proposed command. */
  proposed(type: AdminType, checks: EpochChecks, index: number, term: number): void {
    if (term !== this.#term) {
      this.reset(term);
    }
    if (checks.changesVersion || checks.changesConfVer) {
      this.#inFlight = withItem(this.#inFlight, { type, index, checks, waiting: [] });
    }
  }

  /** Index of the newest command of this type in flight in `term`; undefined if none. */
  proposedIndex(type: AdminType, term: number): number | undefined {
    return term === this.#term ? this.#inFlight.findLast((c) => c.type === type)?.index : undefined;
  }

  /** Everything up to `appliedIndex` took effect or failed: answer who waited. */
  applied(appliedIndex: number): void {
    while (this.#inFlight.length > 0 && (this.#inFlight[0] as InFlight).index <= appliedIndex) {
      const done = this.#inFlight[0] as InFlight;
      this.#inFlight = withoutFirst(this.#inFlight);
      for (const answer of done.waiting) {
        answer('applied');
      }
    }
  }

  /** A new term: what was in flight may or may not commit, nobody here knows. */
  reset(term: number): void {
    const dropped = this.#inFlight;
    this.#inFlight = NO_ITEMS;
    this.#term = term;
    for (const command of dropped) {
      for (const answer of command.waiting) {
        answer('term-changed');
      }
    }
  }
}
