/** What the exit code says when the reader of standard output goes away, as in `braid ... | head`. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { ReaderGoneError } from '../../../src/cli/io.ts';
import { COMMON_MODES } from '../../../src/cli/output/mode.ts';
import { backupDirectory, ENTRIES, RULE, World } from './backup-world.ts';
import { runAlone } from './harness.ts';

const { fresh, backupOf } = backupDirectory();
const CLOSED = { outputError: new ReaderGoneError() };

test.each(['backup -', 'ctl export', 'ctl export -o json', 'import - --key-column id --dry-run --print'])(
  'the copy that "%s" prints is a failure if it is cut short',
  async (command) => {
    const world = Object.assign(new World(ENTRIES), { documents: [RULE] });
    const { code, stderr } = await world.run(command.split(' '), { ...CLOSED, stdin: 'id,v\n1,2\n' });
    expect([code, stderr]).toEqual([1, expect.stringContaining('the output is incomplete')]);
  },
);

test.each(COMMON_MODES)('a report that nobody reads does not change the exit code (%s)', async (mode) => {
  const output = ['-o', mode];
  expect(await new World(ENTRIES).run(['backup', fresh(), ...output], CLOSED)).toMatchObject({ code: 0 });
  const dir = await backupOf(new World(ENTRIES));
  expect(await new World({ a: 'mine' }).run(['restore', dir, '--dry-run', ...output], CLOSED)).toMatchObject({
    code: 3,
  });
  rmSync(join(dir, 'range-000001.braid'));
  expect(await runAlone(['backup', 'verify', dir, ...output], CLOSED)).toMatchObject({ code: 5 });
  const partly = { ...CLOSED, stdin: 'id,v\n1,2\n,3\n' };
  expect(await runAlone(['import', '-', '--key-column', 'id', '--dry-run', ...output], partly)).toMatchObject({
    code: 2,
  });
});
