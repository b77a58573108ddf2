/** Storage for backups: the interface of an object store, and its implementations. */
export { DirectoryStore } from './directory.ts';
export { WrongKeyError } from './encrypted.ts';
export { type LocationOptions, openLocation } from './location.ts';
export {
  listAll,
  mayHaveSize,
  type ObjectContent,
  type ObjectInfo,
  ObjectNotFoundError,
  ObjectReadError,
  type ObjectStore,
  ObjectWriteError,
  readWhole,
} from './object-store.ts';
