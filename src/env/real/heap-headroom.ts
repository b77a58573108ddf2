/**
 * V8 counts buffers that were allocated since the last full collection against the room by which the heap may grow. A
 * store has a small heap and passes its values through buffers, so it would collect everything several times a second.
 */
import { getHeapStatistics, setFlagsFromString } from 'node:v8';

/** Below this, a large heap would be collected too often. V8's own choice is up to 300, which ignores the store's budget. */
const GROWTH_PERCENT_MIN = 30;
/** A flood can multiply the heap within a second. */
const LOOK_MS = 250;

/** Returns by how much a heap may grow until its next full collection. */
export function growthPercent(heapBytes: number, headroomBytes: number): number {
  return Math.max(GROWTH_PERCENT_MIN, Math.round((100 * headroomBytes) / heapBytes));
}

/** V8 takes a factor, not a size, so the factor follows the heap. @returns what ends that */
export function keepHeapHeadroom(headroomBytes: number): () => void {
  const adjust = (): void =>
    setFlagsFromString(`--heap-growing-percent=${growthPercent(getHeapStatistics().used_heap_size, headroomBytes)}`);
  adjust();
  const timer = setInterval(adjust, LOOK_MS).unref();
  return () => clearInterval(timer);
}
