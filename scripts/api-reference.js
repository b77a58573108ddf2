/**
 * The API reference, made from the declaration files of a build: everything that an entry exports, with its comments and
 * examples, and nothing else. TypeDoc cannot do it, because it needs the API of compilers before version 7.
 */
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { parse } from '@babel/parser';

const FENCE = '```';
const INTRODUCTION = `# API reference

Generated from the sources. In the examples, \`db\` is a connection and \`pd\` holds the endpoints of its cluster. All other names are
imported from the package. A comment that starts with \`// →\` shows what the line prints.`;
const KINDS = {
  ClassDeclaration: 'Classes',
  TSDeclareFunction: 'Functions and values',
  VariableDeclaration: 'Functions and values',
};

const modules = new Map();

/** What a file declares, where its other names come from, and which it exports. */
function moduleOf(path) {
  if (modules.has(path)) {
    return modules.get(path);
  }
  const text = readFileSync(path, 'utf8');
  const module = { declared: new Map(), borrowed: new Map(), exported: new Set() };
  for (const statement of parse(text, {
    sourceType: 'module',
    errorRecovery: true,
    plugins: [['typescript', { dts: true }]],
  }).program.body) {
    const source = statement.source?.value;
    const from = source?.startsWith('.') ? join(dirname(path), source.replace(/\.[jt]s$/, '.d.ts')) : undefined;
    for (const { local, imported, exported } of statement.specifiers ?? []) {
      if (from !== undefined) {
        module.borrowed.set((exported ?? local).name, [from, (imported ?? local).name]);
      }
      if (exported !== undefined) {
        module.exported.add(exported.name);
      }
    }
    if (statement.type === 'ExportAllDeclaration') {
      for (const name of moduleOf(from).exported) {
        module.borrowed.set(name, [from, name]);
        module.exported.add(name);
      }
    }
    const node = statement.declaration ?? statement;
    const name = (node.declarations?.[0] ?? node).id?.name;
    if (name !== undefined) {
      const item = module.declared.get(name) ?? { name, path, text, nodes: [], comment: commentOf(statement) };
      item.nodes.push(node);
      module.declared.set(name, item);
      if (node !== statement) {
        module.exported.add(name);
      }
    }
  }
  modules.set(path, module);
  return module;
}

function find(path, name) {
  const { declared, borrowed } = moduleOf(path);
  return declared.get(name) ?? (borrowed.has(name) ? find(...borrowed.get(name)) : undefined);
}

/** The comment before a node, as Markdown. */
function commentOf(node) {
  const plain = (node.leadingComments?.at(-1)?.value ?? '').replaceAll(/^ *\* ?/gm, '');
  const [prose, ...examples] = plain.split('@example');
  const words = prose
    .replaceAll(/\{@link ([^}]+)\}/g, '`$1`')
    .replaceAll(/\s*@throws /g, '\n\nThrows: ')
    .replaceAll(/\s*@param (\w+) /g, '\n\n`$1`: ');
  return [words.trim(), ...examples.map((code) => `${FENCE}ts example\n${code.trim()}\n${FENCE}`)].join('\n\n');
}

/** Public members by name, overloads together. Objects come from functions, so constructors are left out. */
function membersOf({ nodes: [node], text }) {
  const members = new Map();
  for (const member of node.type === 'ClassDeclaration' ? node.body.body : []) {
    if (
      member.kind !== 'constructor' &&
      member.key.type !== 'PrivateName' &&
      !member.accessibility &&
      !commentOf(member).includes('@internal')
    ) {
      const name = text.slice(member.key.start, member.key.end);
      members.set(name, [...(members.get(name) ?? []), member]);
    }
  }
  return members;
}

/** @param titles the heading of each exported item */
function sectionOf(item, titles) {
  const block = (heading, nodes, comment) => {
    const code = nodes
      .map((node) =>
        item.text
          .slice(node.start, node.type === 'ClassDeclaration' ? node.body.start : node.end)
          .replace(/^declare /, '')
          .trim(),
      )
      .map((text) => text.replace(new RegExp(`^(\\w+) ${item.name}\\b`), `$1 ${titles.get(item)}`))
      .join('\n');
    const words = new Set(code.replaceAll(/\/\*[\s\S]*?\*\//g, '').match(/\b[A-Z]\w+/g));
    const mentioned = [...words]
      .map((word) => find(item.path, word))
      .filter((other) => other !== item && titles.has(other));
    const links = mentioned.map((other) => `[${titles.get(other)}](#${anchorOf(titles.get(other))})`);
    return [
      heading,
      `${FENCE}ts\n${code}\n${FENCE}`,
      comment.trim(),
      links.length === 0 ? '' : `See ${links.join(', ')}.`,
    ].filter(Boolean);
  };
  const title = titles.get(item);
  return [
    ...block(`### <a id="${anchorOf(title)}"></a>${title}`, item.nodes, item.comment),
    ...[...membersOf(item)].flatMap(([name, nodes]) =>
      block(`#### ${title}.${name}`, nodes, nodes.map(commentOf).join('\n\n')),
    ),
  ];
}

/** Yields the names of the types that a syntax tree refers to. */
function* typeNames(node) {
  const name = (node.typeName ?? (node.type === 'TSExpressionWithTypeArguments' && node.expression))?.name;
  if (name !== undefined) {
    yield name;
  }
  for (const child of Object.values(node)) {
    if (typeof child === 'object' && child !== null) {
      yield* typeNames(child);
    }
  }
}

/**
 * Returns the types that public signatures name, directly or through each other, but that no entry exports. A program that emits
 * declarations does not compile if it infers such a type.
 * @param {string[]} paths the declaration files of the entries
 */
export function unexportedTypes(paths) {
  const exported = new Set(paths.flatMap((path) => [...moduleOf(path).exported].map((name) => find(path, name))));
  const users = new Map([...exported].map((item) => [item, undefined]));
  for (const item of users.keys()) {
    const [node] = item.nodes;
    const signatures = node.type === 'ClassDeclaration' ? [...membersOf(item).values()] : item.nodes;
    // The parts of an environment are the interfaces between braid and its simulator.
    for (const name of item.name === 'ClientEnv' ? [] : typeNames(signatures)) {
      const named = find(item.path, name);
      if (named !== undefined && !users.has(named)) {
        users.set(named, item);
      }
    }
  }
  return [...users]
    .filter(([, user]) => user)
    .map(([{ name, path }, user]) => `${name} of ${path}, named by ${user.name}`);
}

/** Those of headings would confuse `Scan.page` with `ScanPage`. */
const anchorOf = (title) => `api-${title.toLowerCase()}`;
const kindOf = ({ name, nodes }) => (name.endsWith('Error') ? 'Errors' : (KINDS[nodes[0].type] ?? 'Types'));

/** @param entries the declaration file of each name that can be imported */
export function apiReference(entries) {
  const exported = Object.entries(entries).map(([entry, path]) => [
    entry,
    [...moduleOf(path).exported].map((name) => [find(path, name), name]),
  ]);
  const titles = new Map(exported.flatMap(([, items]) => items));
  const parts = [INTRODUCTION];
  for (const [entry, items] of exported) {
    const kinds = ['Functions and values', 'Classes', 'Errors', 'Types']
      .map((kind) => [kind, items.filter(([item]) => kindOf(item) === kind)])
      .filter(([, ofKind]) => ofKind.length > 0);
    parts.push(
      `## ${entry}`,
      ...kinds.map(
        ([kind, ofKind]) => `**${kind}:** ${ofKind.map(([, name]) => `[${name}](#${anchorOf(name)})`).join(', ')}`,
      ),
      ...kinds.flatMap(([, ofKind]) => ofKind.flatMap(([item]) => sectionOf(item, titles))),
    );
  }
  return `${parts.join('\n\n')}\n`;
}
