/**
 * One direction of one proxied connection. Bytes keep their order and none is ever left out: a stream that went on behind
 * a hole would be damage, which no lost packet causes.
 */
import type { Socket } from 'node:net';
import type { Disturbance } from './network.ts';
import { Line } from './line.ts';

const DRIP_MS = 100;
/** Beyond this the sender has to wait, as behind a full window. */
const HELD_BYTES_MAX = 1024 * 1024;

/** All flows from one machine to another, on the connections that one of the two has opened. */
export class Wire {
  readonly #flows: Set<Flow> = new Set();
  disturbance: Disturbance | undefined;
  toll = 0;
  readonly line: Line;

  constructor(line: Line = new Line()) {
    this.line = line;
  }

  carry(from: Socket, to: Socket): void {
    const flow = new Flow(this, from, to);
    this.#flows.add(flow);
    to.on('close', () => this.#flows.delete(flow));
  }

  disturb(disturbance: Disturbance): void {
    this.disturbance = disturbance;
    if (disturbance.type === 'reset' && disturbance.chance === 1) {
      this.#flows.forEach((flow) => (this.toll += Number(flow.reset())));
    }
  }

  /** @returns the toll */
  heal(): number {
    const { disturbance, toll } = this;
    this.disturbance = undefined;
    this.toll = 0;
    for (const flow of this.#flows) {
      flow.heal(disturbance?.type === 'cut');
    }
    return toll;
  }
}

class Flow {
  readonly #wire: Wire;
  readonly #from: Socket;
  readonly #to: Socket;
  readonly #held: { bytes: Uint8Array; readonly atMs: number }[] = [];
  #heldBytes = 0;
  #timer: NodeJS.Timeout | undefined;

  constructor(wire: Wire, from: Socket, to: Socket) {
    this.#wire = wire;
    this.#from = from;
    this.#to = to;
    from.on('data', (bytes: Uint8Array) => this.#take(bytes));
    from.on('error', () => undefined).on('close', () => this.#pass());
    to.on('drain', () => this.#pass());
    to.on('close', () => clearTimeout(this.#timer));
  }

  heal(isHeldLost: boolean): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    if (isHeldLost && this.#held.length > 0) {
      this.reset();
    } else {
      this.#pass();
    }
  }

  /** Returns whether the connection was open. */
  reset(): boolean {
    const wasOpen = this.#to.readyState === 'open';
    for (const socket of [this.#from, this.#to]) {
      if (socket.readyState === 'open') {
        socket.resetAndDestroy();
      } else {
        socket.destroy();
      }
    }
    return wasOpen;
  }

  #take(bytes: Uint8Array): void {
    const { disturbance } = this.#wire;
    if (disturbance !== undefined && !('chance' in disturbance)) {
      this.#wire.toll += bytes.length;
    } else if (disturbance?.rng.chance(disturbance.chance) === true) {
      this.#wire.toll++;
      if (disturbance.type === 'reset') {
        this.reset();
        return;
      }
      const at = disturbance.rng.below(bytes.length);
      bytes[at] = (bytes[at] as number) ^ (1 << disturbance.rng.below(8));
    }
    this.#held.push({ bytes, atMs: this.#wire.line.carry(bytes.length, performance.now()) });
    this.#heldBytes += bytes.length;
    this.#pass();
  }

  #pass(): void {
    const { disturbance } = this.#wire;
    const isBlocked = disturbance?.type === 'cut' || disturbance?.type === 'stall' || this.#to.destroyed;
    for (
      let head = this.#held[0];
      head !== undefined && !isBlocked && this.#timer === undefined;
      head = this.#held[0]
    ) {
      const earlyMs = head.atMs + (disturbance?.type === 'delay' ? disturbance.ms : 0) - performance.now();
      if (earlyMs > 0) {
        this.#passAfter(earlyMs);
        break;
      }
      let piece = head.bytes;
      if (disturbance?.type === 'drip') {
        piece = piece.subarray(0, Math.ceil((disturbance.bytesPerSecond * DRIP_MS) / 1000));
        this.#passAfter(DRIP_MS);
      }
      this.#to.write(piece);
      this.#heldBytes -= piece.length;
      head.bytes = head.bytes.subarray(piece.length);
      if (head.bytes.length === 0) {
        this.#held.shift();
      }
    }
    if (this.#from.destroyed && this.#held.length === 0 && !isBlocked) {
      this.#to.destroySoon();
    } else if (this.#heldBytes > HELD_BYTES_MAX + this.#wire.line.travellingBytes || this.#to.writableNeedDrain) {
      this.#from.pause();
    } else {
      this.#from.resume();
    }
  }

  #passAfter(ms: number): void {
    this.#timer = setTimeout(() => {
      this.#timer = undefined;
      this.#pass();
    }, ms);
  }
}
