/** The process that carries out the plan in the directory that it is given. It judges no history; it writes things down. */
import { rmSync } from 'node:fs';
import { connectAdmin } from '../../src/client/real.ts';
import { SILENT_LOGGER } from '../../src/env/log.ts';
import type { Net } from '../../src/env/net.ts';
import { realClock } from '../../src/env/real/real-clock.ts';
import { realRng } from '../../src/env/real/real-rng.ts';
import { createGrpcNet } from '../../src/rpc/grpc/grpc-net.ts';
import { Cluster } from '../cluster/cluster.ts';
import { Layout } from '../cluster/layout.ts';
import { logFindings } from '../cluster/logs.ts';
import { sdkOf } from '../cluster/programs.ts';
import { killServices } from '../cluster/service.ts';
import { aimsAtMerges } from '../merge/coverage.ts';
import { gated } from '../network/gate.ts';
import { playPhases } from './phases.ts';
import { dataOf, readPlan, Recorder } from './record.ts';
import type { Stage } from './stage.ts';
import { findingOf } from './verdict.ts';
import { demand, PATIENCE_MS } from './waiting.ts';

const ADMIN_TIMEOUT_MS = 5000;
const LOG_CHECK_MS = 2000;

const directory = process.argv[2] as string;
const plan = readPlan(directory);
const record = new Recorder(directory, plan);
let isEnding = false;

function end(): void {
  isEnding = true;
  void killServices()
    .then(() => {
      logFindings(directory).forEach((finding) => record.note({ type: 'finding', ...finding }));
      if (!process.connected) {
        rmSync(dataOf(directory), { recursive: true, force: true });
      }
    })
    .finally(() => process.exit());
}

function fail(error: unknown): void {
  if (!isEnding) {
    record.note({ type: 'finding', ...findingOf(error) });
    end();
  }
}

async function setStage(): Promise<Stage> {
  const cluster = await Cluster.prepare(plan, directory, fail);
  await cluster.start();
  const pd = cluster.endpoints;
  const admin = await demand('PD', () => connectAdmin({ pd, timeoutMs: ADMIN_TIMEOUT_MS }));
  const { connectWith } = await sdkOf(cluster.program, plan.defect);
  const connect: Stage['connect'] = (timeoutMs, maySend, clock = realClock()) => {
    const grpc = createGrpcNet();
    const net: Net = {
      dial: (address) => {
        const channel = grpc.dial(cluster.forClients(address));
        return maySend === undefined ? channel : gated(channel, maySend);
      },
      listen: (...args) => grpc.listen(...args),
    };
    return connectWith(
      { net, clock, rng: realRng(), log: SILENT_LOGGER },
      { pd, timeoutMs, connectTimeoutMs: PATIENCE_MS },
    );
  };
  const say = (line: string): void =>
    void process.send?.(`${(record.nowMs() / 1000).toFixed(0).padStart(4)} s  ${line}`, () => undefined);
  const layout = new Layout(admin, await connect(PATIENCE_MS), record);
  return {
    plan,
    record,
    cluster,
    layout,
    admin,
    consumers: [],
    victims: { areWanted: false, killed: 0 },
    connect,
    fail,
    say,
  };
}

process.on('uncaughtException', fail).on('disconnect', end);
if (aimsAtMerges(plan)) {
  // Regions with a fenced replica do not merge, so the run would only wait for its deadlines.
  setInterval(() => !isEnding && logFindings(directory).length > 0 && end(), LOG_CHECK_MS).unref();
}
if (process.connected) {
  await setStage().then(playPhases).then(end, fail);
}
