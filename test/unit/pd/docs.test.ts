/** docs/operating/documents.md explains the words of documents, and shows examples that exist. */
import { readFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { ASSIGNMENT_TYPES } from '../../../src/pd/documents/resource.ts';

const documents = readFileSync(new URL('../../../docs/operating/documents.md', import.meta.url), 'utf8');

describe('docs/operating/documents.md', () => {
  test('explains every type of Assignment and status of a pod', () => {
    const words = [...ASSIGNMENT_TYPES, 'starting', 'follower', 'primary', 'proxy', 'unassigning'];
    expect(words.filter((word) => !documents.includes(`\`${word}\``))).toEqual([]);
  });

  test('names examples that exist', () => {
    const names = new Set([...documents.matchAll(/examples\/([\w-]+\.yaml)/g)].map(([, name]) => name as string));
    expect(names.size).toBeGreaterThan(6);
    for (const name of names) {
      expect(readFileSync(new URL(`../../../examples/${name}`, import.meta.url), 'utf8')).toContain('metadata:');
    }
  });
});
