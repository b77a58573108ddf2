/** Public face of `braidkv/testing`: clusters for tests of programs that use the SDK. */
export {
  type StartClusterOptions,
  startCluster,
  TestCluster,
  type TestPdMember,
  type TestStore,
} from './test-cluster.ts';
export type { TestTlsFiles } from './certificates.ts';
export type { MergeHold, MergeHoldOptions, MergeHoldPhase, TestHold, TestMergePath } from './merges.ts';
export type { TestUser } from './users.ts';

// The signatures above name these types, so the declarations of a program may need them.
export type { EngineName } from '../engine/settings.ts';
export type { LogLevel } from '../env/log.ts';
export type { MergePath, MergePathFields } from '../meta/merge-path.ts';
export type { PlacementConfig, TransactionsConfig } from '../pd/defaults.ts';
export type { RaftstoreConfig } from '../region/config.ts';
export type {
  LogSettings,
  OnFailure,
  ServerSettings,
  StorageSettings,
  StoreProcessConfig,
  TlsSettings,
} from '../server/settings.ts';
