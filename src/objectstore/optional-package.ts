/** Loads the packages that only users of S3 or of encryption install. */
import { AppError } from '../base/app-error.ts';

/** @param feature names what needs the package, such as `S3` */
export async function loadOptional<T>(feature: string, name: string, load: () => Promise<T>): Promise<T> {
  try {
    return await load();
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException;
    const why = code === 'ERR_MODULE_NOT_FOUND' ? 'is not installed' : `cannot be loaded: ${message}`;
    throw new AppError('Unsupported', `${feature} needs the package ${name}, which ${why}`, {
      hint: `run "npm install ${name}" where braid is installed; add --global if braid is installed globally`,
      cause,
    });
  }
}
