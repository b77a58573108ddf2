import { describe, expect, test, vi } from 'vitest';
import { onAbort } from '../../../src/base/abort.ts';

describe('waiting for a signal of somebody else', () => {
  test('all who wait share one listener, which goes with the last of them', () => {
    const controller = new AbortController();
    const add = vi.spyOn(controller.signal, 'addEventListener');
    const remove = vi.spyOn(controller.signal, 'removeEventListener');
    const called: number[] = [];
    const forget = [1, 2, 3].map((n) => onAbort(controller.signal, () => called.push(n)));
    forget[1]?.();
    expect([add.mock.calls.length, remove.mock.calls.length]).toEqual([1, 0]);
    forget[0]?.();
    forget[2]?.();
    expect(remove).toHaveBeenCalledTimes(1);
    controller.abort();
    expect(called).toEqual([]);
  });

  test('whoever still waits is told once, also when one of them makes another leave', () => {
    const controller = new AbortController();
    const called: number[] = [];
    onAbort(controller.signal, () => {
      called.push(1);
      forget();
    });
    const forget = onAbort(controller.signal, () => called.push(2));
    onAbort(controller.signal, () => called.push(3));
    controller.abort();
    controller.abort();
    expect(called).toEqual([1, 3]);
  });
});
