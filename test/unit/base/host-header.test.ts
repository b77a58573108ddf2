import { expect, test } from 'vitest';
import { isTrustedHost } from '../../../src/base/host-header.ts';

const ALLOWED = ['pd.example.com:2379'];

test.each([
  undefined,
  'localhost:2390',
  '127.0.0.1:2390',
  '192.0.2.7',
  '[::1]:2390',
  'pd1:2379',
  'braid-pd-0.braid-pd.default.svc:2379',
  'braid-pd.default.svc.cluster.local',
  'PD.example.com.:80',
])('%s is trusted', (host) => {
  expect(isTrustedHost(host, ALLOWED)).toBe(true);
});

test.each([
  'example.com',
  'pd.example.com.example.net',
  'xpd.example.com',
  'pd.example.co',
  'localhost.example.com:2390',
  '127.0.0.1.example.com',
  'example.notlocal',
  'svc.example.com',
])('%s is trusted only if all names are allowed', (host) => {
  expect([isTrustedHost(host, ALLOWED), isTrustedHost(host, ['*'])]).toEqual([false, true]);
});
