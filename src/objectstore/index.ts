/** Storage for backups: the interface of an object store, and its implementations. */
export { DirectoryStore } from './directory.ts';
export {
  listAll,
  type ObjectContent,
  type ObjectInfo,
  ObjectNotFoundError,
  ObjectReadError,
  type ObjectStore,
  ObjectWriteError,
  readWhole,
} from './object-store.ts';
