/** Applies the {@link UploadLimit} to the gRPC calls of one HTTP/2 connection. grpc-js reports only complete messages. */
import { constants, type Http2Session, type Http2Stream } from 'node:http2';
import { KIB } from '../../base/units.ts';
import type { CallerSocket } from './port.ts';
import { SMALL_MESSAGE_BYTES, type Upload, type UploadLimit, uploaderOf } from './upload-limit.ts';

/** One byte for compression, and four for the length. */
const HEADER_BYTES = 5;
/** A stream that is not read still fills its receive window. From so many of them, the connection gets narrow windows. */
const NARROW_FROM_STREAMS = 3;
const NARROW_WINDOW_BYTES: number = 64 * KIB;

/** Finds the boundaries of the messages in a stream. */
class MessageBoundaries {
  /** The length of the message whose body is arriving, or 0. */
  bodyBytes = 0;
  #missingBytes = 0;
  #headerBytes = 0;
  #length = 0;

  /** Returns whether the chunk completes a body. */
  take(chunk: Buffer): boolean {
    let hasCompleted = false;
    for (let at = 0; at < chunk.length;) {
      if (this.#missingBytes > 0) {
        const count = Math.min(this.#missingBytes, chunk.length - at);
        at += count;
        this.#missingBytes -= count;
        if (this.#missingBytes === 0) {
          this.bodyBytes = 0;
          hasCompleted = true;
        }
      } else {
        this.#length = this.#headerBytes === 0 ? 0 : 256 * this.#length + (chunk[at] as number);
        at++;
        if (++this.#headerBytes === HEADER_BYTES) {
          this.#headerBytes = 0;
          this.bodyBytes = this.#length;
          this.#missingBytes = this.#length;
        }
      }
    }
    return hasCompleted;
  }
}

/** Stops reading until the result is called. grpc-js resumes a stream whenever it wants a message, so that is postponed. */
function suspend(stream: Http2Stream): () => void {
  const resume = stream.resume.bind(stream);
  let isWanted = !stream.isPaused();
  stream.pause();
  stream.resume = (): Http2Stream => {
    isWanted = true;
    return stream;
  };
  return () => {
    Reflect.deleteProperty(stream, 'resume');
    if (isWanted) {
      resume();
    }
  };
}

export class Http2Uploads {
  readonly #limit: UploadLimit;
  readonly #session: Http2Session;
  readonly #wideWindowBytes: number;
  #waitingStreams = 0;
  /** The streams of a slow connection take turns, so their progress is measured together. */
  #receivedBytes = 0;
  #isNarrow = false;

  constructor(limit: UploadLimit, session: Http2Session, windowBytes: number) {
    this.#limit = limit;
    this.#session = session;
    this.#wideWindowBytes = windowBytes;
    session.on('localSettings', () => this.#adjustWindows());
  }

  /**
   * Call this after grpc-js has taken the stream.
   * @param isUnary such a call is refused instead of waiting. It has not run, and the refusal tells gRPC clients to retry.
   */
  watch(stream: Http2Stream, clientId: string | undefined, isUnary: boolean): void {
    const session = this.#session;
    const boundaries = new MessageBoundaries();
    let upload: Upload | undefined;
    let resume: (() => void) | undefined;
    const stopWaiting = (): void => {
      if (resume !== undefined) {
        resume();
        resume = undefined;
        this.#countWaiting(-1);
      }
    };
    const release = (): void => {
      if (upload !== undefined) {
        stream.off('close', stop).off('finish', stopIfWaiting);
        this.#limit.end(upload);
        upload = undefined;
      }
    };
    const stop = (): void => {
      stream.off('data', onData);
      release();
      stopWaiting();
    };
    // After the status, grpc-js discards what arrives, and the stream closes only when it has been read.
    const stopIfWaiting = (): void => resume && stop();
    const refuse = (): void => {
      stop();
      stream.removeAllListeners('data').close(constants.NGHTTP2_REFUSED_STREAM);
    };
    const onData = (chunk: Buffer): void => {
      this.#receivedBytes += chunk.length;
      if (boundaries.take(chunk)) {
        release();
      }
      const bytes = boundaries.bodyBytes;
      if (bytes <= SMALL_MESSAGE_BYTES || upload !== undefined || stream.destroyed || session.destroyed) {
        return;
      }
      const uploader = uploaderOf((session.socket as CallerSocket).caller, clientId, session);
      upload = {
        uploader,
        bytes,
        onAdmitted: stopWaiting,
        progress: () => (stream.isPaused() ? undefined : this.#receivedBytes),
        drop: isUnary ? refuse : () => session.destroy(),
      };
      stream.on('close', stop).on('finish', stopIfWaiting);
      if (this.#limit.begin(upload)) {
        return;
      }
      if (isUnary) {
        refuse();
      } else if (stream.writableFinished) {
        stop();
      } else {
        resume = suspend(stream);
        this.#countWaiting(1);
      }
    };
    stream.on('data', onData);
  }

  #countWaiting(change: 1 | -1): void {
    this.#waitingStreams += change;
    this.#adjustWindows();
  }

  #adjustWindows(): void {
    const session = this.#session;
    const isNarrow = this.#waitingStreams >= (this.#isNarrow ? 1 : NARROW_FROM_STREAMS);
    // Node breaks a connection with too many unacknowledged settings.
    if (isNarrow !== this.#isNarrow && !session.destroyed && !session.pendingSettingsAck) {
      this.#isNarrow = isNarrow;
      session.settings({ initialWindowSize: isNarrow ? NARROW_WINDOW_BYTES : this.#wideWindowBytes });
    }
  }
}
