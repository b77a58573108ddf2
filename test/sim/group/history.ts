/** Runs one drawn history of a task group: the faults strike and pass, then the group must come to rest. */
import { createRng, type Rng } from '../../../src/env/rng.ts';
import type { TaskEffect } from '../../../src/taskgroup/protocol/task-state.ts';
import type { RunResult, TimelineEntry } from '../run-result.ts';
import { type GroupAction, type GroupCase, TASKS_MAX } from './case.ts';
import { KEYS } from './stream.ts';
import { SERVICES } from './wire.ts';
import { GroupWorld, type TaskProcess } from './world.ts';

const FAULT_MAX_MS = 4_500;
/** Time to send a lost state again three times over. */
const SETTLE_MS = 120_000;
const AMBUSHED = ['ANSWER', 'survey', 'NEW_EPOCH', 'IM', 'claim', 'release', 'read', 'remove'] as const;
/** Half of all that happens to the stream happens to these keys, so that their partitions form chains. */
const HOT_KEYS = [100, 29_000, 31_000] as const;
/** One of them changes the weight of its partition, where tasks weigh bytes. */
const HEAVY_VALUE = new Uint8Array(64 * 1024);

const stepOf = (effect: TaskEffect): string => (effect.type === 'send' ? String(effect.message.type) : effect.type);

class Nemesis {
  readonly #world: GroupWorld;
  readonly #config: GroupCase['config'];
  readonly ambushes: Map<string, Rng> = new Map();
  readonly actions: Record<string, number> = {};
  readonly timeline: TimelineEntry[] = [];

  constructor(world: GroupWorld, config: GroupCase['config'], isTraced: boolean) {
    this.#world = world;
    this.#config = config;
    world.onEffect = (process, effect) => {
      const rng = this.ambushes.get(stepOf(effect));
      if (rng !== undefined) {
        this.ambushes.delete(stepOf(effect));
        world.checks.count(`struck at ${stepOf(effect)}`);
        world.scheduler.at(rng.below(20), () =>
          this.#strike(rng.pick(['crash', 'pause', 'zombie', 'join']), process, rng),
        );
      }
      if (isTraced) {
        this.#note(process, 'note', JSON.stringify(effect));
      }
    };
  }

  join(): void {
    if (this.#world.processes.size < TASKS_MAX) {
      this.#world.start({ settings: this.#config.settings });
    }
  }

  act({ kind, seed }: GroupAction): void {
    const { stream, log, processes } = this.#world;
    const rng = createRng(seed);
    this.actions[kind] = (this.actions[kind] ?? 0) + 1;
    if (kind === 'write' || kind === 'split' || kind === 'merge') {
      const key = rng.chance(0.5) ? rng.pick(HOT_KEYS) : rng.below(KEYS);
      stream.write(key);
      stream[kind](key);
      stream.write(key, HEAVY_VALUE);
    } else if (kind === 'ambush') {
      this.ambushes.set(rng.pick(AMBUSHED), rng);
    } else if (kind === 'lose') {
      log.losses = 1 + rng.below(3);
    } else if (kind === 'replay') {
      log.entries.filter(() => rng.chance(0.1)).forEach(({ value }) => log.append(value));
    } else if (processes.size === 0) {
      this.join();
    } else {
      this.#strike(kind, rng.pick([...processes]), rng);
    }
  }

  #strike(kind: GroupAction['kind'], victim: TaskProcess, rng: Rng): void {
    const world = this.#world;
    const forMs = rng.below(FAULT_MAX_MS);
    this.#note(victim, 'fault', `${kind} ${forMs} ms`);
    switch (kind) {
      case 'leave':
        return world.stop(victim);
      case 'crash':
        return world.kill(victim);
      case 'pause':
        return victim.wire.clock.stall(forMs);
      case 'stall-link':
        return victim.wire.stall(rng.pick(SERVICES), rng.pick(['requests', 'replies']), forMs);
      case 'jump':
        return victim.wire.clock.jumpWall(rng.pick([-3_600_000, 3_600_000]));
      case 'zombie':
        victim.wire.trouble('membership', 'cut', forMs);
        victim.wire.trouble(rng.pick(['log', 'checkpoints']), 'slow', forMs);
        return world.coordinator.evict(victim.taskID);
      case 'cut':
      case 'flaky':
      case 'slow': {
        const services = SERVICES.filter(() => rng.chance(0.45));
        for (const { wire } of rng.chance(0.3) ? world.processes : [victim]) {
          services.forEach((service) => wire.trouble(service, kind, forMs));
        }
        return;
      }
      default:
        return this.join();
    }
  }

  #note({ node }: TaskProcess, kind: TimelineEntry['kind'], text: string): void {
    this.timeline.push({ atMs: this.#world.scheduler.nowMs, lane: node, kind, text });
  }
}

export async function runGroup(simCase: GroupCase, options: { readonly trace?: boolean } = {}): Promise<RunResult> {
  const { config, schedule } = simCase;
  const world = new GroupWorld(simCase.seed, config.partitions);
  const { scheduler, checks } = world;
  const nemesis = new Nemesis(world, config, options.trace === true);
  for (let i = 0; i < config.tasks; i++) {
    scheduler.at(world.rng.below(320), () => nemesis.join());
  }
  for (const action of schedule) {
    scheduler.at(action.atMs, () => nemesis.act(action));
  }
  const isBroken = (): boolean => checks.breach !== undefined;
  await world.run(schedule.at(-1)?.atMs ?? 0, isBroken);
  nemesis.ambushes.clear();
  world.log.losses = 0;
  await world.run(FAULT_MAX_MS, isBroken);
  if (world.processes.size === 0) {
    nemesis.join();
  }
  const breach = checks.breach ?? (await world.settle(SETTLE_MS));
  return {
    case: simCase,
    failure: breach && { ...breach, atMs: scheduler.nowMs, event: scheduler.steps },
    stats: {
      events: scheduler.steps,
      virtualMs: scheduler.nowMs,
      ok: checks.counts['deliveries'] ?? 0,
      failed: 0,
      unknown: 0,
      actions: nemesis.actions,
      checks: checks.counts,
    },
    traceHash: scheduler.trace.text,
    checkpoints: scheduler.trace.checkpoints,
    history: [],
    timeline: nemesis.timeline,
    lanes: Array.from({ length: world.nodes + 1 }, (_, node) => (node === 0 ? 'group' : `task ${node}`)),
  };
}
