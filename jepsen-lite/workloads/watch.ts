/** Three watchers: one keeps up, one falls behind, and `braid watch` goes on behind its last line whenever it is killed. */
import { setTimeout as wait } from 'node:timers/promises';
import { fromUtf8 } from '../../src/base/bytes.ts';
import { prefix } from '../../src/client/kv/ranges.ts';
import type { Watch } from '../../src/client/watch/typed-watch.ts';
import { text } from '../perform.ts';
import type { Stage } from '../run/stage.ts';
import { RunFailure } from '../run/verdict.ts';
import { demand, PATIENCE_MS } from '../run/waiting.ts';
import { change, Consumer, deliver, deliverNative, type NativeChange } from './readers.ts';
import type { Workload } from './workload.ts';

const KEYS = 'watch/';
const [QUICK, SLOW, COMMAND] = ['quick-watcher', 'slow-watcher', 'watch-command'] as const;
/** The slow one sleeps through several splits and merges, then reads for a moment. */
const SLEEP_MS = 5000;
const AWAKE_MS = 1500;

async function follow(stage: Stage, reader: string, watch: Watch<Uint8Array, Uint8Array>): Promise<void> {
  let sleepAtMs = reader === SLOW ? 0 : Infinity;
  for await (const one of watch) {
    deliver(stage, {
      reader,
      key: fromUtf8(one.key),
      value: one.type === 'put' ? fromUtf8(one.value) : null,
      previous: one.type === 'deleteRange' ? null : text(one.previous),
      revision: String(one.revision),
    });
    if (performance.now() > sleepAtMs) {
      await wait(SLEEP_MS);
      sleepAtMs = performance.now() + AWAKE_MS;
    }
  }
}

async function prepare(stage: Stage): Promise<void> {
  const db = await stage.connect(PATIENCE_MS);
  let position = '';
  for (const reader of [QUICK, SLOW]) {
    const watch = await demand('a watch to begin', async () => {
      const begun = db.watch(prefix(KEYS), { previous: true });
      await begun.ready;
      return begun;
    });
    ({ position } = watch);
    follow(stage, reader, watch).catch((error: unknown) =>
      stage.fail(new RunFailure('crash', `${reader} ended: ${String(error)}`)),
    );
  }
  const args = (): string[] => ['watch', KEYS, `--after=${position}`, '--positions', '--format', 'native'];
  await new Consumer(stage, COMMAND, args, (line) => {
    const record = JSON.parse(line) as NativeChange;
    deliverNative(stage, COMMAND, record);
    position = record.position ?? position;
  }).start();
}

export const WATCH_WORKLOAD: Workload = {
  name: 'watch',
  about: 'three watchers get every change once, in order, with the value before',
  readers: [QUICK, SLOW, COMMAND].map((name) => ({ name, mayRepeat: false })),
  prepare,
  step: change,
};
