/** What a replica held when it was reloaded. It reaches the administrator as text, in the reason of the region's state. */

export interface DataSummary {
  readonly keys: number;
  /** Keys and values as they are stored. */
  readonly sizeBytes: number;
  /** In hex. It covers keys, values, expiries and revisions. */
  readonly checksum: string;
}

export const formatDataSummary = ({ keys, sizeBytes, checksum }: DataSummary): string =>
  `${keys} ${keys === 1 ? 'key' : 'keys'}, ${sizeBytes} bytes, checksum ${checksum}`;

/** What the replicas agreed on; undefined if the reload failed, or stores of an earlier release did it. */
export function agreedSummaryIn(reason: string): DataSummary | undefined {
  const [, keys, sizeBytes, checksum] = /^reloaded; (\d+) keys?, (\d+) bytes, checksum ([0-9a-f]+)/.exec(reason) ?? [];
  return checksum === undefined ? undefined : { keys: Number(keys), sizeBytes: Number(sizeBytes), checksum };
}
