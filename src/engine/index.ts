/** Public face of the engine room: two engines behind one contract (`env/engine.ts`), and the key layout of a store. */
export {
  createLevelEngineFactory,
  type LevelEngineConfig,
} from './level/level-engine.ts';
export { isDamage } from './damage.ts';
export { createEngineFactory, engineOf, loadLmdb, type EngineChoice } from './choose.ts';
export * from './keyspace.ts';
export * from './settings.ts';
