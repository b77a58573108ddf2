/** `braid ctl context`: names for clusters, and which of them commands use. Nothing is sent to any cluster. */
import type { Command } from 'commander';
import { type App, addCommand } from '../command.ts';
import { flag } from '../common-options.ts';
import { access, constants } from 'node:fs/promises';
import {
  type Contexts,
  type Target,
  type TlsFiles,
  clusterOf,
  loadContexts,
  parseEndpoints,
  requireContextName,
  saveContexts,
} from '../contexts.ts';
import { InputFileError, UsageError } from '../failure.ts';
import type { ListShape } from '../output/printer.ts';
import { isPemText, secretPathText, withoutPemText } from '../../base/credentials.ts';

interface ContextRow {
  readonly name: string;
  readonly isCurrent: boolean;
  readonly pd: readonly string[];
  readonly tls: TlsFiles | undefined;
}

const CONTEXT_SHAPE: ListShape<ContextRow> = {
  kind: 'ContextList',
  columns: [
    { head: 'current', cell: (row) => (row.isCurrent ? '*' : ''), value: (row) => row.isCurrent },
    { head: 'name', cell: (row) => row.name },
    { head: 'pd', cell: (row) => row.pd.join(',') },
    { head: 'tls', cell: (row) => row.tls?.cert ?? row.tls?.ca ?? 'no', isWide: true },
  ],
  toObject: (row) => ({ ...row, tls: row.tls ?? null }),
  name: (row) => row.name,
};

const rowsOf = ({ current, byName }: Contexts): readonly ContextRow[] =>
  [...byName].map(([name, { pd, tls }]) => ({ name, isCurrent: name === current, pd, tls }));

const oneRow = (contexts: Contexts, name: string): readonly ContextRow[] =>
  rowsOf(contexts).filter((row) => row.name === name);

/** A mistyped path is found now rather than by the first command that uses the context. */
async function requireReadable(file: string): Promise<void> {
  try {
    await access(file, constants.R_OK);
  } catch {
    throw new InputFileError(`${secretPathText(file)} cannot be read`, 'check the path and its permissions');
  }
}

export function contextCommands(ctl: Command, app: App): void {
  const group = ctl
    .command('context')
    .summary('Name clusters, and choose the one that commands use')
    .description(
      'Manage contexts: names for clusters, stored in a local file. Commands use the current context by default.',
    );
  addCommand<object>(group, app, {
    usage: 'list',
    summary: 'List contexts',
    examples: ['braid ctl context list', 'braid ctl context list -o name'],
    isList: true,
    task: () => 'list contexts',
    run: async (session) => {
      await session.printer.list(CONTEXT_SHAPE, rowsOf(await loadContexts(session.io.env)));
    },
  });
  addCommand<object>(group, app, {
    usage: 'show [name]',
    summary: 'Show a context, or the cluster that commands currently connect to',
    arguments: { name: 'name of the context' },
    examples: ['braid ctl context show', 'braid ctl context show production -o json'],
    task: ([name]) => (name === undefined ? 'show the cluster in use' : `show context ${name}`),
    run: async (session, [name]) => {
      const target: Target =
        name === undefined
          ? await session.target()
          : { ...clusterOf(await loadContexts(session.io.env), name), from: `context ${name}`, context: name };
      const tls =
        target.tls &&
        Object.fromEntries(
          Object.entries(target.tls).map(([part, source]) => [part, withoutPemText(source as string)]),
        );
      await session.printer.single({
        document: { kind: 'Context', name: target.context ?? null, pd: target.pd, tls: tls ?? null, from: target.from },
        name: target.context ?? '',
        fields: [
          { name: 'name', value: target.context ?? '' },
          { name: 'pd', value: target.pd.join(', ') },
          { name: 'tls', value: tls === undefined ? 'no' : Object.values(tls).join(', ') },
          { name: 'selected by', value: target.from },
        ],
      });
    },
  });
  addCommand<{ replace?: true; use?: true }>(group, app, {
    usage: 'add <name>',
    summary: 'Give a cluster a name',
    details:
      'The first context becomes the current one. For a cluster that uses TLS, the context stores the paths of the certificates, not their contents.',
    arguments: { name: 'name of the context' },
    examples: [
      'braid ctl context add production --pd 10.0.0.1:2379,10.0.0.2:2379',
      'braid ctl context add test --pd 127.0.0.1:2379 --replace --use',
      'braid ctl context add secret --pd 10.0.0.1:2379 --tls-ca ca.pem --tls-cert ada.pem --tls-key ada-key.pem',
    ],
    options: [flag('--replace', 'replace the context if it exists'), flag('--use', 'also make it the current context')],
    task: ([name]) => `add context ${name}`,
    run: async (session, [given], options) => {
      const name = requireContextName(given as string);
      const { pd, tls, from } = await session.target();
      if (from !== '--pd' && from !== 'BRAID_PD') {
        throw new UsageError('no cluster was given', 'add --pd with the PD endpoints');
      }
      const { current, byName } = await loadContexts(session.io.env);
      if (byName.has(name) && options.replace !== true) {
        throw new UsageError(`the context ${name} already exists`, 'add --replace to change it');
      }
      const cluster = { pd: parseEndpoints(pd, tls), tls };
      for (const file of Object.values(tls ?? {})) {
        if (isPemText(file as string)) {
          throw new UsageError('a context stores paths, not PEM text', 'save the text in a file, and give its path');
        }
        await requireReadable(file as string);
      }
      const contexts: Contexts = {
        current: options.use === true ? name : (current ?? name),
        byName: new Map([...byName, [name, cluster]]),
      };
      await saveContexts(session.io.env, contexts);
      await session.printer.list(CONTEXT_SHAPE, oneRow(contexts, name));
    },
  });
  addCommand<object>(group, app, {
    usage: 'use <name>',
    summary: 'Set the context that commands use by default',
    arguments: { name: 'name of the context' },
    examples: ['braid ctl context use production', 'braid ctl context use test -o name'],
    task: ([name]) => `use context ${name}`,
    run: async (session, [given]) => {
      const name = given as string;
      const before = await loadContexts(session.io.env);
      clusterOf(before, name);
      const contexts: Contexts = { ...before, current: name };
      await saveContexts(session.io.env, contexts);
      await session.printer.list(CONTEXT_SHAPE, oneRow(contexts, name));
    },
  });
  addCommand<object>(group, app, {
    usage: 'remove <name>',
    summary: 'Remove a context',
    details: 'If it is the current context, no context is current afterwards. The cluster is not affected.',
    arguments: { name: 'name of the context' },
    examples: ['braid ctl context remove test', 'braid ctl context remove test -o json'],
    task: ([name]) => `remove context ${name}`,
    run: async (session, [given]) => {
      const name = given as string;
      const before = await loadContexts(session.io.env);
      clusterOf(before, name);
      const byName = new Map([...before.byName].filter(([each]) => each !== name));
      await saveContexts(session.io.env, { current: before.current === name ? undefined : before.current, byName });
      await session.printer.list(CONTEXT_SHAPE, oneRow(before, name));
    },
  });
}
