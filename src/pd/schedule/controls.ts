/** The administrator's controls over scheduling: switches, the number of replicas, and pinned regions. */
import type { RegionId } from '../../base/ids.ts';
import type { RegionEpoch } from '../../meta/region.ts';
import type { Author } from '../cluster/events.ts';
import type { LeaderContext } from '../leader-context.ts';
import { SWITCH_OFF_MAX_MS, type SwitchName } from './switches.ts';
import { ok, type Refusal, refuse, refused, type Result, versionConflict } from './verdict.ts';

export interface SwitchOptions {
  /** How long it is to be off; 0 = until it is switched on. Nothing to one that is switched on. */
  readonly offMs?: number;
  readonly reason?: string;
  readonly certificate?: string | undefined;
  /** Refused unless it was set so often before. */
  readonly expectVersion?: number | undefined;
}

export class ScheduleControls {
  readonly #ctx: LeaderContext;

  constructor(ctx: LeaderContext) {
    this.#ctx = ctx;
  }

  async setSwitch(
    name: SwitchName,
    enabled: boolean,
    actor: string,
    options: SwitchOptions = {},
  ): Promise<Refusal | undefined> {
    const { offMs = 0, reason = '', certificate, expectVersion } = options;
    if (!Number.isSafeInteger(offMs) || offMs < 0 || offMs > SWITCH_OFF_MAX_MS || (enabled && offMs > 0)) {
      return refuse(
        'InvalidArgument',
        `${name} cannot be ${enabled ? 'on' : 'off'} for ${offMs} ms`,
        `a switch can be turned off for at most ${SWITCH_OFF_MAX_MS / 86_400_000} days`,
      );
    }
    const untilWallMs = Math.floor(this.#ctx.env.clock.wallMs()) + offMs;
    const until = offMs === 0 ? '' : ` for ${Math.ceil(offMs / 1_000)} s`;
    const result = await this.#ctx.auditor.change(
      {
        type: 'set-switch',
        name,
        enabled,
        ...(offMs === 0 ? {} : { untilWallMs }),
        ...(expectVersion === undefined ? {} : { expectVersion }),
      },
      [
        {
          type: 'switch',
          message: `${name} was switched ${enabled ? 'on' : 'off'}${until}`,
          actor,
          reason,
          certificate,
        },
      ],
    );
    if (result.type === 'refused') {
      return versionConflict(`the switch ${name}`, this.switchVersion(name), expectVersion ?? 0, { name });
    }
    this.#ctx.placement.switches.set(name, enabled, offMs === 0 ? undefined : untilWallMs);
    return undefined;
  }

  /** How often a switch was set. */
  switchVersion(name: SwitchName): number {
    return this.#ctx.log.state.switchVersions.get(name) ?? 0;
  }

  /** What the cluster remembers of its founding. A Config document wins over it, so it is refused beside one. */
  async setMaxReplicas(maxReplicas: number, author?: Author): Promise<Refusal | undefined> {
    if (this.#ctx.log.state.settings.values.has('max-replicas')) {
      return refuse(
        'Conflict',
        'max-replicas is set by the Config document placement',
        'change it there: braid ctl export config, then braid ctl apply',
      );
    }
    const result = await this.#ctx.auditor.change({ type: 'set-max-replicas', maxReplicas }, [
      { type: 'replica-count', message: `the number of replicas per region was set to ${maxReplicas}`, ...author },
    ]);
    if (result.type === 'refused') {
      return refuse('InvalidArgument', `${maxReplicas} is not a valid number of replicas`, 'give a positive integer');
    }
    this.#ctx.placement.cluster.setMaxReplicas(maxReplicas);
    return undefined;
  }

  /** Whether the pin was not as wanted before. Of a region that is not known, only a pin that was set can be taken back. */
  async pinRegion(id: RegionId, pinned: boolean, author: Author, expectEpoch?: RegionEpoch): Promise<Result<boolean>> {
    const info = this.#ctx.placement.cluster.tree.get(id);
    const changed = info === undefined ? undefined : this.#ctx.placement.epochRefusal(info, expectEpoch);
    if (changed !== undefined) {
      return refused(changed);
    }
    if (this.#ctx.placement.resources.isPinnedByHand(id) === pinned) {
      return ok(false);
    }
    const message = `region ${id} was ${pinned ? 'pinned' : 'unpinned'}`;
    await this.#ctx.auditor.change({ type: 'pin-region', id, pinned }, [
      { type: 'region-pinned', message, regionId: id, ...author },
    ]);
    this.#ctx.placement.resources.setPins(new Set(this.#ctx.log.state.pins));
    return ok(true);
  }
}
