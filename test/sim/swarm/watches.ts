/** W4: from the moment at which it is ready, a watch delivers the values of each key in the order of the log, and omits none. */
import { AppError } from '../../../src/base/app-error.ts';
import type { ChangeContent } from '../../../src/client/watch/decode-change.ts';
import { WorldError } from '../world-error.ts';
import { type Call, holds, type User } from './user.ts';

type Event = ChangeContent<string, string>;

/** Returns the function that checks each event. */
function checker(user: User, ready: Promise<unknown>): (event: Event) => void {
  const { model } = user;
  const fromMs = model.nowMs();
  const delivered = new Map<string, number>();
  let readyMs = Infinity;
  ready.then(
    () => (readyMs = model.nowMs()),
    () => undefined,
  );
  return (event) => {
    if (event.type === 'deleteRange' && readyMs === Infinity) {
      // The deletion may have removed entries of the initial scan that are newer, so their changes come again.
      delivered.clear();
    }
    if (event.type !== 'put') {
      return;
    }
    const { key, value, revision } = event;
    const puts = model.changes.get(key)!.filter(({ entry }) => entry !== undefined);
    const at = puts.findIndex(({ entry }) => entry?.revision === revision && entry.value === Number(value));
    const last = delivered.get(key);
    if (event.isInitial === true) {
      user.saw('the initial scan of a watch', fromMs, [holds(key, value)]);
    } else if (at < 0 || (last === undefined ? (puts[at - 1]?.committedMs ?? 0) > readyMs : at !== last + 1)) {
      throw new WorldError(
        'W4',
        `a watch of ${user.client.name} got ${value} after ${puts[last ?? -1]?.entry?.value} from ${model.describe(key)}`,
      );
    }
    delivered.set(key, at);
  };
}

async function follow(
  user: User,
  events: AsyncIterable<Event> & { readonly ready: Promise<unknown> },
  ready = events.ready,
): Promise<void> {
  const check = checker(user, ready);
  try {
    for await (const event of events) {
      check(event);
    }
  } catch (error) {
    if (!(error instanceof AppError && error.code === 'Aborted')) {
      throw error;
    }
  }
}

const briefly = (user: User) => ({ signal: user.signalAfter(100 + user.rng.below(500)) });

function watch(user: User, open: (options: object) => ReturnType<User['db']['watch']>): Promise<void> {
  const options = {
    ...briefly(user),
    ...user.option('read', 'follower'),
    ...user.option('previous', true),
    ...user.option('resolved', true),
    ...(user.uses('from') ? { from: user.rng.pick(['now', 'earliest']) } : user.option('initial', true)),
  };
  // An initial scan replaces the changes before it, and does not report the keys that it found absent.
  return follow(user, open(options), 'initial' in options ? new Promise(() => {}) : undefined);
}

export const WATCHES: Readonly<Record<string, Call>> = {
  watch: (user: User) => watch(user, (options) => user.db.watch(user.span().range, options)),
  watchKey: (user: User) => watch(user, (options) => user.db.watchKey(user.key(), options)),
  changes: (user: User) => follow(user, user.db.changes({ prefix: 'k', ...briefly(user) })),
  async subscribe(user: User): Promise<void> {
    // A subscription would catch the error of a check, and call the handler again.
    const events: Event[] = [];
    const subscription = user.db.subscribe({ prefix: 'k', ...briefly(user) }, (event) => void events.push(event));
    const check = checker(user, subscription.ready);
    await subscription.done.finally(() => events.forEach(check));
  },
};
