/**
 * W3. Each step and each change happens at a moment between two bounds. A read lies after the first change that could explain it, and
 * before the end of the last one. That narrows the bounds, which rules out further changes, until nothing moves. A history is wrong if a
 * read has no change left, or if the order has a cycle. A read that several changes explain is given the benefit of the doubt.
 */
import { WorldError } from '../world-error.ts';
import { type Change, type Model, type Read, showTime, type Step } from './model.ts';

interface Moment {
  readonly text: string;
  fromMs: number;
  untilMs: number;
  readonly later: Set<Moment>;
}

export class Order {
  readonly #model: Model;
  readonly #moments = new Map<Step | Change, Moment>();
  #hasGrown = true;

  constructor(model: Model) {
    this.#model = model;
  }

  /** Call this after the changes have got their authors. */
  check(): void {
    const { changes, steps, issued } = this.#model;
    for (const all of changes.values()) {
      all.slice(1).forEach((change, i) => this.#link(all[i], change));
    }
    const stamped = [...changes.values()]
      .flat()
      .filter(({ ts }) => ts !== undefined)
      .sort((x, y) => Number(x.ts! - y.ts!));
    stamped.forEach((change) =>
      this.#link(
        change,
        stamped.find(({ ts }) => ts! > change.ts!),
      ),
    );
    // Once a timestamp is given out, a write with a later one can be acknowledged, and a snapshot can show that it came second.
    for (const change of stamped) {
      const moment = this.#momentOf(change);
      moment.untilMs = Math.min(moment.untilMs, issued.find(({ ts }) => ts >= change.ts!)?.atMs ?? Infinity);
    }
    const effective = steps.filter((step) => step.outcome === 'ok' || this.#moments.has(step));
    while (this.#hasGrown) {
      this.#hasGrown = false;
      this.#narrow();
      effective.forEach((step) => step.reads.forEach((read) => this.#place(step, read)));
    }
  }

  #momentOf(event: Step | Change): Moment {
    const owner = 'entry' in event ? (event.author ?? event) : event;
    let moment = this.#moments.get(owner);
    if (moment === undefined) {
      const { text, fromMs, untilMs } =
        'entry' in owner
          ? { text: `the change at ${showTime(owner.committedMs)}`, fromMs: owner.earliestMs ?? 0, untilMs: Infinity }
          : owner;
      moment = { text, fromMs, untilMs, later: new Set() };
      this.#moments.set(owner, moment);
    }
    return moment;
  }

  #link(first: Step | Change | undefined, second: Step | Change | undefined): void {
    const [from, to] = [first && this.#momentOf(first), second && this.#momentOf(second)];
    if (from !== undefined && to !== undefined && from !== to && !from.later.has(to)) {
      from.later.add(to);
      this.#hasGrown = true;
    }
  }

  #place(step: Step, { key, fits, text, ignoresExpiry = false }: Read): void {
    const { slackMs } = this.#model;
    const changes = this.#model.changes.get(key)!;
    const { fromMs, untilMs } = this.#momentOf(step);
    const own = changes.find(({ author }) => author === step);
    const possible = changes.filter((change, i) => {
      const [{ entry }, next] = [change, changes[i + 1]];
      if (
        (own !== undefined && next !== own) ||
        this.#momentOf(change).fromMs > untilMs ||
        (next !== undefined && this.#momentOf(next).untilMs < fromMs)
      ) {
        return false;
      }
      if (entry === undefined) {
        return fits(undefined);
      }
      const isRenewed = next?.entry?.value === entry.value;
      return (
        (fits(entry) && (ignoresExpiry || isRenewed || fromMs < entry.expireAtMs + slackMs)) ||
        (fits(undefined) && !isRenewed && untilMs >= entry.expireAtMs - slackMs)
      );
    });
    const last = possible.at(-1);
    if (last === undefined) {
      throw new WorldError(
        'W3',
        `${step.text} found ${text} between ${showTime(fromMs)} and ${showTime(untilMs)} in ${this.#model.describe(key)}`,
      );
    }
    this.#link(possible[0], step);
    this.#link(step, changes[changes.indexOf(last) + 1]);
  }

  #narrow(): void {
    const [path, done] = [new Set<Moment>(), new Set<Moment>()];
    const visit = (moment: Moment): void => {
      if (path.has(moment)) {
        const cycle = [...path].slice([...path].indexOf(moment));
        throw new WorldError(
          'W3',
          `each of these must precede the next, in a cycle: ${cycle.map(({ text }) => text).join('; ')}`,
        );
      }
      if (!done.has(moment)) {
        path.add(moment);
        for (const next of moment.later) {
          visit(next);
          moment.untilMs = Math.min(moment.untilMs, next.untilMs);
          if (moment.untilMs < moment.fromMs) {
            throw new WorldError(
              'W3',
              `${moment.text} must precede ${next.text}, which took effect by ${showTime(next.untilMs)}`,
            );
          }
        }
        path.delete(moment);
        done.add(moment);
      }
    };
    this.#moments.forEach(visit);
    for (const { fromMs, later } of [...done].reverse()) {
      later.forEach((next) => (next.fromMs = Math.max(next.fromMs, fromMs)));
    }
  }
}
