/** The callbacks of every kind of stream. Each does nothing until the owner of the stream replaces it. */
import type { StreamEnd } from '../env/net.ts';

export const ignore = (): void => undefined;

export class StreamCallbacks<Message = Uint8Array> {
  onMessage: (message: Message) => void = ignore;
  onHalfClose: () => void = ignore;
  onDrain: () => void = ignore;
  onEnd: (end: StreamEnd) => void = ignore;
}
