/** How the Raft groups of regions are run. A store makes this once, for all of them. */
import type { Rng } from '../../env/rng.ts';
import type { RaftSettings } from '../../raft/config.ts';
import { drivenSettings } from '../../raft/driver.ts';
import type { RaftstoreConfig } from '../config.ts';

export const raftSettingsOf = (config: RaftstoreConfig, rng: Rng): RaftSettings =>
  drivenSettings({
    electionTick: config.electionTicks,
    heartbeatTick: config.heartbeatTicks,
    random: (n) => rng.below(n),
    maxSizePerMsg: config.maxSizePerMsgBytes,
    maxInflightMsgs: config.maxInflightMsgs,
    maxInflightBytes: config.maxInflightBytes,
    maxUncommittedBytes: config.maxUncommittedBytes,
    maxCommittedSizePerReady: config.maxCommittedPerReadyBytes,
  });
