/** Counts the bytes of the buffers that the product allocates. `program.ts` redirects those allocations to the global defined here. */
type Allocate = (first: unknown, second: unknown, third: unknown) => { readonly byteLength: number };
type Constructor = new (...args: Parameters<Allocate>) => ReturnType<Allocate>;

export const allocated = { bufferBytes: 0 };

const counted =
  (allocate: Allocate): Allocate =>
  (first, second, third) => {
    const buffer = allocate(first, second, third);
    // A view of an existing buffer has no bytes of its own.
    allocated.bufferBytes += first instanceof ArrayBuffer ? 0 : buffer.byteLength;
    return buffer;
  };

const countedBuffers: Record<string, Allocate> = {};
for (const name of ['alloc', 'allocUnsafe', 'allocUnsafeSlow', 'concat', 'from'] as const) {
  countedBuffers[name] = counted((Buffer[name] as Allocate).bind(Buffer));
}
for (const name of Object.getOwnPropertyNames(globalThis).filter((each) => /^ArrayBuffer$|\dArray$/.test(each))) {
  const Type = Reflect.get(globalThis, name) as Constructor;
  countedBuffers[name] = counted((first, second, third) => new Type(first, second, third));
}
Object.assign(globalThis, { countedBuffers });
