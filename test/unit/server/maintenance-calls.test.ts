/** The call with which people change the states of regions: what it refuses, and what becomes of many regions. */
import { describe, expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { realClock } from '../../../src/env/real/index.ts';
import type { SetMaintenanceRequest, SetMaintenanceResponse } from '../../../src/gen/braid/admin/v1/admin.ts';
import { maintenanceOf } from '../../../src/meta/maintenance.ts';
import { unaryCall } from '../../../src/rpc/call.ts';
import { adminMethods } from '../../../src/rpc/services/admin.ts';
import { LeaderServiceBuilder, type ServiceContext } from '../../../src/server/pd/context.ts';
import { addMaintenanceCalls } from '../../../src/server/pd/maintenance-calls.ts';
import { FakeNet } from '../client/fake-net.ts';
import { World } from '../pd/world.ts';

const NOW_MS = 1_000_000;

/** A placement service with the regions [-inf, 1000), [1000, 1001), … */
class Service {
  readonly world: World = new World();
  nowMs: number | undefined = NOW_MS + 0.25;
  readonly #net: FakeNet = new FakeNet(realClock());

  constructor(regions: number) {
    const border = (i: number): string => (i === 0 || i === regions ? '' : String(1000 + i));
    for (let i = 0; i < regions; i++) {
      this.world.region({ id: i + 1, start: border(i), end: border(i + 1), on: ['1', '2', '3'] });
    }
    const { placement } = this.world;
    const context = {
      clock: realClock(),
      check: () => {},
      node: {
        placement,
        processes: { nowMs: () => this.nowMs },
        act: (change: (logic: typeof placement) => unknown) => change(placement),
        reloads: { busy: () => undefined },
        auditor: { written: () => Promise.resolve() },
      },
    } as unknown as ServiceContext;
    const builder = new LeaderServiceBuilder(context);
    addMaintenanceCalls(builder, context);
    this.#net.serve('pd:1', builder.build());
  }

  set(request: Partial<SetMaintenanceRequest>): Promise<SetMaintenanceResponse> {
    const whole = {
      header: { clusterId: '0', actor: 'ada', reason: 'disk' },
      which: { $case: 'regionId' as const, value: 1 },
      to: 'paused',
      forMs: 0,
      dryRun: false,
      force: false,
      keepPaused: false,
      afterDrain: '',
      ...request,
    };
    return unaryCall(this.#net.dial('pd:1'), adminMethods.setMaintenance, whole, { timeoutMs: 5_000 });
  }

  async codeOf(request: Partial<SetMaintenanceRequest>): Promise<string | undefined> {
    return (await this.set(request)).refusal?.code;
  }

  state(id: number): ReturnType<typeof maintenanceOf> {
    return maintenanceOf(this.world.truth(id).region);
  }
}

describe('a change of the state of regions', () => {
  test('says who, why and until when by the time of the cluster', async () => {
    const service = new Service(2);
    const { results } = await service.set({ forMs: 5_000 });
    expect(results.map(({ operator }) => operator?.brief)).toEqual([
      'maintenance of region 1: available -> paused, version 1',
    ]);
    service.world.settle();
    expect(service.state(1)).toMatchObject({ mode: 'paused', by: 'ada', reason: 'disk', resumeAtMs: NOW_MS + 5_000 });
  });

  test('is refused for what makes no sense, and what the cluster cannot do yet', async () => {
    const service = new Service(3);
    const range = { $case: 'range' as const, value: { start: utf8(''), end: utf8('') } };
    expect(await service.codeOf({ to: 'asleep' })).toBe('InvalidArgument');
    expect(await service.codeOf({ to: 'draining', forMs: 1 })).toBe('InvalidArgument');
    expect(await service.codeOf({ forMs: 1e12 })).toBe('InvalidArgument');
    expect(await service.codeOf({ which: range, expectVersion: 0 })).toBe('InvalidArgument');
    expect(await service.codeOf({ which: range, to: 'reload' })).toBe('InvalidArgument');
    expect(await service.codeOf({ which: undefined })).toBe('InvalidArgument');
    expect(await service.codeOf({ which: { $case: 'regionId', value: 9 } })).toBe('RegionNotFound');
    expect(await service.codeOf({ which: { $case: 'partition', value: 'none' } })).toBe('ResourceNotFound');
    expect(await service.codeOf({ expectVersion: 2 })).toBe('MaintenanceConflict');
    service.nowMs = undefined;
    expect(await service.codeOf({ forMs: 1 })).toBe('Idle');
    expect(service.world.take()).toEqual([]);
  });

  test('takes many regions in parts, and tells what is left', async () => {
    const service = new Service(130);
    const first = await service.set({ which: { $case: 'range', value: { start: utf8('1001'), end: utf8('') } } });
    expect([first.refusal, first.results.length, first.results[0]?.region?.id]).toEqual([undefined, 128, 2]);
    const rest = first.rest as NonNullable<typeof first.rest>;
    expect(rest).toEqual({ start: utf8('1129'), end: utf8('') });
    const second = await service.set({ which: { $case: 'range', value: rest } });
    expect([second.results.map(({ region }) => region?.id), second.rest]).toEqual([[130], undefined]);
  });

  test('ends draining when a region that drains is resumed, and goes on with it when it was paused', async () => {
    const service = new Service(1);
    for (const [to, mode] of [
      ['draining', 'draining'],
      ['paused', 'paused'],
      ['resume', 'draining'],
      ['resume', 'available'],
    ]) {
      await service.set({ to: to as string });
      service.world.settle();
      expect(service.state(1).mode).toBe(mode);
    }
  });

  test('leaves a region that is reloaded to the reload, unless it is forced', async () => {
    const service = new Service(1);
    await service.set({});
    service.world.settle();
    await service.set({ to: 'reload', keepPaused: true });
    service.world.settle();
    expect(service.state(1)).toMatchObject({ mode: 'unavailable', lock: { kind: 'reload', returnsTo: 'paused' } });
    expect(await service.codeOf({ to: 'resume' })).toBe('MaintenanceLocked');
    expect(await service.codeOf({ to: 'resume', force: true })).toBeUndefined();
    service.world.settle();
    expect(service.state(1)).toMatchObject({ mode: 'available', lock: undefined });
  });
});
