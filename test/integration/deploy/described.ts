/** The processes that the files of `deploy/` describe, as their engines would start them. */
import { basename } from 'node:path';
import { parse, parseAllDocuments } from 'yaml';
import { readText } from '../../tidy/source-tree.ts';

export interface Described {
  /** The name under which others reach it. */
  readonly host: string;
  readonly args: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  /** The directory for its data. */
  readonly volume: string;
  /** Whether it may also write to `/tmp`. */
  readonly hasTmp: boolean;
  /** The text of the file behind `--config`. */
  readonly config?: string;
  /** Pages that have to answer, as `port/path`. */
  readonly probes: readonly string[];
}

interface ComposeService {
  readonly profiles?: readonly string[];
  readonly command: string;
  readonly environment: Record<string, string>;
  readonly volumes: readonly [string, ...string[]];
  readonly entrypoint?: readonly string[];
  readonly healthcheck: { readonly test: readonly string[] };
}

export function byCompose(): readonly Described[] {
  const { services } = parse(readText('deploy/compose.yaml'), { merge: true }) as {
    services: Record<string, ComposeService>;
  };
  return Object.entries(services)
    .filter(([, { profiles, entrypoint }]) => profiles === undefined && entrypoint === undefined)
    .map(([host, { command, environment, volumes, healthcheck }]) => ({
      host,
      args: command.split(' '),
      env: environment,
      hasTmp: volumes.includes('/tmp'),
      volume: volumes[0].replace(`${host}:`, ''),
      probes: [String(/\d+\/\w+/.exec(healthcheck.test.join(' '))), ...(host === 'pd1' ? ['2390/'] : [])],
    }));
}

interface Container
  extends Record<`${'startup' | 'liveness' | 'readiness'}Probe`, { httpGet: { path: string; port: string } }> {
  readonly args: readonly string[];
  readonly env: readonly ({ name: string } & (
    | { value: string }
    | { valueFrom: { fieldRef: { fieldPath: string } } }
  ))[];
  readonly ports: readonly { name: string; containerPort: number }[];
  readonly volumeMounts: readonly { name: string; mountPath: string }[];
}

interface StatefulSet {
  readonly metadata: { readonly name: string };
  readonly spec: {
    readonly serviceName: string;
    readonly replicas: number;
    readonly template: { readonly metadata: { labels: object }; readonly spec: { containers: readonly [Container] } };
  };
}

export function manifestsOf(role: string): { Service: object; PodDisruptionBudget: object; StatefulSet: StatefulSet } {
  const documents = parseAllDocuments(readText(`deploy/kubernetes/${role}.yaml`));
  return Object.fromEntries(documents.map((one) => [one.get('kind'), one.toJS() as unknown])) as ReturnType<
    typeof manifestsOf
  >;
}

/** Returns the arguments and the environment of a container, with their references to variables and fields resolved. */
export function commandOf(
  container: Pick<Container, 'args' | 'env'>,
  name: string,
  ordinal: number,
): Pick<Described, 'args' | 'env'> {
  const fields: Record<string, string> = {
    'metadata.name': name,
    'metadata.namespace': 'shop',
    'spec.nodeName': `node-${ordinal}.eu-west-1.test`,
  };
  const env: Record<string, string> = {};
  const expand = (text: string): string =>
    text.replaceAll(/\$\((\w+)\)/g, (whole, variable: string) => env[variable] ?? whole);
  for (const one of container.env) {
    env[one.name] = 'value' in one ? expand(one.value) : String(fields[one.valueFrom.fieldRef.fieldPath]);
  }
  return { args: container.args.map(expand), env };
}

function podOf({ metadata, spec }: StatefulSet, ordinal: number): Described {
  const name = `${metadata.name}-${ordinal}`;
  const [container] = spec.template.spec.containers;
  const { args, env } = commandOf(container, name, ordinal);
  return {
    host: `${name}.${spec.serviceName}.shop.svc`,
    args,
    env: Object.fromEntries(Object.entries(env).filter(([variable]) => variable.startsWith('BRAID_'))),
    hasTmp: container.volumeMounts.some(({ mountPath }) => mountPath === '/tmp'),
    volume: String(container.volumeMounts.find((mount) => mount.name === 'data')?.mountPath),
    probes: [container.startupProbe, container.livenessProbe, container.readinessProbe].map(
      ({ httpGet }) => `${container.ports.find((port) => port.name === httpGet.port)?.containerPort}${httpGet.path}`,
    ),
  };
}

export const ROLES = ['pd', 'store'] as const;

export const byKubernetes = (): readonly Described[] =>
  ROLES.map((role) => manifestsOf(role).StatefulSet).flatMap((set) =>
    Array.from({ length: set.spec.replicas }, (_, i) => podOf(set, i)),
  );

/** @param certs the directory that stands in for `/etc/braid/tls` */
export const bySystemd = (certs: string): readonly Described[] =>
  ROLES.map((role) => {
    const unit = readText(`deploy/systemd/braid-${role}.service`);
    const [, command = '', file = ''] = /^ExecStart=.* braid (.+) --config (\S+)$/m.exec(unit) ?? [];
    const config = readText(`deploy/systemd/${basename(file)}`).replaceAll(/^#.*$/gm, '');
    return {
      host: '127.0.0.1',
      args: command.split(' '),
      env: {},
      hasTmp: unit.includes('\nPrivateTmp=yes'),
      volume: `/var/lib/${/^StateDirectory=(.+)$/m.exec(unit)?.[1]}`,
      config: config.replaceAll('/etc/braid/tls', certs),
      probes: [`${/^status-addr = ".+:(\d+)"$/m.exec(config)?.[1]}/readyz`],
    };
  });
