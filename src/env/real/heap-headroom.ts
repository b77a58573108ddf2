/**
 * V8 counts buffers that were allocated since the last full collection against the room by which the heap may grow. A
 * store has a small heap and passes its values through buffers, so it would collect everything several times a second.
 */
import { getHeapStatistics, setFlagsFromString } from 'node:v8';

/** With a heap of twice the headroom V8's own judgement is as good, and that heeds the memory of the machine. */
const GROWTH_PERCENT_MIN = 50;
const LOOK_MS = 2_000;

/** By how much a heap may grow until its next full collection; 0 leaves it to V8. */
export function growthPercent(heapBytes: number, headroomBytes: number): number {
  const percent = Math.round((100 * headroomBytes) / heapBytes);
  return percent < GROWTH_PERCENT_MIN ? 0 : percent;
}

/** V8 takes a factor, not a size, so the factor follows the heap. @returns what ends that */
export function keepHeapHeadroom(headroomBytes: number): () => void {
  const adjust = (): void =>
    setFlagsFromString(`--heap-growing-percent=${growthPercent(getHeapStatistics().used_heap_size, headroomBytes)}`);
  adjust();
  const timer = setInterval(adjust, LOOK_MS).unref();
  return () => clearInterval(timer);
}
