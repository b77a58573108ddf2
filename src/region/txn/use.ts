/** What the other subjects of a region may ask and note about its transactions. */
import { type Holder, txnOf } from './state.ts';

export const hasOpenItems = ({ txn }: Pick<Holder, 'txn'>): boolean => txn !== undefined && txn.open.length > 0;

/** A region stays versioned for as long as transactions use it. */
export function noteUse(replica: Holder): void {
  txnOf(replica).usedAtMs = replica.ctx.clock.monoMs();
}

export const isUnusedSince = (replica: Holder, monoMs: number): boolean => txnOf(replica).usedAtMs < monoMs;
