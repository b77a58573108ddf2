/** A value that follows a function through its awaits and callbacks. */
export interface AsyncContext<T> {
  run<R>(value: T, body: () => R): R;
  current(): T | undefined;
}
