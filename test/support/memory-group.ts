/** The memory backend of task groups: the state machine and coordinators of the placement service, without log and network. */
import { ClientClosedError } from '../../src/client/core/errors.ts';
import type { Clock } from '../../src/env/clock.ts';
import { SILENT_LOGGER } from '../../src/env/log.ts';
import { TaskGroupKeeper } from '../../src/pd/taskgroup/keeper.ts';
import { TaskGroupState } from '../../src/pd/taskgroup/state.ts';
import { embeddedBackend } from '../../src/taskgroup/embedded/backend.ts';
import type { OpenBackend } from '../contract/group-contract.ts';

export class MemoryGroups {
  readonly keeper: TaskGroupKeeper;
  readonly #clock: Clock;

  /** @param state that of an earlier leader, to go on with */
  constructor(clock: Clock, state: TaskGroupState = new TaskGroupState()) {
    this.#clock = clock;
    this.keeper = new TaskGroupKeeper({
      clock,
      state,
      propose: (command) => Promise.resolve().then(() => state.apply(command, [])),
      isLeading: () => true,
    });
  }

  async backend(name: string): Promise<OpenBackend> {
    const coordinator = await this.keeper.open({ name, stream: name, brokers: '' }, { actor: 'test', reason: '' });
    const closed = new AbortController();
    const calls = new Proxy(coordinator, {
      get: (target, call: 'join') => {
        closed.signal.throwIfAborted();
        return target[call].bind(target);
      },
    });
    const close = (): void => closed.abort(new ClientClosedError('the backend is closed'));
    return { ...embeddedBackend({ clock: this.#clock, log: SILENT_LOGGER }, calls), close };
  }
}
