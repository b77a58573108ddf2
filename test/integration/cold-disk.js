/**
 * Loaded into a store to make its blocking reads look like reads from a disk, so that it reads ahead. The few files of a test
 * never leave the page cache. It reports the first read-ahead on stderr.
 */
// The store has its own copy of `classic-level`, but shares the base class.
import { AbstractLevel } from 'abstract-level';

const READ_MS = 2;
const neverSet = new Int32Array(new SharedArrayBuffer(4));
const { getSync, getMany } = AbstractLevel.prototype;
const { resourceUsage } = process;
let reads = 0;
let hasReported = false;

AbstractLevel.prototype.getSync = function (...args) {
  reads++;
  Atomics.wait(neverSet, 0, 0, READ_MS);
  return getSync.apply(this, args);
};
process.resourceUsage = () => ({ ...resourceUsage(), fsRead: reads });

AbstractLevel.prototype.getMany = function (...args) {
  if (!hasReported && new Error().stack.includes('#readPart')) {
    hasReported = true;
    process.stderr.write('read ahead\n');
  }
  return getMany.apply(this, args);
};
