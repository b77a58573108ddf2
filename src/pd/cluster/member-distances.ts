/**
 * The round trips that the stores measure to each PD member. The leader is judged against the other members, so a slow network or a
 * busy store, which delays all of them, causes no finding.
 */
import type { StoreId } from '../../base/ids.ts';
import type { Problem } from './statistics.ts';

/** A leader is far if its round trip exceeds that of another member by this time, and by this factor. */
const FARTHER_MS = 50;
const FARTHER_FACTOR = 2;
const REPORT_VALID_MS = 60_000;

interface Member {
  readonly name: string;
  readonly address: string;
  readonly isLeader: boolean;
  readonly isVoter: boolean;
  readonly isAnswering: boolean | undefined;
}

export class MemberDistances {
  readonly #reports = new Map<StoreId, { readonly atMs: number; readonly ms: ReadonlyMap<string, number> }>();

  note(store: StoreId, trips: readonly { readonly address: string; readonly micros: number }[], nowMs: number): void {
    this.#reports.set(store, {
      atMs: nowMs,
      ms: new Map(trips.map(({ address, micros }) => [address, micros / 1000])),
    });
  }

  /** Reports a leader if another member is much nearer to most of the stores. */
  problems(members: readonly Member[], nowMs: number): Problem[] {
    const leader = members.find(({ isLeader }) => isLeader);
    if (leader === undefined) {
      return [];
    }
    const reports = [...this.#reports.values()].filter(({ atMs }) => nowMs - atMs < REPORT_VALID_MS);
    const [nearest] = members
      .filter(({ isVoter, isAnswering }) => isVoter && isAnswering === true)
      .flatMap(({ name, address }) => {
        const nearer = reports
          .map(({ ms }) => ({ leaderMs: ms.get(leader.address) ?? 0, ownMs: ms.get(address) ?? Infinity }))
          .filter(({ leaderMs, ownMs }) => leaderMs >= Math.max(ownMs + FARTHER_MS, ownMs * FARTHER_FACTOR))
          .sort((a, b) => a.ownMs - b.ownMs);
        const median = nearer[nearer.length >> 1];
        return median !== undefined && 2 * nearer.length > reports.length
          ? [{ name, stores: nearer.length, ...median }]
          : [];
      })
      .sort((a, b) => a.ownMs - b.ownMs);
    if (nearest === undefined) {
      return [];
    }
    const { name, stores, leaderMs, ownMs } = nearest;
    return [
      {
        code: 'PdLeaderFar',
        message: `the PD leader ${leader.name} is far from ${stores} of ${reports.length} stores, which slows every transaction: a round trip takes ${Math.round(leaderMs)} ms, and ${Math.round(ownMs)} ms to ${name}`,
        hint: `give ${name} the highest leader priority: braid ctl pd member set-priority ${name} PRIORITY`,
      },
    ];
  }
}
