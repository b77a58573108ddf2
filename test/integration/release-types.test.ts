/** What a program could pass to a call of an earlier release, it can still pass. The compiler compares the two packages' declarations. */
import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { expect, test } from 'vitest';
import { TemporaryDirectory } from './cluster.ts';
import { EARLIER_PACKAGE, FAULTY_PACKAGE, unpackLastRelease } from './last-release.ts';

/** Returns the types and classes that a package exports. Each type parameter without a default is a string. */
function exportedTypes(dist: string): { readonly types: string[]; readonly classes: string[] } {
  const index = readFileSync(join(dist, 'index.d.ts'), 'utf8');
  const wholeFiles = Array.from(index.matchAll(/^export type \* from '(.*)\.ts'/gm), ([, file]) =>
    readFileSync(join(dist, `${file}.d.ts`), 'utf8'),
  );
  const exported = new Set([
    ...(index.match(/\b[A-Z]\w+/g) ?? []),
    ...wholeFiles.flatMap((text) => text.match(/(?<=^export (?:interface|type) )\w+/gm) ?? []),
  ]);
  // It was removed together with `holdHistory`.
  exported.delete('HistoryHold');
  const found = readdirSync(dist, { recursive: true, encoding: 'utf8' })
    .filter((name) => /^client\/.*\.d\.ts$/.test(name))
    .flatMap((name) => [
      ...readFileSync(join(dist, name), 'utf8').matchAll(/^export (?:declare )?(class|interface|type) (\w+)(<.*)?/gm),
    ])
    .filter(([, , name, generic = '']) => exported.has(name!) && !generic.split('>')[0]!.includes('extends'))
    .map(([, kind, name, generic]) => {
      const required = generic
        ?.split('>')[0]!
        .split(',')
        .filter((parameter) => !parameter.includes('='));
      return {
        kind,
        name: name!,
        text: required?.length ? `${name}<${required.map(() => 'string').join(', ')}>` : name!,
      };
    });
  // An internal type may have the same name with fewer parameters.
  const sorted = found.toSorted((a, b) => a.text.length - b.text.length);
  const unique = [...new Map(sorted.map((one) => [one.name, one])).values()];
  return {
    types: unique.filter(({ kind }) => kind !== 'class').map(({ text }) => text),
    classes: unique.filter(({ kind, name }) => kind === 'class' && !name.endsWith('Error')).map(({ text }) => text),
  };
}

const HELPERS = `
/** These arguments refuse unsafe options on purpose, and the changelog has their upgrade steps. */
type Deliberate = 'argument 0 of functions.json' | 'argument 0 of Braid.with' | \`argument 2 of \${'Braid' | 'Transaction'}.update\` | Removed;
/** Backups no longer look for transactions. The changelog has the upgrade step. */
type Removed = \`RegionData.\${'isVersioned' | 'safePoint' | 'holdHistory' | 'leaveHistory'}\`;
type Argument<F, I extends number> =
  F extends { (...a: infer A): any; (...a: infer B): any; (...a: infer C): any; (...a: infer D): any }
    ? (A | B | C | D) extends infer All ? All extends unknown[] ? \`\${I}\` extends keyof All ? All[I] : never : never : never
    : never;
type Fits<T, F, I extends number> = [T] extends [Argument<F, I>] ? true : false;
type Place = 0 | 1 | 2 | 3;
/** The exported types that fitted an argument, and no longer do. */
type LostTypes<Old, New, Where extends string> = {
  [M in keyof Old & keyof New & string]: { [I in Place]: { [T in keyof OldTypes]:
    [Fits<OldTypes[T], Old[M], I>, Fits<NewTypes[T], New[M], I>] extends [true, false] ? \`\${T} in \${Where}.\${M}\` : never
  }[keyof OldTypes] }[Place]
}[keyof Old & keyof New & string];
/** The arguments that accept less. One that contains a class does not even fit a copy of its own package, and is left out. */
type Narrowed<Old, Copy, New, Where extends string> = {
  [M in keyof Old & keyof Copy & string]: M extends keyof New ? { [I in Place]:
    [Fits<Argument<Old[M], I>, Copy[M], I>, Fits<Argument<Old[M], I>, New[M], I>] extends [true, false] ? \`argument \${I} of \${Where}.\${M}\` : never
  }[Place] : \`\${Where}.\${M}\`
}[keyof Old & keyof Copy & string];
`;

/** Returns the compiler's messages, which name each call that accepts less in `dist` than in the older package. */
function lostArguments(old: TemporaryDirectory, copy: TemporaryDirectory, dist: string): string {
  const { types, classes } = exportedTypes(old.join('dist'));
  expect([types.includes('ReadOptions'), classes.includes('AdminClient')]).toEqual([true, true]);
  const packages = { Old: old.join('dist'), Copy: copy.join('dist'), New: dist };
  const owners = [
    ['functions', (name: string) => `typeof ${name}`] as const,
    ...classes.map((text) => [text.split('<')[0], (name: string) => `${name}.${text}`] as const),
  ];
  const lines = [
    ...Object.entries(packages).map(
      ([name, path]) => `import * as ${name} from ${JSON.stringify(`${path}/index.js`)};`,
    ),
    ...['Old', 'New'].map(
      (name) =>
        `interface ${name}Types { ${types.map((text) => `${text.split('<')[0]}: ${name}.${text}`).join('; ')} }`,
    ),
    HELPERS,
    ...owners.flatMap(([where, of], i) => [
      `export const lost${i}: never = null! as \`\${LostTypes<${of('Old')}, ${of('New')}, '${where}'>}\`;`,
      `export const narrowed${i}: never = null! as \`\${Exclude<Narrowed<${of('Old')}, ${of('Copy')}, ${of('New')}, '${where}'>, Deliberate>}\`;`,
    ]),
  ];
  writeFileSync(old.join('compare.mts'), lines.join('\n'));
  const flags = '--noEmit --strict --skipLibCheck --noErrorTruncation --module nodenext --target esnext --types node';
  const compiler = resolve('node_modules/typescript/bin/tsc');
  const { stdout, stderr } = spawnSync(process.execPath, [compiler, ...flags.split(' '), 'compare.mts'], {
    cwd: old.path,
    encoding: 'utf8',
  });
  return stdout + stderr;
}

test.for([
  ['the last release', undefined],
  ['0.12.0', EARLIER_PACKAGE],
])('this build accepts the arguments of %s', ([, file], { skip }) => {
  using old = new TemporaryDirectory();
  using copy = new TemporaryDirectory();
  [old, copy].forEach((into) => unpackLastRelease(into, skip, file));
  expect(lostArguments(old, copy, resolve('dist'))).toBe('');
});

test('the comparison finds that 0.13.0 refuses the read options of a watch', ({ skip }) => {
  using old = new TemporaryDirectory();
  using copy = new TemporaryDirectory();
  using faulty = new TemporaryDirectory();
  [old, copy].forEach((into) => unpackLastRelease(into, skip, EARLIER_PACKAGE));
  unpackLastRelease(faulty, skip, FAULTY_PACKAGE);
  expect(lostArguments(old, copy, faulty.join('dist'))).toContain('ReadOptions in Braid.watch');
});
