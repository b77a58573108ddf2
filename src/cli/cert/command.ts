/** `braid cert create`. */
import { isIP } from 'node:net';
import { type Command, InvalidArgumentError, Option } from 'commander';
import { shellWord } from '../../base/shell-word.ts';
import { type Role, ROLES } from '../../rpc/roles.ts';
import { type App, addCommand } from '../command.ts';
import { choice, span, words } from '../common-options.ts';
import { UsageError } from '../failure.ts';
import { COMMON_MODES } from '../output/mode.ts';
import { AUTHORITY, filesOf, flagsOf, checkName } from './files.ts';
import type { Holder } from './issue.ts';

interface CreateFlags {
  readonly dir: string;
  readonly host?: readonly string[];
  readonly role?: Role;
  readonly validFor: number;
  readonly replace?: true;
}

const isHostName = (host: string): boolean =>
  /^(\*\.)?([\w-]{1,63}\.)*[\w-]{1,63}$/.test(host) && !/^[\d.]+$/.test(host);

function hostList(text: string, before: readonly string[] = []): readonly string[] {
  const hosts = words(text).map((host) => {
    if (isIP(host) === 6 && URL.canParse(`https://[${host}]`)) {
      // In hexadecimal groups throughout, also where it ends in an address of IPv4.
      return new URL(`https://[${host}]`).hostname.slice(1, -1);
    }
    if (isIP(host) !== 4 && !isHostName(host)) {
      throw new InvalidArgumentError(
        'Write host names or IP addresses without ports, for example db1.example.com,10.0.0.2.',
      );
    }
    return host;
  });
  return [...new Set([...before, ...hosts])];
}

function holderOf(name: string, { host: hosts = [], role }: CreateFlags): Holder {
  checkName(name);
  if (hosts.length === 0 && role === undefined) {
    throw new UsageError(
      'neither --host nor --role was given',
      'give --host for a store or PD member, or --role read, write or admin for a client',
    );
  }
  if (hosts.length > 0 && (role ?? 'admin') !== 'admin') {
    throw new UsageError(
      'stores and PD members need the role admin',
      'omit --role for a server, or omit --host for a client',
    );
  }
  return { name, hosts, role: role ?? 'admin' };
}

export function registerCertCommands(program: Command, app: App): void {
  const summary = 'Create certificates signed by a private CA';
  addCommand<CreateFlags>(program.command('cert').summary(summary).description(`${summary}.`), app, {
    usage: 'create <name>',
    summary: 'Create a certificate and its key for a server or a client',
    details:
      'The first certificate in a directory also creates the CA (ca.pem, ca-key.pem), which signs all later ones. This command does not contact a cluster.',
    arguments: { name: 'certificate name; the files are NAME.pem and NAME-key.pem' },
    options: [
      new Option(
        '--host <hosts>',
        'for a store or PD member: the host names and IP addresses that others connect to, separated by commas',
      ).argParser(hostList),
      new Option(
        '--role <role>',
        'for a client: read (read data and cluster state), write (also change data) or admin (everything)',
      ).argParser(choice(ROLES)),
      new Option('--dir <directory>', 'directory that holds the CA and receives the new files').default('certs'),
      new Option('--valid-for <duration>', 'validity period').default(span('1y'), '1y').argParser(span),
      new Option('--replace', 'renew the certificate by replacing its files; copies of the old files stay valid'),
    ],
    examples: [
      'braid cert create store1 --host 10.0.0.2,store1.example.com',
      'braid cert create shop --role write',
      'braid cert create ada --role admin --valid-for 30d --replace',
    ],
    modes: COMMON_MODES,
    task: ([name]) => `create a certificate for ${name}`,
    run: async ({ printer, io, options }, [name = ''], flags) => {
      const holder = holderOf(name, flags);
      const { createCertificate } = await import('./directory.ts');
      const created = createCertificate(flags.dir, holder, {
        validMs: flags.validFor,
        replaces: flags.replace === true,
      });
      const files = filesOf(flags.dir, name);
      const validUntil = created.until.toISOString();
      if (created.isAuthorityNew && !options.quiet) {
        await io.stderr.write(
          `created a new CA; anyone who has ${filesOf(flags.dir, AUTHORITY).key} can issue certificates for every role, so keep it off the servers\n`,
        );
      }
      await printer.single({
        document: { kind: 'Certificate', ...holder, validUntil, ...files, newAuthority: created.isAuthorityNew },
        fields: [
          { name: 'name', value: name },
          { name: 'role', value: holder.role },
          { name: 'hosts', value: holder.hosts.join(', ') || 'none (client certificate)' },
          { name: 'valid until', value: validUntil + (created.isShortened ? ', when its CA expires' : '') },
          { name: 'use with', value: flagsOf(files).map(shellWord).join(' ') },
        ],
      });
    },
  });
}
