/** Requests to one store, with whatever idea of the region; each must be answered exactly once. */
import { assert } from '../../../src/base/assert.ts';
import { utf8 } from '../../../src/base/bytes.ts';
import { peerId, storeId } from '../../../src/base/ids.ts';
import { findPeerOnStore, type Region } from '../../../src/meta/region.ts';
import type { AdminRequestBody, RequestHeader } from '../../../src/region/messages.ts';
import { Faults } from './faults.ts';

export interface Ticket {
  readonly what: string;
  /** In one word each. */
  readonly answers: string[];
  readonly store: number;
  readonly incarnation: number;
}

export class Requests extends Faults {
  readonly #tickets: Ticket[] = [];
  #lastMerge: Ticket | undefined;
  #nextMergeMs = 0;

  #ticket(what: string, store: number): Ticket {
    const ticket: Ticket = { what, answers: [], store, incarnation: this.cluster.machine(store).incarnation };
    this.#tickets.push(ticket);
    return ticket;
  }

  /** A write at the region's replica on a store. */
  askWrite(store: number, region: Region, key: string, value: string): Ticket {
    const ticket = this.#ticket(`write ${key}`, store);
    this.cluster.store(store).write({
      header: this.#header(store, region),
      ops: [{ type: 'put', key: utf8(key), value: utf8(value), expireAtMs: 0 }],
      respond: (outcome) => {
        ticket.answers.push(outcome.type === 'ok' ? 'ok' : outcome.error.type);
      },
    });
    return ticket;
  }

  askRead(store: number, region: Region, key: string, replicaRead: boolean = false): Ticket {
    const ticket = this.#ticket(`read ${key}`, store);
    this.cluster.store(store).read({
      header: this.#header(store, region),
      keys: [utf8(key)],
      replicaRead,
      // These scenarios examine what a read shows after it has waited at a follower.
      waitsForReplica: true,
      respond: (outcome) => {
        ticket.answers.push(outcome.type === 'ok' ? 'ok' : outcome.error.type);
      },
    });
    return ticket;
  }

  askAdmin(store: number, region: Region, body: AdminRequestBody): Ticket {
    const ticket = this.#ticket(`admin ${body.type}`, store);
    this.cluster.store(store).admin({
      regionId: region.id,
      epoch: region.epoch,
      body,
      respond: (outcome) => {
        ticket.answers.push(
          outcome.type === 'ok' ? 'ok' : outcome.type === 'rejected' ? outcome.refusal.code : outcome.error.type,
        );
      },
    });
    return ticket;
  }

  /** Asks the leader on this store for the merge unless it was asked a moment ago or has not answered yet. */
  askMergeOnce(store: number, source: Region, target: Region): void {
    const known = this.status(store, source)?.region;
    const { nowMs } = this.cluster.scheduler;
    const isAnswered = this.#lastMerge === undefined || this.#lastMerge.answers.length > 0;
    if (known !== undefined && isAnswered && nowMs >= this.#nextMergeMs) {
      this.#nextMergeMs = nowMs + 50;
      this.#lastMerge = this.askAdmin(store, known, { type: 'merge', target: this.region(target) });
    }
  }

  #header(store: number, region: Region): RequestHeader {
    return {
      regionId: region.id,
      epoch: region.epoch,
      peerId: findPeerOnStore(region, storeId(store))?.id ?? peerId(1),
      term: 0,
      deadlineMonoMs: this.cluster.machine(store).clock.monoMs() + 5_000,
    };
  }

  async answer(ticket: Ticket): Promise<string> {
    await this.cluster.until(`an answer to ${ticket.what}`, () => ticket.answers.length > 0);
    return ticket.answers[0] as string;
  }

  /** Call when every deadline is over. */
  protected checkAnswers(): void {
    for (const { what, answers, store, incarnation } of this.#tickets) {
      const isSameLife = this.cluster.machine(store).incarnation === incarnation;
      // A process that died took its unanswered requests with it.
      assert(answers.length === 1 || (!isSameLife && answers.length === 0), 'a request was not answered once', {
        what,
        answers: JSON.stringify(answers),
      });
    }
  }
}
