/** Asks a region for permission to read, and runs the read in the turn in which it is given. */
import type { Region } from '../../meta/region.ts';
import type { ReadRequest } from '../../region/messages.ts';
import { RepeatReadError } from '../../storage/metered-engine.ts';
import { NotNowError } from '../stored-value.ts';

interface Reader {
  read(request: ReadRequest): void;
}

export type Permit = Pick<
  ReadRequest,
  'header' | 'keys' | 'isPointRead' | 'isTransactional' | 'hasWaited' | 'ignoresMaintenance'
>;

/** Only the leader gives the permission. @throws NotNowError with the region's refusal */
export const whenPermitted = <T>(backend: Reader, permit: Permit, read: (region: Region) => Promise<T>): Promise<T> =>
  new Promise((resolve, reject) => {
    const { header, keys, isPointRead = false, isTransactional = false, hasWaited = false } = permit;
    backend.read({
      header,
      keys,
      isPointRead,
      isTransactional,
      hasWaited,
      ignoresMaintenance: permit.ignoresMaintenance === true,
      replicaRead: false,
      respond: (outcome) => {
        if (outcome.type === 'ok') {
          read(outcome.region).then(resolve, (failure: unknown) =>
            failure instanceof RepeatReadError
              ? resolve(whenPermitted(backend, permit, read))
              : reject(failure as Error),
          );
        } else {
          reject(new NotNowError(outcome.error));
        }
      },
    });
  });
