/** The types and decoders of stored records that the offline commands need in order to print them. */
export type { AdminCommand, AdminType, Expectation, RaftCommand, WriteOp } from '../codec/command.ts';
export { EXPIRY_MS_MAX, decodeDataValue, isExpired } from '../codec/data-value.ts';
export { RecordError } from '../codec/record.ts';
export { keysOfCommand } from '../codec/txn-command.ts';
export { tablesOf } from '../engine/level/tables/manifest.ts';
export { damageOf } from '../engine/level/tables/verify.ts';
export type { Engine } from '../env/engine.ts';
export { loadGroup, loadGroupRegions } from '../pd/replication/group-disk.ts';
export { EntryType, type Entry } from '../raft/types.ts';
export { IDENT_FORMAT } from '../server/data-dir.ts';
