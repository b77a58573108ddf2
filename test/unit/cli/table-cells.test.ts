/** The conversions of `braid table`: patterns, typed cells and displayed values. */
import { expect, test } from 'vitest';
import { displayJson } from '../../../src/base/display-json.ts';
import { parsePattern } from '../../../src/cli/table/arguments.ts';
import { jsonOfCell, typeOfJson } from '../../../src/cli/table/cells.ts';
import { ANY } from '../../../src/client/kv/array-key.ts';

test.each([
  ["['shop', *, 'orders']", ['shop', ANY, 'orders']],
  ['\\["*", "a, b", -7, true]', ['*', 'a, b', -7, true]],
])('the pattern %s', (text, parts) => {
  expect(parsePattern(text)).toEqual(parts);
});

test.each(['[]', 'shop', '[shop]', '["a" "b"]', '["a",]', '["a"', '["a]', '[a*]'])('%s is not a pattern', (text) => {
  expect(() => parsePattern(text)).toThrow('is not an array');
});

test.each([
  ['string', '007', '"007"'],
  ['integer', '-12', '-12'],
  ['integer', '1.5', undefined],
  ['integer', '1,000', undefined],
  ['integer', '9007199254740993', undefined],
  ['bigint', '9007199254740993', '9007199254740993'],
  ['float', '1.50', '1.5'],
  ['float', '1,5', undefined],
  ['boolean', 'false', 'false'],
  ['boolean', 'yes', undefined],
  ['date', '2030-01-31', '"2030-01-31T00:00:00.000Z"'],
  ['date', '2030-01-31T12:00+02:00', '"2030-01-31T10:00:00.000Z"'],
  ['date', '2030-01-31T12:00', undefined],
  ['date', '2030-02-30', undefined],
  ['date', '01/02/2030', undefined],
  ['json', '{ "a": 1.10 }', '{"a":1.10}'],
  ['json', '{', undefined],
] as const)('the %s cell %s is %s', (type, cell, text) => {
  expect(jsonOfCell(type, cell)).toBe(text);
});

test('an exported column has a type that keeps every digit', () => {
  const texts = ['"1"', '1', '1.5', '1.50', '9007199254740993', '-0', 'true', 'null', '"\\ud800"'];
  expect(texts.map(typeOfJson).join()).toBe('string,integer,float,json,json,json,boolean,json,json');
});

test('the types that JSON lacks are readable', () => {
  const value = [2n ** 64n, Buffer.of(1, 255), new Set([Number.NaN]), new Map([['a', 1]]), new Map([[1, 2]])];
  expect(displayJson(value)).toBe('[18446744073709551616,"0x01ff",["NaN"],{"a":1},[[1,2]]]');
});
