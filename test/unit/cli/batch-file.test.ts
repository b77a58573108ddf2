/** The command line with which `braid lock` starts a batch file on Windows. */
import { win32 } from 'node:path';
import { expect, test } from 'vitest';
import { throughCmd } from '../../../src/cli/lock/batch-file.ts';

const FILES = ['C:\\my node\\npm', 'C:\\my node\\npm.cmd', 'C:\\my node\\node.exe', 'C:\\bin\\node.cmd'];
const env = { Path: '"C:\\my node";;C:\\bin', ComSpec: 'C:\\cmd.exe' };
const launch = (program: string, ...args: string[]) =>
  throughCmd({ program, args, env }, (path) => FILES.includes(path));

test.each(['node', 'node.exe', 'missing'])('%s is started directly', (program) => {
  expect(launch(program, 'a&b')).toEqual({ program, args: ['a&b'], env });
});

test.each([
  ['--version', '--version'],
  ['', '""'],
  ['a b&c', '"a b&c"'],
  ['%PATH%!x!^', '"%PATH%!x!^"'],
  ['" & calc', '""" & calc"'],
  ['a\\"b c\\', '"a\\\\""b c\\\\"'],
])('the argument %j of a batch file stays text', (word, quoted) => {
  expect(launch('npm', word)).toEqual({
    program: 'C:\\cmd.exe',
    args: ['/d', '/v:off', '/s', '/c', '"%LOCKED_COMMAND_LINE%"'],
    env: { ...env, LOCKED_COMMAND_LINE: `"C:\\my node\\npm.cmd" ${quoted}` },
    windowsVerbatimArguments: true,
  });
});

test('a line break in an argument of a batch file is refused', () => {
  expect(() => launch('C:\\bin\\node', 'a\nb')).toThrow('line break');
});

test('a batch file in the current folder is refused with the name that runs it', () => {
  const isHere = (path: string) => path === win32.resolve('backup.bat');
  expect(() => throughCmd({ program: 'backup.bat', args: [], env }, isHere)).toThrow('write .\\backup.bat');
  expect(throughCmd({ program: '.\\backup.bat', args: [], env }, isHere).program).toBe('C:\\cmd.exe');
});
