/** The adapters with their real host libraries. They share one cluster of real processes, because a start takes seconds. */
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { BraidStore } from '../../../src/adapters/express-session.ts';
import { KeyvBraid } from '../../../src/adapters/keyv.ts';
import { BraidLevel } from '../../../src/adapters/level/index.ts';
import { braidDriver } from '../../../src/adapters/unstorage.ts';
import { type Braid, utf8 } from '../../../src/index.ts';
import { TestCluster } from '../cluster.ts';
import { differentialTests } from './differential.ts';
import { sessionTests } from './express-session.ts';
import { keyvTests } from './keyv.ts';
import { levelTests } from './level.ts';
import type { Setting } from './setting.ts';
import { unstorageTests } from './unstorage.ts';

const setting = {} as Setting;
let first: Braid;
let second: Braid;
let testCount = 0;

beforeAll(async () => {
  setting.cluster = await TestCluster.start({ stores: 1 });
  first = await setting.cluster.client({ timeoutMs: 60_000 });
  second = await setting.cluster.client({ timeoutMs: 60_000 });
});

afterAll(() => setting.cluster[Symbol.asyncDispose]());

// Some tests of Keyv's suite do not await their writes, which must not reach the next test.
beforeEach(() => {
  const prefix = `${testCount++}/`;
  setting.prefix = prefix;
  setting.db = first.sub(prefix).withCodec({ key: utf8, value: utf8 });
  setting.other = second.sub(prefix).withCodec({ key: utf8, value: utf8 });
});

test('invalid arguments are refused when an adapter is created', () => {
  const { db } = setting;
  expect(() => new BraidLevel('./data' as never)).toThrow('needs a connection');
  expect(() => new BraidStore({ client: db } as never)).toThrow('needs a connection');
  expect(() => new KeyvBraid(db, { prefix: '' })).toThrow('not empty');
  expect(() => new BraidStore(db, { ttl: 60 } as never)).toThrow('no option "ttl"');
  expect(() => new BraidStore(db, { ttlMs: 0 })).toThrow('positive');
  expect(() => braidDriver(db, { ttl: '60' as never })).toThrow('number of seconds');
  expect(() => braidDriver({} as never)).toThrow('at least one PD endpoint');
  expect(() => braidDriver({ pd: setting.cluster.pdAddress, base: 'a' } as never)).toThrow('no option "base"');
});

describe('Keyv', () => keyvTests(setting));
describe('unstorage', () => unstorageTests(setting));
describe('abstract-level', () => levelTests(setting));
describe('random calls', () => differentialTests(setting));
describe('express-session', () => sessionTests(setting));
