/** An archive that is called healthy restores, whatever its storage and its operator do. */
import { expect, test, vi } from 'vitest';
import type { TimeSpan } from '../../src/backup/archive/manifest.ts';
import { ARCHIVE_DEFAULTS } from '../../src/backup/archive/run.ts';
import { archiveStatus, runArchive, stopArchive, verifyArchive } from '../../src/backup/index.ts';
import { isoTime } from '../../src/base/iso-time.ts';
import { createRng, type Rng } from '../../src/env/rng.ts';
import { bySoak } from '../support/depth.ts';
import { MemoryObjectStore } from '../support/memory-object-store.ts';
import { ArchiveSite, AUDIT_MS } from './archive-site.ts';
import { PD_NODE } from './full-cluster.ts';

const KEEP_MS = 20_000;
/** A loss must reach PD within this time. */
const NOTICE_MS = AUDIT_MS + 1_500;

const namesIn = ({ disk }: ArchiveSite, start: string): string[] =>
  [...disk.objects.keys()].filter((name) => name.startsWith(start));
const oldestMs = async (site: ArchiveSite): Promise<number> => (await archiveStatus(site.open())).restorable[0]!.fromMs;

function corrupt({ disk }: ArchiveSite, name: string, at: number): void {
  disk.objects.set(
    name,
    Uint8Array.from(disk.objects.get(name)!, (byte, i) => (i === at ? byte ^ 0x80 : byte)),
  );
}

/** If the status lists the whole span, both of its ends must restore correctly. */
async function isRestorable(site: ArchiveSite, span: TimeSpan): Promise<boolean> {
  const store = site.open(new MemoryObjectStore(site.disk.objects));
  const { restorable } = await archiveStatus(store);
  if (!restorable.some(({ fromMs, untilMs }) => fromMs <= span.fromMs && untilMs >= span.untilMs)) {
    return false;
  }
  await site.restore({ to: span.fromMs }, store);
  await site.restore({ to: span.untilMs }, store);
  return true;
}

async function expectAlarm(site: ArchiveSite, isHarmless = async () => false): Promise<void> {
  for (
    const endMs = site.nowMs + NOTICE_MS;
    !(await site.problems()).includes('ArchiveCorrupt') && !(await isHarmless());
    await site.calm.sleep(100)
  ) {
    expect(site.nowMs, 'the time of the alarm').toBeLessThan(endMs);
  }
}

/** Runs a script on an archive that has some restore points. */
const withArchive = (script: (site: ArchiveSite) => Promise<void>, keepMs = KEEP_MS): Promise<void> =>
  ArchiveSite.run(async (site) => {
    site.start({ keepMs, baseEveryMs: 3_000, supervised: true });
    await site.expectCaughtUp();
    await site.writeFor(2_000);
    await script(site);
  });

/** A fault returns the object that it has corrupted silently, which only `verify` can notice. */
const FAULTS: Record<string, (site: ArchiveSite, rng: Rng) => Promise<string | void>> = {
  'lose an object': async (site, rng) => {
    const name = rng.pick(namesIn(site, 'data/').slice(-8));
    site.disk.objects.delete(name);
    const { lost } = (await archiveStatus(site.open())).problems.find(({ object }) => object === name) ?? {};
    if (lost?.untilMs === Infinity) {
      // Nothing is lost if the archiver had already read the segment to combine it with others.
      const span = { fromMs: lost.fromMs, untilMs: site.nowMs };
      await expectAlarm(site, () => isRestorable(site, span));
    }
  },
  'corrupt an object': async (site, rng) => {
    const name = rng.pick(namesIn(site, 'data/').slice(-8));
    corrupt(site, name, 30);
    return name;
  },
  'corrupt the newest manifest': async (site, rng) => {
    corrupt(site, namesIn(site, 'manifests/').sort().at(-1)!, rng.pick([0, 30]));
    expect((await archiveStatus(site.open())).problems[0]?.object).toMatch(/^manifests/);
  },
  'roll the storage back': async (site) => {
    const snapshot = new MemoryObjectStore(site.disk.objects);
    await site.writeFor(1_500);
    site.disk = snapshot;
    await expectAlarm(site);
  },
  unmount: async (site, rng) => {
    const { disk } = site;
    site.disk = new MemoryObjectStore();
    await site.writeFor(rng.below(4_000));
    await expectAlarm(site);
    site.disk = disk;
  },
  'start before the mount': async (site) => {
    const { disk } = site;
    await site.stop();
    site.disk = new MemoryObjectStore();
    site.start();
    await site.writeFor(1_500);
    site.disk = disk;
  },
  'remove the manifests': async (site) => {
    await site.stop();
    namesIn(site, 'manifests/').forEach((name) => site.disk.objects.delete(name));
    site.start({ keepMs: KEEP_MS, baseEveryMs: 3_000 });
    await site.writeFor(1_000);
  },
  refuse: async (site, rng) => {
    site.refused = rng.pick(['create', 'remove'] as const);
    await site.writeFor(rng.below(5_000));
    site.refused = undefined;
  },
  'restart with other flags': async (site, rng) => {
    await site.stop();
    await site.writeFor(rng.pick([0, 5_000]));
    site.start(rng.pick([{}, { keepMs: 4_000 }, { intervalMs: 100 }, { baseEveryMs: 1_000 }]));
  },
  'rotate the key': async (site) => {
    site.keys.push(site.keys.at(-1)! + 1);
    await site.writeFor(2_000);
    site.keys = site.keys.slice(-1);
  },
};

test.each(Array.from({ length: bySoak(2, 30) }, (_, i) => i + 1))(
  'every time that the status lists restores exactly, or a check fails in time (seed %i)',
  (seed) =>
    withArchive(async (site) => {
      const rng = createRng(seed);
      const silent = new Set<string | void>();
      const checkListedTimes = async (): Promise<void> => {
        const store = site.open(new MemoryObjectStore(site.disk.objects));
        const { problems } = await verifyArchive(store);
        const excused = problems.flatMap(({ object, lost }) => (silent.has(object) ? (lost ?? []) : []));
        for (const { fromMs, untilMs } of (await archiveStatus(store)).restorable) {
          for (const to of [fromMs, fromMs + rng.below(untilMs - fromMs + 1), untilMs]) {
            if (!excused.some((lost) => to >= lost.fromMs && to < lost.untilMs)) {
              await site.restore({ to }, store);
            }
          }
        }
      };
      for (const faults = Object.values(FAULTS); faults.length > 0;) {
        await site.write();
        await site.calm.sleep(rng.below(200));
        silent.add(await faults.splice(rng.below(faults.length), 1)[0]!(site, rng));
        await checkListedTimes();
        const sinceMs = site.nowMs;
        while (((await archiveStatus(site.open())).restorable.at(-1)?.untilMs ?? 0) < sinceMs + 300) {
          expect(site.nowMs, 'the time of the recovery').toBeLessThan(sinceMs + 10_000);
          await site.writeFor(400);
        }
      }
      await site.writeFor(4_000);
      await site.expectCaughtUp();
      await checkListedTimes();
    }),
);

test('a base during which the key changes is replaced, so that the status lists no time that needs the old key', () =>
  withArchive(async (site) => {
    let mixed: string | undefined;
    site.disk.after = async ({ type, name }) => {
      if (type === 'create' && name.endsWith('.base') && mixed === undefined) {
        mixed = name;
        site.keys.push(2);
        await site.calm.sleep(1_000);
      }
    };
    await site.writeFor(5_000);
    expect(mixed).toBeDefined();
    await site.expectCaughtUp();
    site.keys = [2];
    const { restorable } = await archiveStatus(site.open());
    expect(restorable).toHaveLength(1);
    expect(await isRestorable(site, restorable[0]!)).toBe(true);
  }));

/** Combining would encrypt the segments again, and so hide which key they had. */
const UNCOMBINED = {
  ...ARCHIVE_DEFAULTS,
  intervalMs: 200,
  idleMs: 1_000,
  pollMs: 500,
  log: { ...ARCHIVE_DEFAULTS.log, segmentsCombined: 1_000 },
};

/** After each of the next base files, the key file gets the next content, and the archiver reads it. Returns the names of those files. */
function changeKeysDuringBase(site: ArchiveSite, keyFiles: readonly number[][]): string[] {
  const names: string[] = [];
  site.disk.after = async ({ type, name }) => {
    if (type === 'create' && name.endsWith('.base') && names.length < keyFiles.length) {
      site.keys = keyFiles[names.push(name) - 1]!;
      await site.calm.sleep(1_000);
    }
  };
  return names;
}

test('a base during which the key changes and returns is discarded with a warning, and its files are deleted', () =>
  ArchiveSite.run(async (site) => {
    await site.writeFor(2_000);
    const discarded = changeKeysDuringBase(site, [
      [1, 2],
      [2, 1],
    ]);
    const events: string[] = [];
    site.start({ concurrency: 1, onEvent: ({ type }) => void events.push(type) });
    await site.writeFor(6_000);
    const reported = events.filter((type) => type.startsWith('base') || type === 'warning');
    expect(reported).toEqual(['base-started', 'warning', 'base-started', 'base-finished']);
    expect(discarded.map((name) => site.disk.objects.has(name))).toEqual([false, false]);
    site.keys = [1];
    await site.expectCaughtUp();
  }));

test('a rotation that is undone during its base still ends with a new base, which does not need the withdrawn key', () =>
  ArchiveSite.run(async (site) => {
    site.start({}, UNCOMBINED);
    await site.writeFor(2_000);
    const discarded = changeKeysDuringBase(site, [[2, 1]]);
    site.keys = [1, 2];
    await site.writeFor(6_000);
    expect(discarded).toHaveLength(1);
    await site.expectCaughtUp();
    site.keys = [1];
    await site.expectCaughtUp();
  }));

test('every second base is kept if the key changes during each base, and the last base needs only the last key', () =>
  ArchiveSite.run(async (site) => {
    await site.writeFor(2_000);
    const events: string[] = [];
    let rotations = 0;
    site.disk.after = async ({ type, name }) => {
      if (type === 'create' && name.endsWith('.base') && rotations < Math.min(4, events.length / 2)) {
        site.keys.push(++rotations + 1);
        await site.calm.sleep(1_000);
      }
    };
    const onEvent = ({ type }: { type: string }) => {
      if (type.startsWith('base') || type === 'warning') {
        events.push(type);
      }
    };
    site.start({ concurrency: 1, onEvent });
    await site.writeFor(9_000);
    const outcomes = events.filter((type) => type !== 'base-started');
    expect(outcomes.slice(0, 5)).toEqual(['warning', 'base-finished', 'warning', 'base-finished', 'base-finished']);
    await site.expectCaughtUp();
    site.keys = [5];
    await site.expectCaughtUp();
  }));

test.each([
  { keys: [1], bases: 0 },
  { keys: [1, 2], bases: 1 },
])('a restart with the keys $keys takes $bases bases', ({ keys, bases }) =>
  ArchiveSite.run(async (site) => {
    site.start({}, UNCOMBINED);
    await site.writeFor(2_000);
    await site.stop();
    site.keys = keys;
    const events: string[] = [];
    site.start({ onEvent: ({ type }) => void events.push(type) }, UNCOMBINED);
    await site.writeFor(3_000);
    expect(events.filter((type) => type === 'base-started')).toHaveLength(bases);
  }),
);

test.each(['first', 'later'])('the replacement of a %s base waits for a slow segment that has the old key', (which) =>
  ArchiveSite.run(async (site) => {
    await site.writeFor(2_000);
    site.start({ concurrency: 1 }, UNCOMBINED);
    if (which === 'later') {
      await site.writeFor(2_000);
      site.keys.push(2);
    }
    let isInBase = false;
    site.disk.after = async ({ type, name }) => {
      if (type === 'create' && name.endsWith('.base') && !isInBase) {
        isInBase = true;
        await site.calm.sleep(2_000);
      } else if (type === 'create' && name.endsWith('.segment') && isInBase && !site.keys.includes(3)) {
        site.keys.push(3);
        await site.calm.sleep(4_000);
      }
    };
    await site.writeFor(8_000);
    expect(site.keys).toContain(3);
    await site.expectCaughtUp();
    site.keys = [3];
    await site.expectCaughtUp();
  }),
);

test('an unmount and a start before the mount lose nothing', () =>
  withArchive(async (site) => {
    for (const fault of ['unmount', 'start before the mount']) {
      await FAULTS[fault]!(site, createRng(1));
      await site.expectCaughtUp();
    }
    expect(await verifyArchive(site.open())).toMatchObject({ holes: [], problems: [] });
    expect(await site.calm.admin.streams.list()).toHaveLength(1);
    expect(await site.problems()).toEqual([]);
  }));

test('a resumed archive is not abandoned for one that was left in its mount point', () =>
  withArchive(async (site) => {
    const [share, mountPoint] = [site.disk, new MemoryObjectStore()];
    await site.stop();
    site.disk = mountPoint;
    await expect(runArchive(site.calm.db, site.open(), { prefix: 'k/' })).rejects.toMatchObject({
      code: 'Refused',
      hint: expect.stringContaining('mount it first'),
    });
    expect(mountPoint.objects.size).toBe(0);
    // An earlier version did not ask PD, and began an archive there.
    using list = vi.spyOn(Object.getPrototypeOf(site.calm.admin.streams), 'list');
    list.mockResolvedValueOnce([]);
    site.start();
    await site.expectCaughtUp();
    site.disk = share;
    await site.expectCaughtUp();
    await site.stop();
    await stopArchive(site.calm.db, site.open());
    site.start();
    await site.expectCaughtUp();
    const { holes } = await archiveStatus(site.open());

    site.disk = mountPoint;
    await site.writeFor(2_000);
    await expectAlarm(site);
    site.disk = share;
    await site.expectCaughtUp();
    expect((await archiveStatus(site.open())).holes).toEqual(holes);
  }));

test('neither an omitted flag nor a jump of the clocks shortens the retention', () =>
  withArchive(async (site) => {
    const firstMs = await oldestMs(site);
    await site.stop();
    site.start();
    await site.writeFor(5_000);
    expect(await oldestMs(site)).toBe(firstMs);
    const { cluster } = site.calm;
    [PD_NODE, ...cluster.machines.keys()].forEach((node) => cluster.jumpWall(node, 3_600_000));
    await site.calm.until(
      async () => (await archiveStatus(site.open())).restorable.at(-1)!.untilMs > firstMs + 3_600_000,
    );
    await site.writeFor(2_000);
    expect(await oldestMs(site)).toBe(firstMs);
    await site.stop();
    site.start({ keepMs: 1_000 });
    await site.writeFor(2_000);
    expect(await oldestMs(site)).toBeGreaterThan(firstMs);
  }, 200_000));

test('an orderly end takes a last point, and a stop lasts until a plain run', () =>
  withArchive(async (site) => {
    await site.write();
    await site.stop();
    await site.expectComplete();
    await site.write();
    await stopArchive(site.calm.db, site.open());
    await site.expectComplete();
    site.start({ supervised: true });
    await site.writeFor(2_000);
    expect(await site.calm.admin.streams.list()).toEqual([]);
    await site.stop();
    site.start();
    await site.expectCaughtUp();
  }));

test('an archiver that ends just after a stop warns of no loss', () =>
  withArchive(async (site) => {
    const warnings: string[] = [];
    await site.stop();
    // With the default intervals, an idle archiver notices the stop only when it tries to make its last point.
    site.start(
      { onEvent: (event) => void (event.type === 'warning' && warnings.push(event.message)) },
      ARCHIVE_DEFAULTS,
    );
    await site.calm.sleep(5_000);
    await stopArchive(site.calm.db, site.open());
    await site.stop();
    expect(warnings).toEqual([]);
    await site.expectComplete();
  }));

test('an archiver whose storage hangs ends after ten seconds with a warning', () =>
  withArchive(async (site) => {
    const warnings: string[] = [];
    await site.stop();
    site.start({ onEvent: (event) => void (event.type === 'warning' && warnings.push(event.message)) });
    await site.expectCaughtUp();
    site.disk.create = () => new Promise(() => {});
    await site.write();
    await Promise.race([site.stop(), site.calm.sleep(10_500)]);
    expect(warnings).toEqual([expect.stringContaining('none could be made within 10 s')]);
  }));

test('a fresh start after the manifests were removed leaves no alarm and no stream of the old archive', () =>
  withArchive(async (site) => {
    await Promise.all(namesIn(site, 'manifests/').map((name) => site.disk.remove(name)));
    await site.writeFor(1_000);
    await expectAlarm(site);
    await site.stop();
    site.start();
    await site.expectCaughtUp();
    expect(await site.calm.admin.streams.list()).toHaveLength(1);
    expect(await site.problems()).toEqual([]);
  }));

test('a time in a gap is refused, and latest counts the changes that it lacks', () =>
  withArchive(async (site) => {
    await site.stop();
    await site.writeFor(5_000);
    const to = site.nowMs - 100;
    site.start();
    await site.expectCaughtUp();
    const [gap] = (await archiveStatus(site.open())).gaps;
    await expect(site.restore({ to })).rejects.toMatchObject({
      code: 'NotRestorable',
      hint: expect.stringContaining(`${isoTime(gap!.fromMs)} or to ${isoTime(gap!.untilMs)}`),
    });
    expect((await site.restore({ to, allowOlder: true })).point.untilMs).toBe(gap!.fromMs);

    const { blocks } = site.calm.cluster.network;
    await site.write();
    await site.expectCaughtUp();
    blocks.add((from, target) => from === 'pd' || target === 'pd');
    for (let i = 0; i < 5; i++) {
      await site.write();
    }
    await site.calm.sleep(1_000);
    const copy = site.open(new MemoryObjectStore(site.disk.objects));
    blocks.clear();
    await site.expectCaughtUp();
    expect((await site.restore({ to: 'latest' }, copy)).warnings).toEqual([
      expect.stringContaining('lacks 5 archived changes'),
    ]);
  }));

test.each([3_000, 15_000])('a copy that takes %i ms names its last good point', (copyMs) =>
  withArchive(async (site) => {
    const names = namesIn(site, 'data/');
    await site.writeFor(copyMs);
    const objects = [...site.disk.objects].filter(([name]) => names.includes(name) || name.startsWith('manifests/'));
    const copy = site.open(new MemoryObjectStore(objects));
    const { point } = await site.restore({ to: 'latest', allowOlder: true }, copy);
    await expect(site.restore({ to: 'latest' }, copy)).rejects.toMatchObject({
      hint: expect.stringContaining(isoTime(point.untilMs)),
    });
    await site.restore({ to: point.untilMs }, copy);
  }),
);

test('a restore takes an older manifest or older users only on request', () =>
  withArchive(async (site) => {
    await site.expectCaughtUp();
    const [known, to] = [namesIn(site, 'data/'), (await site.restore({ to: 'latest' })).point.untilMs];
    const rule = { kind: 'PlacementRule', metadata: { name: 'g/r' }, spec: { role: 'learner', count: 1 } };
    await site.calm.db.admin().documents.apply([rule]);
    await site.writeFor(1_500);
    await site.stop();
    const isNewMetadata = (name: string): boolean => name.endsWith('.metadata') && !known.includes(name);
    const copy = site.open(new MemoryObjectStore([...site.disk.objects].filter(([name]) => !isNewMetadata(name))));
    await expect(site.restore({ to }, copy)).rejects.toThrow('a revoked certificate could work again');
    await site.restore({ to, allowOlder: true }, copy);

    corrupt(site, namesIn(site, 'manifests/').sort().at(-1)!, 30);
    await expect(site.restore({ to: 'latest' })).rejects.toThrow('the newest restore points may be absent');
    await site.restore({ to: 'latest', allowOlder: true });
  }));

test('a copy that lists all names first and takes 25 s restores a point from just before it', () =>
  ArchiveSite.run(async (site) => {
    site.start({}, ARCHIVE_DEFAULTS);
    await site.writeFor(14_000);
    const [names, startMs] = [namesIn(site, ''), site.nowMs];
    await site.stop();
    site.start({ intervalMs: 200 }, ARCHIVE_DEFAULTS);
    await site.writeFor(25_000);
    const copy = site.open(new MemoryObjectStore([...site.disk.objects].filter(([name]) => names.includes(name))));
    expect((await site.restore({ to: 'latest' }, copy)).point.untilMs).toBeGreaterThan(startMs - 11_000);
  }));

test('refused deletions stop no base, and full storage is emptied', () =>
  withArchive(async (site) => {
    site.refused = 'remove';
    await site.writeFor(8_000);
    expect((await archiveStatus(site.open())).bases.at(-1)!.finishedMs).toBeGreaterThan(site.nowMs - 4_000);
    const { length } = namesIn(site, 'data/');
    site.refused = 'create';
    await site.writeFor(3_000);
    expect(namesIn(site, 'data/').length).toBeLessThan(length / 2);
    expect((await verifyArchive(site.open())).problems).toEqual([]);
    site.refused = undefined;
    await site.expectCaughtUp();
  }, 1_000));
