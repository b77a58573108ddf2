import { expect, test } from 'vitest';
import { FEATURE_LEVEL } from '../../../src/meta/feature-level.ts';
import { addressee, formatAddressee, isAddressee } from '../../../src/server/addressee.ts';

test('a program recognises its name up to the level that it understands', () => {
  for (let level = 1; level <= FEATURE_LEVEL; level++) {
    expect(isAddressee(addressee(5, level), 5)).toBe(true);
    expect(isAddressee(addressee(5, level), 50)).toBe(false);
  }
  expect(isAddressee(addressee(5, FEATURE_LEVEL + 1), 5)).toBe(false);
  for (const name of [undefined, '', '+2', 'x+2', '5+x']) {
    expect(isAddressee(name, 5)).toBe(false);
  }
});

test('a message separates the id from the feature level', () => {
  expect([addressee(4, 10), '4', undefined].map(formatAddressee)).toEqual(['4 (feature level 10)', '4', '?']);
});
