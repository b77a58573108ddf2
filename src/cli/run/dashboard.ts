/** Gives the dashboard of a placement member what it needs: a connection, certificates, its token, and the command line. */
import { readFileSync } from 'node:fs';
import { Readable } from 'node:stream';
import type { SecureContextOptions, TLSSocket } from 'node:tls';
import type { Command } from 'commander';
import { fromUtf8 } from '../../base/bytes.ts';
import { decodeTextFile } from '../../base/text-file.ts';
import { AdminClient } from '../../client/admin/admin.ts';
import { LoadProbe } from '../../client/admin/load-probe.ts';
import { connectCore } from '../../client/connect.ts';
import { briefOf } from '../../client/core/errors.ts';
import { rootView } from '../../client/kv/kv.ts';
import type { Output, OutputTable } from '../../dashboard/model.ts';
import { operatorRow, regionRow } from '../../dashboard/observe/rows.ts';
import type { RunCommand } from '../../dashboard/serve/command-calls.ts';
import { startDashboard } from '../../dashboard/serve/server.ts';
import type { Env } from '../../env/env.ts';
import { SILENT_LOGGER } from '../../env/log.ts';
import { CERTIFICATE_NOTICE_MS } from '../../meta/certificate-expiry.ts';
import { roleOf, admitTo } from '../../rpc/grpc/certificate-role.ts';
import type { TlsCredentials } from '../../rpc/grpc/tls-credentials.ts';
import { ConfigError, type PdProcessConfig } from '../../server/settings.ts';
import { registerCtlCommands } from '../ctl/commands.ts';
import { mergeObject } from '../ctl/merge-shapes.ts';
import { registerGroupCommands } from '../group/commands.ts';
import type { CliIo, Sink } from '../io.ts';
import { packageFile } from '../package-version.ts';
import { runCli } from '../program.ts';
import type { Connector } from '../session.ts';
import { registerStreamCommands } from '../stream/commands.ts';
import { watchCertificates } from './certificate-watch.ts';
import { credentialsOf } from './credentials.ts';
import type { Gate } from '../../env/net.ts';
import type { AccessRules } from '../../dashboard/serve/access.ts';
import { secretPathText } from '../../base/credentials.ts';

const TOKEN_PATTERN = /^[!-~]{16,512}$/;
/** Commands that wait for something to be in force have no deadline of their own. */
const COMMAND_LIMIT = '20s';
/** The dashboard reads with the certificate of PD, so it is closed to users. */
const RIGHTS = { none: 'none', user: 'none', read: 'look', write: 'look', admin: 'act' } as const;

/** @throws ConfigError */
function readToken(file: string): string {
  const hint = 'write a token to the file, for example: openssl rand -hex 16 > FILE';
  let token: string;
  try {
    token = decodeTextFile(readFileSync(file)).trim();
  } catch (cause) {
    const why = (cause as NodeJS.ErrnoException).code ?? briefOf(cause);
    throw new ConfigError(`cannot read a token from dashboard.token-file, ${secretPathText(file)}: ${why}`, hint);
  }
  if (!TOKEN_PATTERN.test(token)) {
    throw new ConfigError('dashboard.token-file must hold a token of 16 to 512 ASCII characters without spaces', hint);
  }
  return token;
}

/** Variables of the member's process, such as `BRAID_OUTPUT`, must not change the command that the page has shown. */
function ignoreVariables(command: Command): void {
  for (const option of command.options) {
    delete option.envVar;
  }
  command.commands.forEach(ignoreVariables);
}

/** To describe a group on Kafka is to dial brokers that a client has named, which a placement member must not do. */
async function withoutBrokers(
  admin: AdminClient,
  words: readonly string[],
): Promise<{ words: readonly string[]; text: string }> {
  const [subject, verb, name] = words;
  const groups = subject === 'group' && verb === 'describe' ? await admin.groups.list() : [];
  return groups.some((group) => group.name === name && group.brokers !== '')
    ? {
        words: ['group', 'list', '--where', `name=${name}`],
        text: 'The tasks and partitions of this group are stored in Kafka. Run the command above in a terminal to see them.\n',
      }
    : { words, text: '' };
}

/** The path, the query and the user of a webhook's URL can be secrets. */
export const withoutUrlSecrets = <T>(output: T): T =>
  JSON.parse(JSON.stringify(output), (_, value: unknown) =>
    typeof value === 'string' ? value.replaceAll(/(https?:\/\/)(?:[^\s/?#]*@)?([^\s/?#]*)\S*/gi, '$1$2') : value,
  ) as T;

function commandRunner(admin: AdminClient, pd: string): RunCommand {
  const connector: Connector = {
    admin: () => Promise.resolve(admin),
    data: () => Promise.reject(new Error('the commands of the dashboard do not read or write entries')),
  };
  return async (wanted, actor) => {
    const { words, text: remark } = await withoutBrokers(admin, wanted);
    const tables: OutputTable[] = [];
    let text = remark;
    let subject: Partial<Output> = {};
    const sink: Sink = {
      isTerminal: false,
      columns: 0,
      write: (data) => {
        text += typeof data === 'string' ? data : fromUtf8(data);
        return Promise.resolve();
      },
    };
    const io: CliIo = {
      env: { USER: actor },
      stdout: sink,
      stderr: sink,
      onTable: (table) => tables.push(table),
      onOperator: (info) =>
        (subject = { operator: { ...operatorRow(info), merge: info.merge && mergeObject(info.merge, 'auto') } }),
      onStore: (store) => (subject = { store }),
      onRegion: (region, neighbors) => (subject = { region: regionRow(region), neighbors: neighbors.map(regionRow) }),
      stdin: Readable.from([]),
      isStdinTerminal: false,
      argumentBytes: () => undefined,
      signal: new AbortController().signal,
    };
    const args = [...words, '--pd', pd, ...(words.includes('--timeout') ? [] : ['--timeout', COMMAND_LIMIT])];
    const exitCode = await runCli(args, io, connector, [
      registerCtlCommands,
      registerStreamCommands,
      registerGroupCommands,
      ignoreVariables,
    ]);
    return words[0] === 'group'
      ? withoutUrlSecrets({ exitCode, tables, text })
      : { exitCode, tables, text, ...subject };
  };
}

const secureOptions = ({ ca, own }: TlsCredentials): SecureContextOptions => ({ ca, ...own });

/**
 * @param pd the address of the member itself
 * @param gate decides which certificates are accepted; without it, none is
 * @throws ConfigError, AppError `Listen`
 */
export async function serveDashboard(
  env: Env,
  { dashboard: { addr, tokenFile }, pd: { allowedHosts }, tls }: PdProcessConfig,
  pd: string,
  gate?: Gate,
): Promise<Disposable & { readonly url: string }> {
  const token = tokenFile === '' ? undefined : readToken(tokenFile);
  const credentials = credentialsOf(tls);
  // A region may be paused for hours, so the key browser reports that instead of waiting.
  const core = await connectCore(
    { ...env, log: SILENT_LOGGER },
    { pd: [pd], name: 'dashboard', lazy: true, onPaused: 'fail' },
  );
  const admin = new AdminClient(core, { owns: false });
  const verdicts = new WeakMap<TLSSocket, ReturnType<Gate['admit']>>();
  const rightsOf: AccessRules['rightsOf'] = (socket) => {
    const verdict =
      verdicts.get(socket) ??
      (gate === undefined || roleOf(socket) === 'none' ? 'unknown-user' : admitTo(gate, socket));
    if (verdict !== 'starting') {
      verdicts.set(socket, verdict);
    }
    return typeof verdict === 'string' ? 'none' : RIGHTS[verdict.role];
  };
  const run = commandRunner(admin, pd);
  const dashboard = await startDashboard({
    address: addr,
    directory: packageFile('dist/dashboard/page/'),
    tls: credentials && secureOptions(credentials),
    access: { token, allowedHosts: [pd, addr, ...allowedHosts], rightsOf },
    admin,
    data: rootView(core),
    clock: env.clock,
    newProbe: () => new LoadProbe(env.net),
    pd,
    run,
    ask: {
      health: () => admin.check({ check: 'health', staleAfterMs: 0, certificateNoticeMs: CERTIFICATE_NOTICE_MS }),
      operator: async (id) => (await run(['ctl', 'operator', 'show', String(id)], 'dashboard')).operator,
    },
  });
  const renewTls = (renewed: TlsCredentials): void => dashboard.renewTls(secureOptions(renewed));
  // The member's own watch of the same files writes the log.
  const stopWatching = credentials && watchCertificates({ tls, net: { renewTls }, log: SILENT_LOGGER });
  return {
    url: dashboard.url,
    [Symbol.dispose]: () => {
      stopWatching?.();
      dashboard.close();
      core.destroy();
    },
  };
}
