/** Loads the Kafka library, which is installed only where Kafka is used. */
import type * as Library from '@platformatic/kafka';
import type * as Apis from '@platformatic/kafka/apis';
import { AppError } from '../../base/app-error.ts';

export type KafkaLibrary = typeof Library & { readonly apis: typeof Apis };

export async function loadKafkaLibrary(): Promise<KafkaLibrary> {
  try {
    return { ...(await import('@platformatic/kafka')), apis: await import('@platformatic/kafka/apis') };
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException;
    const why = code === 'ERR_MODULE_NOT_FOUND' ? 'is not installed' : `cannot be loaded: ${message}`;
    throw new AppError('Unsupported', `Kafka needs the package @platformatic/kafka, which ${why}`, {
      hint: 'run "npm install @platformatic/kafka@2" where braid is installed; add --global if braid is installed globally',
      cause,
    });
  }
}
