/** A snapshot of abstract-level. It is created synchronously, while the snapshot of the cluster is still being opened. */
import { AbstractSnapshot } from 'abstract-level';
import type { Snapshot } from '../../client/txn/snapshot.ts';

/** The declarations of abstract-level omit the argument of this constructor. */
const Base: new (options: object) => AbstractSnapshot = AbstractSnapshot;

export class LevelSnapshot extends Base {
  readonly opened: Promise<Snapshot>;

  constructor(options: object, opened: Promise<Snapshot>) {
    super(options);
    this.opened = opened;
    // The first read reports a failure, and there may be no read.
    opened.catch(() => {});
  }

  _close(): Promise<void> {
    return release(this.opened);
  }
}

/** A snapshot that could not be opened holds nothing, and its reads have reported the error. */
export const release = (opened: Promise<Snapshot>): Promise<void> =>
  opened.then(
    (snapshot) => snapshot.close(),
    () => {},
  );
