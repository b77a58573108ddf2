/** What can be chosen about an engine, for those who have to know it without loading one. */
export const ENGINES = ['level', 'lmdb'] as const;
export type EngineName = (typeof ENGINES)[number];

/** Value of `UV_THREADPOOL_SIZE` for a store process: one writer, compaction waits, and concurrent readers. */
export const THREAD_POOL_SIZE_RECOMMENDED = 16;
/** Cache of uncompressed table blocks. */
export const BLOCK_CACHE_BYTES_DEFAULT: number = 64 * 1024 * 1024;
/** The `level` package takes the size as a 32-bit number and would wrap a larger one. */
export const BLOCK_CACHE_BYTES_MAX: number = 4095 * 1024 * 1024;
/** LevelDB maps this many tables into memory. Further open tables take heap memory and a file descriptor. */
export const OPEN_TABLES_DEFAULT = 1000;
