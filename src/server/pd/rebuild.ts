/** Writes a PD directory that was rebuilt from the stores; see `pd/replication/rebuild.ts`. */
import type { Env } from '../../env/env.ts';
import { type RebuildPlan, writeRebuilt } from '../../pd/replication/rebuild.ts';

export { type Inventory, planRebuild, type RebuildPlan } from '../../pd/replication/rebuild.ts';

/** @throws RecoveryRefusedError, EngineOpenError */
export async function rebuildPd(
  env: Pick<Env, 'engines' | 'clock'>,
  dataDir: string,
  plan: RebuildPlan,
): Promise<void> {
  const engine = await env.engines.open({ path: dataDir, createIfMissing: true });
  try {
    await writeRebuilt(engine, plan, env.clock.wallMs());
  } finally {
    await engine.close();
  }
}
