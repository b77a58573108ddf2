/**
 * Counters, gauges and histograms of a process, and their Prometheus text form (exposition format 0.0.4). Updating one
 * costs an addition; everything else happens when somebody asks. No label holds a region, a key or a client.
 */
import { assert } from '../base/assert.ts';
import { LatencyHistogram, oneEach } from '../base/histogram.ts';
import type { StatusPage } from './status-server.ts';

export type Labels = Readonly<Record<string, string>>;
export type Samples<T = number> = readonly (readonly [Labels, T])[];

/** Prometheus treats older samples as missing. */
const SCRAPE_INTERVAL_MAX_MS = 300_000;

interface Family {
  readonly help: string;
  readonly type: 'counter' | 'gauge' | 'histogram';
  readonly values?: () => Samples;
  readonly durations?: () => Samples<LatencyHistogram>;
  lines(name: string): readonly string[];
}

function line(name: string, labels: Labels, value: number): string {
  const parts = Object.entries(labels).map(
    ([label, text]) => `${label}="${text.replaceAll('\\', '\\\\').replaceAll('"', '\\"').replaceAll('\n', '\\n')}"`,
  );
  return `${name}${parts.length === 0 ? '' : `{${parts.join(',')}}`} ${value}`;
}

const boundText = (ms: number): string => (ms === Infinity ? '+Inf' : String(Number((ms / 1000).toPrecision(6))));

/** The names of a record as values of one label. */
export const by = <T>(label: string, values: Readonly<Record<string, T>>, more: Labels = {}): Samples<T> =>
  Object.entries(values).map(([name, value]) => [{ ...more, [label]: name }, value]);

/** Without labels; nothing while it is not known. */
export const only = <T>(value: T | undefined): Samples<T> => (value === undefined ? [] : [[{}, value]]);

/** Calls that nobody has made would only lengthen the text. */
export const used = (samples: Samples<LatencyHistogram>): Samples<LatencyHistogram> =>
  samples.filter(([, { count }]) => count > 0);

export class Counter {
  value = 0;

  add(amount = 1): void {
    this.value += amount;
  }
}

export class Metrics {
  #lastPageMs = -Infinity;
  readonly #families = new Map<string, Family>();
  readonly #shared = new Map<() => unknown, unknown>();

  #add(name: string, family: Family): void {
    assert(/^braid_[a-z0-9_]+$/.test(name), 'metric names start with braid_', { name });
    assert(!this.#families.has(name), 'a metric has one owner', { name });
    this.#families.set(name, family);
  }

  #addValues(type: Family['type'], name: string, help: string, read: () => Samples): void {
    this.#add(name, {
      help,
      type,
      values: read,
      lines: (as) => read().map(([labels, value]) => line(as, labels, value)),
    });
  }

  /** For what several metrics need and takes long to find: it is read once for each page. */
  shared<T>(read: () => T): () => T {
    return () => {
      if (!this.#shared.has(read)) {
        this.#shared.set(read, read());
      }
      return this.#shared.get(read) as T;
    };
  }

  /** Values read when somebody asks. */
  gauge(name: string, help: string, read: () => Samples): void {
    this.#addValues('gauge', name, help, read);
  }

  /** Counts that others keep. */
  totals(name: string, help: string, read: () => Samples): void {
    this.#addValues('counter', name, help, read);
  }

  /** Histograms that others keep; printed in seconds. */
  durations(name: string, help: string, read: () => Samples<LatencyHistogram>): void {
    const lines = (as: string): string[] =>
      read().flatMap(([labels, histogram]) => [
        ...histogram.buckets().map(([ms, count]) => line(`${as}_bucket`, { ...labels, le: boundText(ms) }, count)),
        line(`${as}_sum`, labels, histogram.sumMs / 1000),
        line(`${as}_count`, labels, histogram.count),
      ]);
    this.#add(name, { help, type: 'histogram', durations: read, lines });
  }

  /** Counters that differ in one label. */
  counters<L extends string>(
    name: string,
    help: string,
    label: string,
    values: readonly L[],
  ): Readonly<Record<L, Counter>> {
    const counters = oneEach(values, () => new Counter());
    this.totals(name, help, () => by<Counter>(label, counters).map(([labels, { value }]) => [labels, value]));
    return counters;
  }

  histograms<L extends string>(
    name: string,
    help: string,
    label: string,
    values: readonly L[],
  ): Readonly<Record<L, LatencyHistogram>> {
    const histograms = oneEach(values, () => new LatencyHistogram());
    this.durations(name, help, () => used(by(label, histograms)));
    return histograms;
  }

  /** Reads one counter or gauge. The result is empty if this process does not have the metric. */
  valuesOf(name: string): Samples {
    return this.#readAlone(this.#families.get(name)?.values);
  }

  durationsOf(name: string): Samples<LatencyHistogram> {
    return this.#readAlone(this.#families.get(name)?.durations);
  }

  #readAlone<T>(read: (() => Samples<T>) | undefined): Samples<T> {
    try {
      return read?.() ?? [];
    } finally {
      this.#shared.clear();
    }
  }

  text(): string {
    try {
      const lines = [...this.#families].flatMap(([name, family]) => [
        `# HELP ${name} ${family.help}`,
        `# TYPE ${name} ${family.type}`,
        ...family.lines(name),
      ]);
      return `${lines.join('\n')}\n`;
    } finally {
      this.#shared.clear();
    }
  }

  page(monoMs: number): StatusPage {
    this.#lastPageMs = monoMs;
    return { contentType: 'text/plain; version=0.0.4; charset=utf-8', body: this.text() };
  }

  /** Whether a monitoring system seems to read the page. */
  isScraped(monoMs: number): boolean {
    return monoMs - this.#lastPageMs <= SCRAPE_INTERVAL_MAX_MS;
  }
}
