import { expect, test } from 'vitest';
import { storeId } from '../../../src/base/ids.ts';
import { SILENT_LOGGER } from '../../../src/env/log.ts';
import { createRng } from '../../../src/env/rng.ts';
import { ServiceBuilder } from '../../../src/rpc/service-builder.ts';
import { pdMethods } from '../../../src/rpc/services/pd.ts';
import { placementMethods } from '../../../src/rpc/services/placement.ts';
import { type ClusterAnswer, StorePd } from '../../../src/server/pd-client.ts';
import { FakeNet } from '../client/fake-net.ts';
import { VirtualClock } from '../client/virtual-clock.ts';

const PD = 'pd:1';
const header = { clusterId: '7', error: undefined };
const member = {
  name: 'pd1',
  memberId: '1',
  peerUrls: [],
  clientUrls: [`http://${PD}`],
  leaderPriority: 0,
  deployPath: '',
  binaryVersion: '',
  gitHash: '',
  dcLocation: '',
};

test('a report that waited for a leader of the placement service tells the clock as it was when it left', async () => {
  const clock = new VirtualClock();
  const net = new FakeNet(clock);
  const lateMs: number[] = [];
  const services = new ServiceBuilder()
    .unary(pdMethods.getMembers, () => ({ header, members: [member], leader: member }))
    .unary(placementMethods.reportStore, ({ process }) => {
      lateMs.push(clock.wallMs() - (process?.unixMs ?? 0));
      return {
        heartbeat: undefined,
        cluster: { unixMs: Math.floor(clock.wallMs()), featureLevel: 2, streams: [], crowdedStores: new Map() },
        retireRedirects: [],
        fullStores: [],
        storesToProbe: [],
        allowances: [],
      };
    });
  net.serve(PD, services.build());
  const env = { net, clock, rng: createRng(1), log: SILENT_LOGGER };
  const service = new StorePd({ env, endpoints: [PD] });
  const answers: ClusterAnswer[] = [];
  service.onCluster = (answer) => answers.push(answer);
  await clock.drive(service.connect(1_000));
  net.setReach(PD, 'down');
  const report = service.storeHeartbeat({
    storeId: storeId(1),
    capacityBytes: 1,
    availableBytes: 1,
    usedBytes: 0,
    regionCount: 0,
    sendingSnapshots: 0,
    receivingSnapshots: 0,
    applyingSnapshots: 0,
    startTimeSeconds: 0,
    isBusy: false,
    isStopping: false,
  });
  await clock.advance(3_000);
  net.setReach(PD, 'up');
  await clock.drive(report);
  expect(lateMs).toHaveLength(1);
  expect(lateMs[0]).toBeLessThan(100);
  // The time of the answer is as sure as its own way was short.
  expect(answers[0]?.tookMs).toBeLessThan(100);
  service.close();
});

test.each([
  { awayMs: 20_000, outcome: true },
  { awayMs: 90_000, outcome: 'Unavailable' },
])(
  'a store that may start for a minute, and a service that leaves for $awayMs ms meanwhile',
  async ({ awayMs, outcome }) => {
    const clock = new VirtualClock();
    const net = new FakeNet(clock);
    const services = new ServiceBuilder()
      .unary(pdMethods.getMembers, () => ({ header, members: [member], leader: member }))
      .unary(pdMethods.isBootstrapped, () => ({ header, bootstrapped: true }));
    net.serve(PD, services.build());
    const service = new StorePd({ env: { net, clock, rng: createRng(1), log: SILENT_LOGGER }, endpoints: [PD] });
    await clock.drive(service.connect(60_000));
    net.setReach(PD, 'down');
    const answer = service.isBootstrapped().catch((error: { code: string }) => error.code);
    await clock.advance(awayMs);
    net.setReach(PD, 'up');
    expect(await clock.drive(answer)).toBe(outcome);
    service.close();
  },
);
