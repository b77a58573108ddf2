/** One direction of the link between two machines. All of their connections share its bandwidth and its queue. */

export interface LineShape {
  /** The delay in this direction, which is half of a round trip. */
  readonly delayMs: number;
  readonly bytesPerSecond: number;
}

export const LOOPBACK_SHAPE: LineShape = { delayMs: 0, bytesPerSecond: Infinity };

export class Line {
  shape: LineShape = LOOPBACK_SHAPE;
  sentBytes = 0;
  #freeAtMs = 0;

  /** Queues bytes, and returns when they arrive. */
  carry(bytes: number, nowMs: number): number {
    this.sentBytes += bytes;
    this.#freeAtMs = Math.max(this.#freeAtMs, nowMs) + (bytes * 1000) / this.shape.bytesPerSecond;
    return this.#freeAtMs + this.shape.delayMs;
  }

  /** How many bytes travel when the line is busy. A sender waits only for what exceeds them. */
  get travellingBytes(): number {
    const { delayMs, bytesPerSecond } = this.shape;
    return delayMs === 0 ? 0 : (delayMs * bytesPerSecond) / 1000;
  }
}
