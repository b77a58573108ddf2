/** braid.process.v1.Process: the settings a process runs with, for whoever compares those of a cluster. */
import { verifyingBinding } from '../engine/level-binding.ts';
import { FAILPOINTS_VARIABLE } from '../env/failpoints.ts';
import { environmentVariables } from '../env/real/real-process.ts';
import type { Env } from '../env/env.ts';
import type { GetSettingsResponse } from '../gen/braid/process/v1/process.ts';
import type { ServiceBuilder } from '../rpc/service-builder.ts';
import { processMethods } from '../rpc/services/process.ts';
import { formatSetting } from './config-sample.ts';
import type { LoadedConfig } from './config.ts';
import type { Metrics } from './metrics.ts';
import { type Role, settingName, SETTINGS } from './settings.ts';
import { withoutPemText } from '../base/credentials.ts';

/** What a process says about itself; it does not change while it runs. */
export interface ProcessFacts {
  /** Of the program. */
  readonly version: string;
  readonly role: Role;
  readonly settings: GetSettingsResponse['settings'];
}

/** @param origins where values come from; without it all count as defaults */
export function processFacts(
  role: Role,
  options: {
    readonly version: string;
    /** Sections as `config.ts` reads them. */
    readonly config: object;
    readonly origins?: LoadedConfig<unknown>['origins'] | undefined;
  },
): ProcessFacts {
  const sections = options.config as Readonly<Record<string, Readonly<Record<string, unknown>> | undefined>>;
  return {
    version: options.version,
    role,
    settings: SETTINGS[role].map((setting) => {
      const name = settingName(setting);
      const value = withoutPemText(sections[setting.section]?.[setting.property]);
      return {
        name,
        value: JSON.stringify(value),
        text: formatSetting(setting, value),
        origin: options.origins?.get(name) ?? 'default',
      };
    }),
  };
}

/** @param admit refuses a call by throwing an RpcError */
export function addProcessService(
  builder: ServiceBuilder,
  facts: ProcessFacts,
  { net, clock }: Pick<Env, 'net' | 'clock'>,
  metrics: Metrics,
  admit?: () => void,
): void {
  builder.unary(processMethods.getSettings, () => {
    admit?.();
    const { own = 0, authority = 0 } = net.certificateExpiry?.() ?? {};
    const identity = net.identity?.();
    return {
      ...facts,
      settings: [...facts.settings],
      certificateExpirySeconds: own,
      caExpirySeconds: authority,
      certificate: identity,
      isRoleMissing: identity?.isRoleMissing ?? false,
      hasFailpoints: Boolean(environmentVariables()[FAILPOINTS_VARIABLE]),
      isScraped: metrics.isScraped(clock.monoMs()),
      bindingProblem: verifyingBinding().problem,
    };
  });
}
