/** A directed graph of dependencies, and the search for a short cycle in it. Both take linear time and no recursion. */

/** `within` leads from the start of a transaction to its commit, where the two are separate nodes. */
export type EdgeKind = 'write-write' | 'write-read' | 'read-write' | 'real-time' | 'within';

export interface Edge {
  readonly from: number;
  readonly to: number;
  readonly kind: EdgeKind;
  /** The key on which the dependency arises. */
  readonly key?: string | undefined;
}

const NONE = -1;
const RESTARTS_MAX = 8;

export class Graph {
  readonly #edges: Edge[][] = [];
  /** Junctions stand for no transaction. They let n + m edges express that each of n nodes precedes each of m others. */
  readonly #isJunction: boolean[] = [];

  addNode(isJunction: boolean = false): number {
    this.#isJunction.push(isJunction);
    return this.#edges.push([]) - 1;
  }

  addEdge(from: number, to: number, kind: EdgeKind, key?: string): void {
    if (from !== to) {
      this.#edgesOf(from).push({ from, to, kind, key });
    }
  }

  /** Returns a cycle that uses only these kinds of edges. Each path through junctions is joined into one edge. */
  findCycle(kinds: readonly EdgeKind[]): Edge[] | undefined {
    const start = this.#nodeOnCycle(kinds);
    if (start === undefined) {
      return undefined;
    }
    // The shortest cycle through one node may be a detour around a shorter one, which then passes through its other nodes.
    let best = this.#shortestCycle(start, kinds);
    for (const { to } of best.slice(0, RESTARTS_MAX)) {
      const other = this.#shortestCycle(to, kinds);
      best = other.length < best.length ? other : best;
    }
    return best;
  }

  #edgesOf(node: number): Edge[] {
    return this.#edges[node] as Edge[];
  }

  /** A depth-first search, which has found a cycle when it reaches a node of its current path. */
  #nodeOnCycle(kinds: readonly EdgeKind[]): number | undefined {
    const nextEdge = new Int32Array(this.#edges.length).fill(NONE);
    const isOnPath = new Uint8Array(this.#edges.length);
    const path: number[] = [];
    const enter = (node: number): void => {
      nextEdge[node] = 0;
      isOnPath[node] = 1;
      path.push(node);
    };
    for (let root = 0; root < this.#edges.length; root++) {
      if (nextEdge[root] === NONE) {
        enter(root);
      }
      for (let node = path.at(-1); node !== undefined; node = path.at(-1)) {
        const edge = this.#edgesOf(node)[(nextEdge[node] as number)++];
        if (edge === undefined) {
          isOnPath[node] = 0;
          path.pop();
        } else if (kinds.includes(edge.kind) && isOnPath[edge.to] === 1) {
          return path.slice(path.indexOf(edge.to)).find((one) => !this.#isJunction[one]);
        } else if (kinds.includes(edge.kind) && nextEdge[edge.to] === NONE) {
          enter(edge.to);
        }
      }
    }
    return undefined;
  }

  /** A breadth-first search in which passing a junction costs nothing. `start` must lie on a cycle. */
  #shortestCycle(start: number, kinds: readonly EdgeKind[]): Edge[] {
    const reachedBy = new Map<number, Edge>();
    const queue = [start];
    for (let at = 0; at < queue.length && !reachedBy.has(start); at++) {
      const from = queue[at] as number;
      const open = [from];
      for (let node = open.pop(); node !== undefined; node = open.pop()) {
        for (const edge of this.#edgesOf(node)) {
          if (kinds.includes(edge.kind) && !reachedBy.has(edge.to)) {
            reachedBy.set(edge.to, { ...edge, from });
            (this.#isJunction[edge.to] ? open : queue).push(edge.to);
          }
        }
      }
    }
    const cycle: Edge[] = [];
    let node = start;
    do {
      const edge = reachedBy.get(node) as Edge;
      cycle.push(edge);
      node = edge.from;
    } while (node !== start);
    return cycle.reverse();
  }
}
