/**
 * Finds out whether an LMDB file holds every page that is in use. The length alone cannot tell: pages that a transaction
 * allocated and freed again are never written, so a sound file may end before its last page. LMDB cannot be asked either,
 * because a read past the end of its memory map kills the process.
 *
 * ```text
 * page     number (8) │ transaction (8) │ unused (2) │ flags (2) │ 2 × nodes (2) │ unused (2) │ offsets of the nodes (2 each)
 * node     child page (6), or size (4) and flags (2) │ key length (2) │ key │ value, or first page (8) │ unused (8) │ pages (8)
 * ```
 */
import { open } from 'node:fs/promises';

const HEADER_BYTES = 24;
const FLAGS_AT = 18;
const NODES_AT = 20;
const BRANCH = 0x01;
const LEAF = 0x02;
const NODE_HEADER_BYTES = 8;
const HAS_OVERFLOW_PAGES = 0x01;

/** Pages 0 and 1 each describe a transaction, with the roots of the tree of free pages and of the tree of data. */
const META_PAGES = 2;
const ROOTS_AT: readonly number[] = [88, 136];
const TRANSACTION_AT = 152;
const NO_ROOT = -1;

const numberAt = (page: DataView, at: number): number => Number(page.getBigInt64(at, true));

/** Reads all pages of both trees, but no large value. False also if a tree is corrupt. */
export async function hasAllUsedPages(path: string, pageBytes: number): Promise<boolean> {
  await using file = await open(path, 'r');
  const pages = Math.floor((await file.stat()).size / pageBytes);
  const read = async (number: number): Promise<DataView> => {
    const page = new DataView(new ArrayBuffer(pageBytes));
    await file.read(page, 0, pageBytes, number * pageBytes);
    return page;
  };
  const [first, second] = [await read(0), await read(1)];
  const meta = numberAt(first, TRANSACTION_AT) > numberAt(second, TRANSACTION_AT) ? first : second;
  const todo = ROOTS_AT.map((at) => numberAt(meta, at)).filter((root) => root !== NO_ROOT);
  // The count ends a walk through a corrupt tree that has a cycle.
  for (let visits = 0, number = todo.pop(); number !== undefined; number = todo.pop()) {
    const isThere = number >= META_PAGES && number < pages && ++visits < pages;
    const links = isThere ? linksOf(await read(number)) : undefined;
    if (links === undefined || links.overflowEnd > pages) {
      return false;
    }
    todo.push(...links.children);
  }
  return true;
}

/** The pages below a branch, or the page after the last large value of a leaf. Undefined if the page is neither. */
function linksOf(page: DataView): { readonly children: number[]; readonly overflowEnd: number } | undefined {
  const kind = page.getUint16(FLAGS_AT, true) & (BRANCH | LEAF);
  const children: number[] = [];
  let overflowEnd = 0;
  try {
    for (let at = 0; at < page.getUint16(NODES_AT, true); at += 2) {
      const node = HEADER_BYTES + page.getUint16(HEADER_BYTES + at, true);
      if (kind === BRANCH) {
        children.push(page.getUint32(node, true) + 2 ** 32 * page.getUint16(node + 4, true));
      } else if ((page.getUint16(node + 4, true) & HAS_OVERFLOW_PAGES) !== 0) {
        const value = node + NODE_HEADER_BYTES + page.getUint16(node + 6, true);
        overflowEnd = Math.max(overflowEnd, numberAt(page, value) + numberAt(page, value + 16));
      }
    }
  } catch {
    // An offset leads out of the page.
    return undefined;
  }
  return kind === BRANCH || kind === LEAF ? { children, overflowEnd } : undefined;
}
