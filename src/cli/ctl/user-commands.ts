/** `braid ctl user`. */
import { setTimeout as pause } from 'node:timers/promises';
import { type Command, Option } from 'commander';
import { AppError } from '../../base/app-error.ts';
import { toHex } from '../../base/bytes.ts';
import { shellWord } from '../../base/shell-word.ts';
import type { ApplyOptions, DocumentInfo } from '../../client/admin/documents.ts';
import { parseFingerprint } from '../../meta/access.ts';
import { checkName, filesOf, flagsOf } from '../cert/files.ts';
import { type App, addCommand } from '../command.ts';
import { type ExpectVersionFlag, expectVersionFlag, flag, reasonFlag, repeated, span } from '../common-options.ts';
import { confirmByName } from '../confirm.ts';
import type { TlsFiles } from '../contexts.ts';
import { type ExitCode, EXIT_PARTLY } from '../exit-code.ts';
import { UsageError } from '../failure.ts';
import { COMMON_MODES } from '../output/mode.ts';
import type { Session } from '../session.ts';
import { elementsOf } from '../../base/tuple-encoding.ts';
import { parseKey } from '../text-form.ts';
import {
  applyConfirmed,
  exitCodeFor,
  newestSeenOf,
  readUser,
  revocation,
  seenFingerprintsOf,
  shownUser,
  unconfirmedOf,
  type User,
  USER_SHAPE,
  userDocument,
  userOf,
} from './user-changes.ts';
import { CUTOFF_NOW, cutoffName } from '../../meta/revocation-cutoff.ts';

interface RightFlags {
  readonly read?: readonly string[];
  readonly write?: readonly string[];
  readonly group?: readonly string[];
}

interface IssueFlags {
  readonly dir: string;
  readonly validFor: number;
  readonly certificate?: string;
  readonly byName?: true;
}

interface RevokeFlags extends ExpectVersionFlag {
  readonly old?: true;
  readonly certificate?: readonly string[];
  readonly yes?: true;
  readonly force?: true;
}

/** Certificates state their time of issue in whole seconds. */
const ISSUE_TIME_STEP_MS = 1_000;
const NAMED = { modes: COMMON_MODES, arguments: { name: 'name of the user' } } as const;
const WAITS =
  'The command waits up to five seconds for the stores. If some have not confirmed the change, it names them and exits with 2.';

const rightFlags = (): Option[] => [
  new Option('--write <prefix>', 'a prefix that the user may read and write; may be repeated').argParser(repeated),
  new Option('--read <prefix>', 'a prefix that the user may only read; may be repeated').argParser(repeated),
  new Option(
    '--group <name>',
    'a task group that the user may run, if it may read the whole stream; may be repeated',
  ).argParser(repeated),
];

const issueFlags = (): Option[] => [
  new Option('--dir <directory>', 'directory that holds the CA and receives NAME.pem and NAME-key.pem').default(
    'certs',
  ),
  new Option('--valid-for <duration>', 'validity period of the certificate').default(span('1y'), '1y').argParser(span),
  new Option('--certificate <file>', 'register this certificate instead of issuing one').conflicts(['dir', 'validFor']),
  new Option(
    '--by-name',
    "accept every certificate of the cluster's CA with this name instead of issuing one",
  ).conflicts(['dir', 'validFor', 'certificate']),
];

const hexOf = ({ options }: Session, text: string): string => toHex(parseKey(text, options.inputKeyFormat));

/** Rights compare bytes, and the bytes of an element are a prefix of those of a longer one that continues with a zero. */
function grantedHex(session: Session, text: string): string {
  if (elementsOf(parseKey(text, session.options.inputKeyFormat)).at(-1) instanceof Uint8Array) {
    throw new UsageError(
      `the prefix ${text} ends with bytes, so the right would also cover longer bytes`,
      'add an element after them; if all such ids have the same length, give the prefix with --key-format hex',
    );
  }
  return hexOf(session, text);
}

const without = (user: User, prefixes: readonly string[]): User => ({
  ...user,
  read: user.read.filter((one) => !prefixes.includes(one)),
  write: user.write.filter((one) => !prefixes.includes(one)),
});

function withRights(session: Session, user: User, flags: RightFlags): User {
  const [read = [], write = []] = [flags.read, flags.write].map((texts) =>
    texts?.map((text) => grantedHex(session, text)),
  );
  if (read.length + write.length === 0 && flags.group === undefined) {
    throw new UsageError('no prefix or group was given', 'give --write PREFIX, --read PREFIX or --group NAME');
  }
  const rest = without(user, [...read, ...write]);
  const groups = flags.group === undefined ? user.groups : [...(user.groups ?? []), ...flags.group];
  return { ...user, read: [...rest.read, ...read], write: [...rest.write, ...write], groups };
}

function withoutPrefix(session: Session, user: User, prefix: string): User {
  const hex = hexOf(session, prefix);
  if (![...user.read, ...user.write].includes(hex)) {
    throw new UsageError(
      `${JSON.stringify(prefix)} is not one of its prefixes`,
      `see "braid ctl user show ${user.name}"`,
    );
  }
  return without(user, [hex]);
}

function withoutGroup(user: User, group: string): User {
  if (user.groups?.includes(group) !== true) {
    throw new UsageError(`${JSON.stringify(group)} is not one of its groups`, `see "braid ctl user show ${user.name}"`);
  }
  return { ...user, groups: user.groups.filter((one) => one !== group) };
}

async function tlsOf(session: Session): Promise<TlsFiles> {
  const { tls } = await session.target();
  if (tls === undefined) {
    throw new UsageError(
      'users and revocations need a cluster with TLS',
      'give --tls-ca, --tls-cert and --tls-key; "braid dev --tls" starts such a cluster',
    );
  }
  return tls;
}

function printUser(session: Session, document: DocumentInfo, files?: Required<TlsFiles>): Promise<void> {
  const user = shownUser(session, document);
  const list = (name: string, items: readonly (string | number)[]) => ({ name, value: items.join(' ') || 'none' });
  return session.printer.single({
    document: { kind: 'User', ...user, ...files },
    name: user.name,
    fields: [
      { name: 'name', value: user.name },
      { name: 'state', value: user.state },
      { name: 'version', value: String(user.resourceVersion) },
      list('write', user.write),
      list('read', user.read),
      list('groups', user.groups),
      ...user.suspendedGroups.map(({ group, reason }) => ({ name: 'cannot run', value: `${group}: ${reason}` })),
      list('certificates', [...(user.acceptByName ? ['all with its name'] : []), ...user.fingerprints]),
      { name: 'valid until', value: user.validUntil ?? 'unknown' },
      list('unconfirmed stores', user.unconfirmedStores),
      ...(files === undefined ? [] : [list('use with', flagsOf(files).map(shellWord))]),
    ],
  });
}

const withVersion = (user: User, { expectVersion }: ExpectVersionFlag): User => ({
  ...user,
  resourceVersion: expectVersion ?? user.resourceVersion,
});

const userToChange = async (session: Session, name: string, flags: ExpectVersionFlag): Promise<User> =>
  withVersion(userOf(await readUser(session, name)), flags);

async function change(
  session: Session,
  user: User,
  revoked: readonly string[] = [],
  options?: ApplyOptions,
): Promise<ExitCode> {
  const document = await applyConfirmed(
    session,
    [userDocument(user), ...revoked.map((one) => revocation(one))],
    options,
  );
  await printUser(session, document);
  return exitCodeFor(session, document);
}

async function addCertificate(
  session: Session,
  user: User,
  { dir, validFor, certificate, byName }: IssueFlags,
): Promise<ExitCode> {
  const { prepareUserCertificate, readIdentity } = await import('../cert/directory.ts');
  const { ca } = await tlsOf(session);
  const { name, fingerprints } = user;
  if (byName === true) {
    return change(session, { ...user, acceptByName: true });
  }
  if (certificate !== undefined) {
    const given = readIdentity(certificate);
    if ((given.role !== 'user' && !given.isRoleMissing) || given.name !== name) {
      throw new UsageError(
        `${certificate} has the name ${given.name} and ${given.isRoleMissing ? 'no role' : `the role ${given.role}`}`,
        `issue one with the subject OU=braid-role:user, CN=${name}`,
      );
    }
    return change(session, { ...user, fingerprints: [...fingerprints, given.fingerprint] }, [], {
      certificates: [given],
    });
  }
  checkName(name);
  const issued = prepareUserCertificate(dir, name, validFor, ca);
  const document = await applyConfirmed(
    session,
    [userDocument({ ...user, fingerprints: [...fingerprints, issued.identity.fingerprint] })],
    { certificates: [issued.identity] },
  );
  issued.save();
  await printUser(session, document, filesOf(dir, name));
  return exitCodeFor(session, document);
}

async function revokeCertificate(session: Session, text: string, { yes, force }: RevokeFlags): Promise<ExitCode> {
  const { readIdentity } = await import('../cert/directory.ts');
  const { cert = '' } = await tlsOf(session);
  const given = parseFingerprint(text);
  const file = given === undefined ? readIdentity(text) : undefined;
  const fingerprint = file?.fingerprint ?? given ?? '';
  const own = readIdentity(cert);
  if (fingerprint === own.fingerprint || (file?.keyFingerprint ?? fingerprint) === own.keyFingerprint) {
    throw new UsageError(
      'this command connects with that certificate',
      'connect with another one that has the role admin',
    );
  }
  if (file === undefined || file.role === 'admin') {
    await confirmByName(
      session,
      `A ${force === true ? '' : 'stopped '}store or PD member that still uses this certificate or its key will be cut off.`,
      'revoke',
      yes,
    );
    session.restartTimeout();
  }
  const document = await applyConfirmed(session, [revocation(fingerprint, file?.keyFingerprint)], {
    force: force === true,
  });
  await session.printer.single({
    document: { kind: 'Revocation', fingerprint, unconfirmedStores: unconfirmedOf(document) },
    name: fingerprint,
    fields: [{ name: 'revoked', value: fingerprint }],
  });
  if (file === undefined) {
    await session.printer.note(
      'unless the certificate belongs to a user, also revoke its file, so that every copy with its key is refused',
    );
  }
  return exitCodeFor(session, document);
}

async function revokeUser(session: Session, document: DocumentInfo, flags: RevokeFlags): Promise<ExitCode> {
  const user = withVersion(userOf(document), flags);
  const cutoffs = user.acceptByName ? [`${user.name}@${CUTOFF_NOW}`] : [];
  const revoked = [...user.fingerprints, ...seenFingerprintsOf(document), ...cutoffs];
  const code = await change(session, { ...user, fingerprints: [], acceptByName: false }, revoked, {
    force: flags.force === true,
  });
  if (user.acceptByName) {
    // A certificate that is issued right after this command must not fall into the revoked second.
    await pause(ISSUE_TIME_STEP_MS);
    await session.printer.note(
      'every certificate of this user whose validity has begun is revoked; if your issuer backdates certificates, wait that long before you issue the next one',
    );
  }
  return code;
}

async function revokeOld(session: Session, document: DocumentInfo, flags: RevokeFlags): Promise<ExitCode> {
  const user = withVersion(userOf(document), flags);
  const kept = { ...user, fingerprints: user.fingerprints.slice(-1) };
  const revoked = user.fingerprints.slice(0, -1);
  const options = { force: flags.force === true };
  if (!user.acceptByName) {
    return change(session, kept, revoked, options);
  }
  const newest = newestSeenOf(document);
  if (newest === undefined || newest === null) {
    await change(session, kept, revoked, options);
    await session.io.stderr.write(
      'the certificates that are accepted by name were not revoked, because PD does not know the newest one\nnext: connect with the newest certificate, and repeat the command\n',
    );
    return EXIT_PARTLY;
  }
  const { fingerprint, issuedUnixMs } = newest;
  const cutoff = cutoffName({ user: user.name, untilMs: issuedUnixMs, except: fingerprint });
  // The user's document may not change, so the stores must confirm the cutoff.
  const confirmed = await applyConfirmed(
    session,
    [revocation(cutoff), userDocument(kept), ...revoked.map((one) => revocation(one))],
    options,
  );
  session.restartTimeout();
  await printUser(session, await readUser(session, user.name));
  await session.printer.note(
    `the newest certificate is ${fingerprint}; others whose validity began by ${new Date(issuedUnixMs).toISOString()} are no longer accepted by name`,
  );
  const sparesUnregistered = user.fingerprints.length > 0 && !user.fingerprints.includes(fingerprint);
  if (sparesUnregistered) {
    await session.io.stderr.write(
      `warning: the certificate ${fingerprint} stays valid, although it is not the registered one\nnext: if it has leaked, run "braid ctl user revoke ${user.name}", and then "rotate"\n`,
    );
  }
  const code = await exitCodeFor(session, confirmed);
  // Without the time of the rotation, the spared certificate may be the one that the rotation was meant to replace.
  return sparesUnregistered && revoked.length > 0 && newest.isAfterRotation !== true ? EXIT_PARTLY : code;
}

export function userCommands(ctl: Command, app: App): void {
  const parent = ctl
    .command('user')
    .summary('Manage users, their rights and their certificates')
    .description('Give applications rights to key prefixes, and revoke certificates.');
  addCommand<RightFlags & IssueFlags>(parent, app, {
    ...NAMED,
    usage: 'add <name>',
    summary: 'Create a user and issue its certificate',
    details: WAITS,
    examples: [
      'braid ctl user add shop --write shop/ --read catalog/',
      'braid ctl user add report --read shop/ --valid-for 30d',
      'braid ctl user add billing --write billing/ --by-name',
    ],
    options: [...rightFlags(), ...issueFlags(), reasonFlag()],
    task: ([name]) => `add the user ${name}`,
    run: (session, [name = ''], flags) =>
      addCertificate(
        session,
        withRights(
          session,
          { name, resourceVersion: 0, read: [], write: [], fingerprints: [], acceptByName: false },
          flags,
        ),
        flags,
      ).catch((error: unknown) => {
        throw error instanceof AppError && error.details['reason'] === 'Conflict'
          ? new AppError('Refused', 'the user already exists', {
              hint: 'change its rights with "braid ctl user grant", or issue a certificate with "braid ctl user rotate"',
            })
          : error;
      }),
  });
  addCommand<object>(parent, app, {
    modes: COMMON_MODES,
    isList: true,
    isWatchable: true,
    usage: 'list',
    summary: 'List the users',
    examples: ['braid ctl user list', 'braid ctl user list --where state=revoked'],
    task: () => 'list the users',
    run: async (session) => {
      const { documents } = await (await session.admin()).documents.list({ ...session.limits(), kind: 'User' });
      await session.printer.list(
        USER_SHAPE,
        documents.map((document) => shownUser(session, document)),
      );
    },
  });
  addCommand<object>(parent, app, {
    ...NAMED,
    isQuestion: true,
    usage: 'show <name>',
    summary: 'Show the rights and certificates of a user',
    examples: ['braid ctl user show shop', 'braid ctl user show shop -o json'],
    task: ([name]) => `show the user ${name}`,
    run: async (session, [name = '']) => {
      await printUser(session, await readUser(session, name));
    },
  });
  addCommand<RightFlags & ExpectVersionFlag>(parent, app, {
    ...NAMED,
    usage: 'grant <name>',
    summary: 'Give a user prefixes or task groups, and keep its other rights',
    examples: [
      'braid ctl user grant shop --write cart/',
      'braid ctl user grant shop --read prices/ --read stock/',
      'braid ctl user grant shop --group billing',
    ],
    options: [...rightFlags(), expectVersionFlag('user'), reasonFlag()],
    task: ([name]) => `change the user ${name}`,
    run: async (session, [name = ''], flags) =>
      change(session, withRights(session, await userToChange(session, name, flags), flags)),
  });
  addCommand<ExpectVersionFlag & Pick<RightFlags, 'group'>>(parent, app, {
    modes: COMMON_MODES,
    usage: 'withdraw <name> [prefix]',
    summary: 'Remove a prefix or a task group from the rights of a user',
    arguments: { ...NAMED.arguments, prefix: 'the prefix, exactly as it was granted' },
    examples: [
      'braid ctl user withdraw shop cart/',
      "braid ctl user withdraw shop stock/ --reason 'no longer used'",
      'braid ctl user withdraw shop --group billing',
    ],
    options: [
      new Option('--group <name>', 'a task group that the user may no longer run; may be repeated').argParser(repeated),
      expectVersionFlag('user'),
      reasonFlag(),
    ],
    task: ([name]) => `change the user ${name}`,
    run: async (session, [name = '', prefix], flags) => {
      if (prefix === undefined && flags.group === undefined) {
        throw new UsageError('no prefix or group was given', 'give a prefix, or --group NAME');
      }
      const user = (flags.group ?? []).reduce(withoutGroup, await userToChange(session, name, flags));
      return change(session, prefix === undefined ? user : withoutPrefix(session, user, prefix));
    },
  });
  addCommand<IssueFlags & ExpectVersionFlag>(parent, app, {
    ...NAMED,
    usage: 'rotate <name>',
    summary: 'Issue another certificate for a user, and replace its files',
    details: 'The earlier certificates stay valid until "braid ctl user revoke NAME --old".',
    examples: ['braid ctl user rotate shop', 'braid ctl user rotate shop --certificate new.pem'],
    options: [...issueFlags(), expectVersionFlag('user'), reasonFlag()],
    task: ([name]) => `issue a certificate for ${name}`,
    run: async (session, [name = ''], flags) =>
      addCertificate(session, await userToChange(session, name, flags), flags),
  });
  addCommand<RevokeFlags>(parent, app, {
    ...NAMED,
    usage: 'revoke [name]',
    summary: 'Permanently revoke the certificates of a user, or one certificate of any role',
    details: WAITS,
    examples: [
      'braid ctl user revoke shop',
      'braid ctl user revoke shop --old',
      'braid ctl user revoke --certificate certs/ada.pem',
    ],
    options: [
      new Option('--old', 'keep the newest certificate of the user').conflicts('certificate'),
      new Option('--certificate <file>', 'instead of a name: a certificate, or its SHA-256 fingerprint').argParser(
        repeated,
      ),
      flag('--yes', 'do not ask before revoking a certificate that may belong to a server'),
      new Option('--force', 'revoke even a key that a running store or PD member uses'),
      expectVersionFlag('user').conflicts('certificate'),
      reasonFlag(),
    ],
    task: ([name]) => `revoke ${name ?? 'the certificate'}`,
    run: async (session, [name], flags) => {
      const { old, certificate = [] } = flags;
      if (certificate.length + Number(name !== undefined) !== 1) {
        throw new UsageError('the command takes one user or one certificate', 'give either a name or --certificate');
      }
      if (name === undefined) {
        return revokeCertificate(session, certificate[0] as string, flags);
      }
      return (old === true ? revokeOld : revokeUser)(session, await readUser(session, name), flags);
    },
  });
}
