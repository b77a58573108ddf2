/** Lists the methods of the admin client and of its parts by reflection, so that property tests include every new one. */
import type { AdminClient } from '../../src/client/admin/admin.ts';
import type { CallOptions } from '../../src/client/core/options.ts';
import { prefix } from '../../src/index.ts';

export type AdminCall = (admin: AdminClient, options: CallOptions) => Promise<unknown>;
type Methods = Record<string, (...args: unknown[]) => Promise<unknown>>;

/** The stream and the group that the endless calls use. */
export const GROUP = 'endless';

async function drain(items: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of items);
}

/** These run until their signal aborts. */
export const ENDLESS_CALLS: Record<string, (admin: AdminClient, signal: AbortSignal) => Promise<unknown>> = {
  'documents.watch': (admin, signal) => drain(admin.documents.watch({ afterVersion: 0, signal })),
  'groups.follow': (admin, signal) => drain(admin.groups.follow(GROUP, { signal })),
  'groups.messages': (admin, signal) => drain(admin.groups.messages(GROUP, { follow: true, signal })),
  'groups.run': async (admin, signal) => {
    const openSink = async () => ({ write: async () => {}, close: async () => {} });
    await (await admin.groups.run({ group: GROUP, openSink, signal })).done;
  },
};

const SENDING_NOTHING = ['withReason', 'withActor', 'regionData', 'close', 'streams.source'];
const WITHOUT_DEADLINE = new Set([...SENDING_NOTHING, ...Object.keys(ENDLESS_CALLS)]);

/** No region, store or operator has this id. */
const ID = 9_999;

/** The arguments before the options. A method that is not listed has none. */
const argumentsOf = (store: { readonly id: number; readonly address: string }): Record<string, unknown[]> => ({
  settings: [store.address],
  callers: [ID],
  behindOn: [store, [{ id: ID, epoch: { version: 1 } }]],
  removePlacementMember: ['none'],
  transferPlacementLeader: ['none'],
  setPlacementLeaderPriority: ['none', 1],
  store: [ID],
  setStoreState: [store.id, 'removing'],
  setStoreSettings: [ID, { leaderWeight: 2 }],
  explain: [{ regionId: ID }],
  scatterRegion: [ID],
  region: [ID],
  moveRegion: [ID, { fromStore: ID, toStore: ID }],
  migrateRegion: [ID, { toStore: ID }],
  mergeRegions: [{ source: ID, target: ID }],
  mergeRange: [{ prefix: 'none' }],
  splitRegion: [ID, []],
  transferLeader: [ID, ID],
  addPeer: [ID, ID],
  removePeer: [ID, ID],
  operator: [ID],
  cancelOperator: [ID],
  waitOperator: [ID],
  explainMerge: [{ source: ID, target: ID }],
  setSwitch: ['none', true],
  pinRegion: [ID, true],
  pauseRegion: [ID],
  resumeRegion: [ID],
  keepRange: ['none', { prefix: 'none' }],
  releaseRange: ['none'],
  auditRestore: ['a restore'],
  check: [{ check: 'regions', staleAfterMs: 1, certificateNoticeMs: 1 }],
  'documents.apply': [[{ kind: 'User', metadata: { name: 'new' }, spec: { read: ['a/'] } }]],
  'documents.delete': ['User', 'old'],
  'documents.retryAssignment': ['none'],
  'documents.get': ['User', 'none'],
  'rules.set': [{ group: 'none', id: 'none', role: 'voter', count: ID }],
  'rules.delete': ['none', 'none'],
  'groups.create': ['none'],
  'groups.set': ['none', {}],
  'groups.get': ['none'],
  'groups.describe': ['none'],
  'groups.reset': ['none', 'now'],
  'groups.evict': ['none', 'none'],
  'groups.drop': ['none'],
  'groups.restore': [{ name: 'none', stream: 'none', brokers: '', config: {}, partitions: [] }, 'initial'],
  'streams.create': ['not a name'],
  'streams.get': ['none'],
  'streams.show': ['none'],
  'streams.partitions': ['none'],
  'streams.drop': ['none'],
  'streams.pin': ['none', 'none', 1n],
  'streams.unpin': ['none', 'none'],
  'streams.reportArchive': ['none', { location: 'none', holes: [] }],
  'schedulers.add': ['balance-leader'],
  'schedulers.remove': ['none'],
  'schedulers.configure': ['none', {}],
  'maintenance.set': [{ regionId: ID }, 'paused'],
  'maintenance.setStore': [ID, 'paused'],
  'maintenance.reload': [[prefix('none')]],
  'wait.storePaused': [{ id: ID }],
  'wait.storeResumed': [{ id: ID }],
  'wait.storeRemoved': [{ id: ID }],
  'wait.replicasApplied': [[{ id: ID, range: prefix('none') }]],
  'wait.regionsDrained': [[{ id: ID, range: prefix('none') }]],
  'wait.reloadEnded': [{ id: ID }],
  'transactions.release': ['none'],
});

/** With the first of these options, PD asks a store before it acts. The others are required. */
const MORE_OPTIONS: Record<string, object> = {
  setStoreState: { physicallyDestroyed: true },
  keepRange: { forMs: 1 },
};

const methodsOf = (owner: object): string[] =>
  Object.entries(Object.getOwnPropertyDescriptors(Object.getPrototypeOf(owner)))
    .filter(([name, { value }]) => name !== 'constructor' && typeof value === 'function')
    .map(([name]) => name);

export async function adminCalls(sample: AdminClient): Promise<Map<string, AdminCall>> {
  const table = argumentsOf((await sample.stores())[0]!);
  const calls = new Map<string, AdminCall>();
  for (const part of [undefined, ...Object.keys(sample)]) {
    const ownerIn = (admin: AdminClient): Methods => (part === undefined ? admin : Reflect.get(admin, part)) as Methods;
    for (const method of methodsOf(ownerIn(sample))) {
      const name = part === undefined ? method : `${part}.${method}`;
      if (!WITHOUT_DEADLINE.has(name)) {
        calls.set(name, async (admin, options) =>
          ownerIn(admin)[method]!(...(table[name] ?? []), { ...options, ...MORE_OPTIONS[name] }),
        );
      }
    }
  }
  return calls;
}

/** Virtual time would pass while a call loads one of these modules. */
export async function loadLazyModules(): Promise<void> {
  await import('../../src/client/group/start-task.ts');
  await import('../../src/taskgroup/protocol/message-text.ts');
  await import('../../src/taskgroup/config-text.ts');
  await import('../../src/taskgroup/describe.ts');
  await import('../../src/taskgroup/reset.ts');
  await import('../../src/taskgroup/saved.ts');
}
