import { expect, test } from 'vitest';
import { withEnvironment } from '../../../src/client/core/environment-options.ts';

const variables = { BRAID_PD: 'a:1,b:1', BRAID_TLS_CA: 'ca', BRAID_TLS_CERT: 'cert', BRAID_TLS_KEY: 'key' };

test('the variables apply only without the option pd, and the option tls wins over them', () => {
  expect(withEnvironment({ name: 'n' }, variables)).toEqual({
    name: 'n',
    pd: 'a:1,b:1',
    tls: { ca: 'ca', cert: 'cert', key: 'key' },
  });
  expect(withEnvironment({ pd: 'c:1' }, variables)).toEqual({ pd: 'c:1' });
  expect(withEnvironment({ tls: { ca: 'own' } }, variables)).toEqual({ pd: 'a:1,b:1', tls: { ca: 'own' } });
});

test('empty variables are not set, and a certificate needs a CA', () => {
  expect(withEnvironment({}, { BRAID_PD: '', BRAID_TLS_CA: '' })).toEqual({ pd: '127.0.0.1:2379' });
  expect(() => withEnvironment({}, { BRAID_TLS_CERT: 'cert' })).toThrow('BRAID_TLS_CERT requires BRAID_TLS_CA');
});
