/** `braid ctl maintenance status`: every region and store that is not simply available. */
import type { Command } from 'commander';
import { formatNumberOf } from '../../../base/units.ts';
import type { AdminClient } from '../../../client/admin/admin.ts';
import type { AuditEntry, RegionDetails, StoreInfo } from '../../../client/admin/admin-wire.ts';
import type { MaintenanceMode, ReloadInfo } from '../../../client/admin/maintenance.ts';
import { reloadText } from '../../../client/admin/wait.ts';
import { type App, addCommand } from '../../command.ts';
import { flag } from '../../common-options.ts';
import { refuseTogether } from '../../failure.ts';
import type { ListShape } from '../../output/printer.ts';
import type { Session } from '../../session.ts';
import { type KeyFormat, rangeText } from '../../text-form.ts';
import { rangeObject, timeText } from '../shapes.ts';
import { type ChoiceFlags, choiceFlags, choiceOf, chosenRegions } from './choice.ts';
import { allAudit } from './log-command.ts';
import { drainText, modeOf, stateObject } from './state-text.ts';
import { resolveStore } from '../store-name.ts';

export function statusCommand(maintenance: Command, app: App): void {
  addCommand<ChoiceFlags & { readonly store?: string }>(maintenance, app, {
    usage: 'status [region]',
    summary: 'List the regions and stores under maintenance: since when, until when, by whom and why',
    details: 'With a region id, --key, --partition, a range or --store, lists the selection in any state.',
    arguments: { region: 'region id' },
    examples: ['braid ctl maintenance status', 'braid ctl maintenance status --where state=draining --watch'],
    isList: true,
    isQuestion: true,
    isWatchable: true,
    options: [...choiceFlags(), flag('--store <store>', 'show this store (id or name)')],
    task: () => 'show the states of regions',
    run: async (session, [region], options) => {
      const choice = choiceOf(session, region, options);
      refuseTogether({ '--store': options.store, 'a choice of regions': choice });
      const admin = await session.admin();
      const { keyFormat } = session.options;
      const rows =
        options.store !== undefined
          ? await storeRows(session, admin, [
              await admin.store(await resolveStore(session, options.store), session.limits()),
            ])
          : choice === undefined
            ? await unusualRows(session, admin)
            : (await chosenRegions(session, choice)).map((one) => regionRow(one, keyFormat));
      await session.printer.list(STATUS_SHAPE, rows);
      if (options.store === undefined && rows.every((row) => row.region === undefined)) {
        await session.printer.note('no region is in maintenance');
      }
    },
  });
}

/** Whatever is not simply available. */
async function unusualRows(session: Session, admin: AdminClient): Promise<readonly StatusRow[]> {
  const stores = (await admin.stores(session.limits())).filter((store) => stateOfStore(store) !== 'available');
  const { regions } = await admin.regions({ ...session.limits(), filter: 'maintenance' });
  const reload = await admin.maintenance.reloadStatus(session.limits());
  return [
    ...(reload?.state === 'running' ? [reloadRow(reload)] : []),
    ...(await storeRows(session, admin, stores)),
    ...regions.map((region) => regionRow(region, session.options.keyFormat)),
  ];
}

/** A region, a store or a reload in the same columns. */
interface StatusRow {
  readonly region?: number;
  readonly store?: number;
  readonly range?: string;
  readonly state: string;
  readonly version?: number;
  readonly sinceUnixMs: number | undefined;
  readonly untilUnixMs: number | undefined;
  readonly by: string;
  readonly reason: string;
  readonly lock?: string;
  /** How far it is: keys of a region, leaders or replicas of a store. */
  readonly progress: string;
  /** Field names are API. */
  readonly fields: Readonly<Record<string, unknown>>;
}

function stateOfStore({ pause, state, storageError }: StoreInfo): MaintenanceMode | 'error' {
  if (pause?.unavailable === true) {
    return 'unavailable';
  }
  if (storageError !== undefined && state !== 'removed') {
    return 'error';
  }
  return pause !== undefined ? 'paused' : state === 'removing' ? 'draining' : 'available';
}

async function storeRows(session: Session, admin: AdminClient, stores: readonly StoreInfo[]): Promise<StatusRow[]> {
  // Who drains a store, and why, stands in the audit log alone.
  const audit = stores.some(({ state }) => state === 'removing') ? (await allAudit(session, admin, 0)).entries : [];
  return stores.map((store) =>
    storeRow(
      store,
      audit.findLast(({ storeId, subtype }) => storeId === store.id && subtype === 'removing'),
    ),
  );
}

function storeRow(store: StoreInfo, drain: AuditEntry | undefined): StatusRow {
  const { id, pause, regionCount, settingsVersion } = store;
  const state = stateOfStore(store);
  const { sinceUnixMs, untilUnixMs, by = '', reason = '', progress = '' } = causeOf(store, drain);
  const said = { state, version: settingsVersion, by, reason };
  return {
    ...said,
    store: id,
    sinceUnixMs,
    untilUnixMs,
    progress,
    fields: {
      storeId: id,
      ...said,
      since: timeText(sinceUnixMs) ?? null,
      until: timeText(untilUnixMs) ?? null,
      leadersLeft: pause?.leadersLeft ?? null,
      replicas: regionCount,
    },
  };
}

function causeOf(store: StoreInfo, drain: AuditEntry | undefined): Partial<StatusRow> {
  const { pause, removal, storageError, isClosed, regionCount } = store;
  if (storageError !== undefined && stateOfStore(store) === 'error') {
    const { reason, forMs, attempts } = storageError;
    return { sinceUnixMs: Date.now() - forMs, reason, progress: `${attempts} attempts to reopen the database` };
  }
  if (pause !== undefined) {
    return { ...pause, progress: isClosed === true ? 'database closed' : `leads ${pause.leadersLeft}` };
  }
  return store.state === 'removing'
    ? {
        sinceUnixMs: removal?.sinceUnixMs,
        by: drain?.actor ?? '',
        reason: drain?.reason ?? '',
        progress: formatNumberOf(regionCount, 'replica'),
      }
    : {};
}

function reloadRow(reload: ReloadInfo): StatusRow {
  const { id, by, reason, sinceUnixMs, storeId, done, total, failed } = reload;
  const said = { state: 'reloading', by, reason };
  return {
    ...said,
    ...(storeId === undefined ? {} : { store: storeId }),
    sinceUnixMs,
    untilUnixMs: undefined,
    progress: reloadText(reload),
    fields: { reloadId: id, storeId: storeId ?? null, ...said, since: timeText(sinceUnixMs), done, total, failed },
  };
}

const regionRow = (region: RegionDetails, format: KeyFormat): StatusRow => {
  const { id, range, maintenance, partition, fault } = region;
  // Nothing is assumed of the storage of an unavailable region.
  const error =
    fault === undefined || modeOf(region) === 'unavailable' ? undefined : { state: 'error', by: '', reason: fault };
  return {
    region: id,
    range: rangeText(range, format),
    state: modeOf(region),
    version: maintenance?.version ?? 0,
    sinceUnixMs: error === undefined ? maintenance?.sinceUnixMs : undefined,
    untilUnixMs: maintenance?.untilUnixMs,
    by: maintenance?.by ?? '',
    reason: maintenance?.reason ?? '',
    lock: maintenance?.lock?.kind ?? '',
    progress: drainText(region),
    ...error,
    fields: {
      regionId: id,
      ...rangeObject(range, format),
      ...(stateObject(region) ?? { state: 'available', version: 0 }),
      ...error,
      partition: partition ?? null,
    },
  };
};

const STATUS_SHAPE: ListShape<StatusRow> = {
  kind: 'MaintenanceStatus',
  columns: [
    { head: 'region', cell: ({ region }) => region ?? '', align: 'right' },
    { head: 'store', cell: ({ store }) => store ?? '', align: 'right' },
    { head: 'range', cell: ({ range }) => range ?? '' },
    { head: 'state', cell: ({ state }) => state },
    { head: 'version', cell: ({ version }) => version ?? '', align: 'right' },
    { head: 'since', cell: ({ sinceUnixMs }) => timeText(sinceUnixMs) ?? '' },
    { head: 'until', cell: ({ untilUnixMs }) => timeText(untilUnixMs) ?? '' },
    { head: 'by', cell: ({ by }) => by },
    { head: 'reason', cell: ({ reason }) => reason },
    { head: 'lock', cell: ({ lock }) => lock ?? '' },
    { head: 'progress', cell: ({ progress }) => progress },
  ],
  toObject: ({ fields }) => fields,
  name: ({ region, store, state }) =>
    state === 'reloading' ? 'reload' : region === undefined ? `store ${store}` : String(region),
};
