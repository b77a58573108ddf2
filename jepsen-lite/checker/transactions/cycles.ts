/**
 * Judges transactions that read lists and append to them. They are strictly serializable if their dependencies have no cycle.
 * The anomalies have the names that Adya gave them.
 *
 *   write-write   B appended after A            read-write   A read a list without the append of B
 *   write-read    B read the append of A        real-time    A was acknowledged before B began
 *
 * A transaction with snapshot isolation is two nodes: it reads at its start and writes at its commit. That permits write skew
 * and nothing else.
 */
import type { Operation } from '../../history.ts';
import { type Problem, showNs } from '../problem.ts';
import { type Edge, type EdgeKind, Graph } from './graph.ts';
import { type ListOperation, showList, type Versions, versionsOf } from './versions.ts';

interface Nodes {
  readonly start: number;
  readonly commit: number;
}

/** Each set of edges includes the one before, so the first cycle that is found shows the most basic anomaly. */
const EDGE_SETS: readonly (readonly EdgeKind[])[] = [
  ['within', 'write-write'],
  ['within', 'write-write', 'write-read'],
  ['within', 'write-write', 'write-read', 'read-write'],
  ['within', 'write-write', 'write-read', 'read-write', 'real-time'],
];

class Dependencies {
  readonly graph: Graph = new Graph();
  readonly operationAt: Map<number, ListOperation> = new Map();
  readonly #nodes: Map<ListOperation, Nodes> = new Map();

  #nodesOf(operation: ListOperation): Nodes {
    let nodes = this.#nodes.get(operation);
    if (nodes === undefined) {
      const start = this.graph.addNode();
      nodes = { start, commit: operation.request.isolation === 'snapshot' ? this.graph.addNode() : start };
      this.graph.addEdge(start, nodes.commit, 'within');
      this.operationAt.set(start, operation).set(nodes.commit, operation);
      this.#nodes.set(operation, nodes);
    }
    return nodes;
  }

  #add(from: ListOperation, to: ListOperation, kind: EdgeKind, key: string): void {
    if (from !== to) {
      const [a, b] = [this.#nodesOf(from), this.#nodesOf(to)];
      const isAnti = kind === 'read-write';
      this.graph.addEdge(isAnti ? a.start : a.commit, isAnti ? b.commit : b.start, kind, key);
    }
  }

  addList({ key, order, unseen, reads }: Versions): void {
    const writers = order.map(({ by }) => by);
    const lateWriters = new Set(unseen.map(({ by }) => by));
    const lastWriter = writers.at(-1);
    writers.slice(1).forEach((writer, n) => this.#add(writers[n] as ListOperation, writer, 'write-write', key));
    const end = this.graph.addNode(true);
    for (const writer of lateWriters) {
      this.graph.addEdge(end, this.#nodesOf(writer).commit, 'read-write', key);
      if (lastWriter !== undefined) {
        this.#add(lastWriter, writer, 'write-write', key);
      }
    }
    const lateReaders: ListOperation[] = [];
    for (const { by, foreign } of reads.filter((read) => read.by.request.isolation !== 'per-key')) {
      const [before, after] = [writers[foreign - 1], writers[foreign]];
      if (before !== undefined) {
        this.#add(before, by, 'write-read', key);
      }
      if (after !== undefined) {
        this.#add(by, after, 'read-write', key);
      } else if (lateWriters.has(by)) {
        lateReaders.push(by);
      } else {
        this.graph.addEdge(this.#nodesOf(by).start, end, 'read-write', key);
      }
    }
    // The junction would lead these readers back to themselves. Two of them already form a cycle, so two are enough.
    for (const reader of [...new Set(lateReaders)].slice(0, 2)) {
      lateWriters.forEach((writer) => this.#add(reader, writer, 'read-write', key));
    }
  }

  /** A chain of junctions, one for each acknowledgment, stands for the passing of time. */
  addRealTime(): void {
    const all = [...this.#nodes];
    const returns = all.filter(([{ returnNs }]) => returnNs < Infinity).sort(([a], [b]) => a.returnNs - b.returnNs);
    let now = this.graph.addNode(true);
    let at = 0;
    for (const [{ callNs }, { start }] of all.toSorted(([a], [b]) => a.callNs - b.callNs)) {
      for (let next = returns[at]; next !== undefined && next[0].returnNs < callNs; next = returns[++at]) {
        const later = this.graph.addNode(true);
        this.graph.addEdge(now, later, 'real-time');
        this.graph.addEdge(next[1].commit, later, 'real-time');
        now = later;
      }
      this.graph.addEdge(now, start, 'real-time');
    }
  }
}

function nameOf(cycle: readonly Edge[]): string {
  const count = (kind: EdgeKind): number => cycle.filter((edge) => edge.kind === kind).length;
  const time = count('real-time') > 0 ? ' in real time' : '';
  if (count('read-write') > 0) {
    return count('read-write') > 1 ? `G2 (write skew)${time}` : `G-single (read skew)${time}`;
  }
  return count('write-read') > 0 ? `G1c (circular information flow)${time}` : `G0 (write cycle)${time}`;
}

function describe({ i, request, outcome, callNs, returnNs }: ListOperation): string {
  const lists = outcome.type === 'ok' && outcome.response.f === 'lists' ? [...outcome.response.lists] : [];
  const steps = request.steps.map(({ key, append }) => {
    const list = append === undefined ? lists.shift() : undefined;
    return append === undefined ? `read ${key} ${list ? showList(list) : '?'}` : `append ${append} to ${key}`;
  });
  return `#${i} (${request.isolation}, ${showNs(callNs)} to ${showNs(returnNs)} ms): ${steps.join(', ')}`;
}

function explain(cycle: readonly Edge[], operationAt: ReadonlyMap<number, ListOperation>): string {
  const edges = cycle.filter(({ kind }) => kind !== 'within');
  const operationOf = (node: number): ListOperation => operationAt.get(node) as ListOperation;
  const reasons = edges.map(({ from, to, kind, key }) => {
    const [a, b] = [`#${operationOf(from).i}`, `#${operationOf(to).i}`];
    const because = {
      'write-write': `${b} appended to ${key} after it`,
      'write-read': `${b} read its append to ${key}`,
      'read-write': `it read ${key} without the append of ${b}`,
      'real-time': `it was acknowledged before ${b} began`,
      within: '',
    }[kind];
    return `${a} precedes ${b} because ${because}`;
  });
  const members = edges.map(({ from }) => describe(operationOf(from)));
  return `${nameOf(cycle)}: no order of these transactions explains what they saw\n  ${[...reasons, ...members].join('\n  ')}`;
}

export function checkCycles(operations: readonly Operation[], problems: Problem[]): void {
  const transactions = operations.filter((operation): operation is ListOperation => operation.request.f === 'lists');
  const dependencies = new Dependencies();
  for (const versions of versionsOf(transactions, problems)) {
    dependencies.addList(versions);
  }
  dependencies.addRealTime();
  for (const kinds of EDGE_SETS) {
    const cycle = dependencies.graph.findCycle(kinds);
    if (cycle !== undefined) {
      const key = cycle.find((edge) => edge.key !== undefined)?.key as string;
      problems.push({ promise: 'serializable', key, text: explain(cycle, dependencies.operationAt) });
      return;
    }
  }
}
