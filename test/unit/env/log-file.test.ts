import { mkdtempSync, readFileSync, renameSync, rmSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { createPinoLogger } from '../../../src/env/real/index.ts';
import { LogFile } from '../../../src/env/real/log-file.ts';

const failure = (code: string): Error => Object.assign(new Error(code), { code });

describe('the file of a log', () => {
  let root: string;

  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), 'braid-log-'));
  });

  afterEach(() => rmSync(root, { recursive: true, force: true }));

  test('a full disk costs lines, not the process, and the next line that fits says so', () => {
    const written: string[] = [];
    let isFull = false;
    const file = new LogFile(1, {
      write: (_, bytes) => {
        if (isFull) {
          throw failure('ENOSPC');
        }
        written.push(Buffer.from(bytes).toString());
        return bytes.length;
      },
    });
    file.write('one\n');
    isFull = true;
    file.write('two\n');
    file.write('three\n');
    isFull = false;
    file.write('four\n');
    expect(written).toHaveLength(3);
    expect(written[0]).toBe('one\n');
    expect(JSON.parse(written[1] ?? '')).toMatchObject({ level: 'warn', lost: 2, why: 'ENOSPC' });
    expect(written[2]).toBe('four\n');
  });

  test.each([0, 3])('a disk that fills up within a line leaves no torn line, also after %i more tries', (tries) => {
    let room = 6;
    let text = '';
    const file = new LogFile(1, {
      write: (_, bytes) => {
        if (room === 0) {
          throw failure('ENOSPC');
        }
        const taken = Math.min(room, bytes.length);
        text += Buffer.from(bytes.subarray(0, taken)).toString();
        room -= taken;
        return taken;
      },
    });
    file.write('first line\n');
    for (let i = 0; i < tries; i++) {
      file.write('again\n');
    }
    expect(text).toBe('first ');
    room = 1000;
    file.write('second line\n');
    expect(text).toBe(`first line\n${'again\n'.repeat(tries)}second line\n`);
  });

  test('the rest of a torn line does not begin the next file', () => {
    const path = join(root, 'store.log');
    let room = 6;
    const file = new LogFile(path, {
      write: (descriptor, bytes) => {
        if (room === 0) {
          throw failure('ENOSPC');
        }
        const taken = writeSync(descriptor, bytes.subarray(0, room));
        room -= taken;
        return taken;
      },
    });
    file.write('first line\n');
    file.write('second line\n');
    renameSync(path, `${path}.1`);
    file.reopen();
    room = 1000;
    file.write('third line\n');
    const [second, remark, third] = readFileSync(path, 'utf8').split('\n');
    expect([second, third]).toEqual(['second line', 'third line']);
    expect(JSON.parse(remark ?? '')).toMatchObject({ lost: 1, why: 'ENOSPC' });
  });

  test('lines for a pipe that is full wait for it', () => {
    let text = '';
    let isFull = true;
    const file = new LogFile(1, {
      write: (_, bytes) => {
        if (isFull) {
          throw failure('EAGAIN');
        }
        text += Buffer.from(bytes).toString();
        return bytes.length;
      },
    });
    file.write('one\n');
    file.write('two\n');
    isFull = false;
    file.flushSync();
    expect(text).toBe('one\ntwo\n');
  });

  test('a log to a device without room goes on', () => {
    const log = createPinoLogger({ destination: '/dev/full' });
    log.info({}, 'nobody will read this');
    log.flush();
  });

  test('a line names each field once, with its innermost value', () => {
    const path = join(root, 'logs', 'fields.log');
    const log = createPinoLogger({ destination: path, fields: { store: 1, pid: 7 } });
    log.child({ store: 2 }).child({ store: 3, region: 4 }).warn({ region: 5 }, 'once');
    expect(readFileSync(path, 'utf8')).toMatch(
      /^\{"level":"warn","time":"[^"]+","store":3,"pid":7,"region":5,"message":"once"\}\n$/,
    );
  });

  test('a renamed file is let go when the log is opened anew', () => {
    const path = join(root, 'logs', 'store.log');
    const log = createPinoLogger({ destination: path });
    log.info({}, 'before');
    renameSync(path, `${path}.1`);
    log.info({}, 'still the old file');
    log.reopen();
    log.info({}, 'after');
    expect(readFileSync(`${path}.1`, 'utf8')).toMatch(/before[^]*still the old file/);
    expect(readFileSync(path, 'utf8')).toMatch(/after/);
    expect(readFileSync(path, 'utf8')).not.toMatch(/before/);
  });
});
