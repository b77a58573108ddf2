/** What a process logs of connections that go wrong. Whoever dials wrongly dials again and again, so one line stands for many. */
import type { Logger } from '../../env/log.ts';

const REFUSAL_LOG_INTERVAL_MS = 1_000;
const TLS_REFUSAL = 'a TLS connection was rejected';
const DETOUR_LOG_INTERVAL_MS = 60_000;

/** @returns for a subject the fields of its line, or undefined if it is too early for one */
function seldom(monoMs: () => number, intervalMs: number): (subject: string) => { unlogged?: number } | undefined {
  const lines = new Map<string, { atMs: number; unlogged: number }>();
  return (subject) => {
    const nowMs = monoMs();
    const last = lines.get(subject);
    if (last !== undefined && nowMs - last.atMs < intervalMs) {
      last.unlogged++;
      return undefined;
    }
    lines.set(subject, { atMs: nowMs, unlogged: 0 });
    return last === undefined || last.unlogged === 0 ? {} : { unlogged: last.unlogged };
  };
}

export function refusalLogger(
  log: Pick<Logger, 'warn'>,
  monoMs: () => number,
  message: string = TLS_REFUSAL,
): (peer: string, why: string) => void {
  const lineOf = seldom(monoMs, REFUSAL_LOG_INTERVAL_MS);
  return (peer, why) => {
    // One subject: there is no end to the addresses of strangers.
    const fields = lineOf('');
    if (fields !== undefined) {
      log.warn({ peer, why, ...fields }, message);
    }
  };
}

export function detourLogger(log: Pick<Logger, 'info'>, monoMs: () => number): (address: string) => void {
  const lineOf = seldom(monoMs, DETOUR_LOG_INTERVAL_MS);
  return (address) => {
    const fields = lineOf(address);
    if (fields !== undefined) {
      log.info({ address, ...fields }, 'the peer did not accept a direct stream, so gRPC is used; it may be a proxy');
    }
  };
}
