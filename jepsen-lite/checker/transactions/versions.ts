/**
 * Derives the order of the versions of each list from what was read, and reports the anomalies that need no graph. Every
 * element is unique, so the longest read of a list names all of its writers in order.
 */
import type { ListTransaction, Operation } from '../../history.ts';
import { type Problem, showNs } from '../problem.ts';

export type ListOperation = Operation & { readonly request: ListTransaction };

export interface Append {
  readonly by: ListOperation;
  readonly element: string;
  /** The same transaction's previous append to this list. */
  readonly previous: Append | undefined;
  isLast: boolean;
}

export interface Read {
  readonly by: ListOperation;
  readonly list: readonly string[];
  /** The number of elements that other transactions wrote. The reader's own follow them. */
  readonly foreign: number;
}

export interface Versions {
  readonly key: string;
  /** The appends that were seen, from first to last. */
  readonly order: readonly Append[];
  /** The appends of committed transactions that no read shows. They come after all of `order`. */
  readonly unseen: readonly Append[];
  readonly reads: readonly Read[];
}

interface Uses {
  readonly appends: Map<string, Append>;
  readonly reads: Read[];
}

type Report = (key: string, text: string) => void;

const SHOWN_ELEMENTS = 4;

export const showList = (list: readonly string[]): string =>
  `[${list.length > SHOWN_ELEMENTS ? '… ' : ''}${list.slice(-SHOWN_ELEMENTS).join(' ')}]`;

function usesOf(operations: readonly ListOperation[], report: Report): Map<string, Uses> {
  const byKey = new Map<string, Uses>();
  for (const by of operations) {
    const { outcome } = by;
    const lists = outcome.type === 'ok' && outcome.response.f === 'lists' ? outcome.response.lists : [];
    const own = new Map<string, Append[]>();
    let readCount = 0;
    for (const { key, append: element } of by.request.steps) {
      const uses = byKey.get(key) ?? { appends: new Map<string, Append>(), reads: [] };
      byKey.set(key, uses);
      const earlier = own.get(key) ?? [];
      if (element !== undefined) {
        const previous = earlier.at(-1);
        if (previous !== undefined) {
          previous.isLast = false;
        }
        const append = { by, element, previous, isLast: true };
        uses.appends.set(element, append);
        own.set(key, [...earlier, append]);
        continue;
      }
      const list = lists[readCount++];
      if (list === undefined) {
        continue;
      }
      const foreign = list.length - earlier.length;
      if (earlier.every((append, n) => list[foreign + n] === append.element)) {
        uses.reads.push({ by, list, foreign });
      } else {
        report(
          key,
          `internal read: #${by.i} read ${key} as ${showList(list)}, which does not end with its own appends`,
        );
      }
    }
  }
  return byKey;
}

/** Returns undefined if the reads do not lie on one line of versions. */
function orderOf(key: string, { appends, reads }: Uses, report: Report): Append[] | undefined {
  const longest = reads.reduce<Read | undefined>((a, b) => (b.list.length > (a?.list.length ?? 0) ? b : a), undefined);
  if (longest === undefined) {
    return [];
  }
  const order = new Set<Append>();
  for (const element of longest.list) {
    const append = appends.get(element);
    const seen = `#${longest.by.i} read ${element} in ${key}`;
    if (append === undefined) {
      report(key, `garbage read: ${seen}, which nobody appended to it`);
    } else if (order.has(append)) {
      report(key, `duplicate append: ${seen} twice, which #${append.by.i} appended once`);
    } else if (append.by.outcome.type === 'fail') {
      report(key, `G1a (aborted read): ${seen}, although its writer #${append.by.i} failed`);
    } else if (append.previous !== undefined && !order.has(append.previous)) {
      report(key, `lost append: ${seen} without ${append.previous.element}, which #${append.by.i} appended before it`);
    } else {
      order.add(append);
      continue;
    }
    return undefined;
  }
  for (const { by, list } of reads) {
    const at = list.findIndex((element, n) => element !== longest.list[n]);
    if (at >= 0) {
      const failed = appends.get(list[at] as string)?.by;
      report(
        key,
        failed?.outcome.type === 'fail'
          ? `G1a (aborted read): #${by.i} read ${list[at]} in ${key}, although its writer #${failed.i} failed`
          : `lost update: element ${at + 1} of ${key} is ${list[at]} for #${by.i} and ${longest.list[at]} for #${longest.by.i}`,
      );
      return undefined;
    }
  }
  return [...order];
}

function checkReads({ key, order, unseen, reads }: Versions, report: Report): void {
  // For each length of the list, the append beyond it that was acknowledged first.
  const earliest = (a: Append | undefined, b: Append): Append => (a && a.by.returnNs <= b.by.returnNs ? a : b);
  const lost = unseen.reduce<Append | undefined>(earliest, undefined);
  const firstMissing = new Array<Append | undefined>(order.length + 1).fill(lost);
  for (let at = order.length - 1; at >= 0; at--) {
    firstMissing[at] = earliest(firstMissing[at + 1], order[at] as Append);
  }
  for (const { by, list, foreign } of reads) {
    const last = order[foreign - 1];
    const missing = firstMissing[list.length];
    const read = (): string => `#${by.i} read ${key} as ${showList(list)}`;
    if (last?.by === by) {
      report(key, `internal read: ${read()} before it appended ${last.element}`);
    } else if (last?.isLast === false) {
      report(key, `G1b (intermediate read): ${read()}, although #${last.by.i} appended more after ${last.element}`);
    } else if (last !== undefined && last.by.callNs > by.returnNs) {
      report(key, `future read: ${read()} before #${last.by.i} began to append ${last.element}`);
    } else if (missing !== undefined && missing.by.returnNs < by.callNs) {
      report(
        key,
        `${missing === lost ? 'lost append' : 'stale read'}: ${read()} from ${showNs(by.callNs)} ms on, without ${missing.element}, which #${missing.by.i} had appended by ${showNs(missing.by.returnNs)} ms`,
      );
    } else {
      continue;
    }
    return;
  }
}

/** Lists whose reads contradict each other are reported and left out. */
export function versionsOf(operations: readonly ListOperation[], problems: Problem[]): Versions[] {
  const report: Report = (key, text) => void problems.push({ promise: 'serializable', key, text });
  const lists = [...usesOf(operations, report)].flatMap(([key, uses]) => {
    const order = orderOf(key, uses, report);
    return order === undefined ? [] : [{ key, order, ...uses }];
  });
  // A transaction with an unknown outcome has committed if any of its appends was seen.
  const wasSeen = new Set(lists.flatMap(({ order }) => order.map(({ by }) => by)));
  return lists.map(({ key, order, appends, reads }) => {
    const seen = new Set(order);
    const unseen = [...appends.values()].filter(
      (append) => !seen.has(append) && (append.by.outcome.type === 'ok' || wasSeen.has(append.by)),
    );
    const versions = { key, order, unseen, reads };
    checkReads(versions, report);
    return versions;
  });
}
