/** The archiver that each platform of `deploy/` describes, as its engine would start it. `s3-backup.test.ts` runs them. */
import { parse } from 'yaml';
import { readText } from '../../tidy/source-tree.ts';
import { commandOf, type Described } from './described.ts';

export interface Archiver extends Pick<Described, 'args' | 'env'> {
  readonly platform: string;
  /** Where the engine puts the files `backup.key` and `credentials`. */
  readonly secretsDirectory: string;
}

function ofKubernetes(): Archiver {
  const [container] = parse(readText('deploy/kubernetes/archive.yaml')).spec.template.spec.containers;
  const mounts = container.volumeMounts as readonly { name: string; mountPath: string }[];
  return {
    platform: 'Kubernetes',
    ...commandOf(container as Parameters<typeof commandOf>[0], 'braid-archive', 0),
    secretsDirectory: String(mounts.find(({ name }) => name === 'secrets')?.mountPath),
  };
}

function ofCompose(): Archiver {
  const { command, environment } = parse(readText('deploy/compose.yaml'), { merge: true }).services.archive;
  return { platform: 'Compose', args: String(command).split(' '), env: environment, secretsDirectory: '/run/secrets' };
}

function ofSystemd(): Archiver {
  const variablesIn = (text: string): Record<string, string> =>
    Object.fromEntries(
      [...text.matchAll(/(?<=^|(?<!#) )(\w+)=(\S+)/gm)].map(([, name = '', value = '']) => [name, value]),
    );
  const unit = readText('deploy/systemd/braid-archive.service');
  const assignments = unit.match(/(?<=^Environment=).+/gm) ?? [];
  const env = variablesIn([...assignments, readText('deploy/systemd/archive.env')].join('\n'));
  const [, command = ''] = /^ExecStart=\/usr\/bin\/env braid (.+)$/m.exec(unit) ?? [];
  const args = command.replaceAll(/\$\{(\w+)\}/g, (_, name: string) => env[name] ?? '').split(' ');
  return { platform: 'systemd', args, env, secretsDirectory: '/etc/braid' };
}

export const ARCHIVERS: readonly Archiver[] = [ofKubernetes(), ofCompose(), ofSystemd()];
