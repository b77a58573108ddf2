/** Lets braid build without the optional package. The compiler uses a pattern only if it cannot find the package itself. */
declare module 'lmdb*' {
  export function open(options: object): object;
}
