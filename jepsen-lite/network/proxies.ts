/** Machines on the loopback interface, with a TCP proxy for each ordered pair of them. It needs no privileges. */
import { connect, createServer } from 'node:net';
import { Wire } from './flow.ts';
import { CLIENTS, type Direction, type Disturbance, type Network, oneWay, type Toll } from './network.ts';
import { listen, LOOPBACK, reservePorts } from './ports.ts';
import { Line } from './line.ts';

const TOLLS: Readonly<Record<Disturbance['type'], string>> = {
  cut: 'bytes never arrived',
  stall: 'bytes were held back',
  delay: 'bytes were delayed',
  drip: 'bytes had to drip',
  reset: 'connections were reset',
  flip: 'bits were flipped',
};

export class Proxies implements Network {
  readonly #ports: ReadonlyMap<string, number>;
  readonly #detours = new Map<string, Record<string, string>>();
  readonly #wires = new Map<string, Wire>();
  readonly #lines = new Map<string, Line>();

  private constructor(ports: ReadonlyMap<string, number>) {
    this.#ports = ports;
  }

  /** @param isProxied false for a run that disturbs no link, and so need not pay for proxies */
  static async open(machines: readonly string[], isProxied: boolean): Promise<Proxies> {
    const ports = await reservePorts(machines.length);
    const network = new Proxies(new Map(machines.map((name, i) => [name, ports[i] as number])));
    for (const link of isProxied ? oneWay([...machines, CLIENTS], machines) : []) {
      await network.#addProxy(link);
    }
    return network;
  }

  async #addProxy([from, to]: Direction): Promise<void> {
    const proxy = createServer({ noDelay: true }, (caller) => {
      const callee = connect({ host: LOOPBACK, port: this.#ports.get(to) as number, noDelay: true });
      this.#wire([from, to, from]).carry(caller, callee);
      this.#wire([to, from, from]).carry(callee, caller);
    });
    this.#detours.set(from, { ...this.detoursOf(from), [this.addressOf(to)]: `${LOOPBACK}:${await listen(proxy)}` });
  }

  #wire(direction: Direction): Wire {
    const wire = this.#wires.get(direction.join()) ?? new Wire(this.lineOf(direction));
    this.#wires.set(direction.join(), wire);
    return wire;
  }

  lineOf([from, to]: Direction): Line {
    const line = this.#lines.get(`${from},${to}`) ?? new Line();
    this.#lines.set(`${from},${to}`, line);
    return line;
  }

  addressOf(machine: string): string {
    return `${LOOPBACK}:${this.#ports.get(machine)}`;
  }

  prefixOf(): readonly string[] {
    return [];
  }

  detoursOf(machine: string): Readonly<Record<string, string>> {
    return this.#detours.get(machine) ?? {};
  }

  disturb(directions: readonly Direction[], disturbance: Disturbance): () => Toll {
    const wires = directions.flatMap(([from, to, caller]) =>
      (caller === undefined ? [from, to] : [caller]).map((one) => this.#wire([from, to, one])),
    );
    for (const wire of wires) {
      wire.disturb(disturbance);
    }
    return () => ({ count: wires.reduce((sum, wire) => sum + wire.heal(), 0), of: TOLLS[disturbance.type] });
  }
}
