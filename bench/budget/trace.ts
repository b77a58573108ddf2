/** Follows one put through what the processes of a machine noted, on the clock that they share. */
export interface Mark {
  readonly point: string;
  readonly atUs: number;
}

export const nowUs = (): number => Number(process.hrtime.bigint() / 1000n);

type Step = readonly [stage: string, who: 'leader' | 'follower', endsAt: string];

/** The way through the quicker follower. The leader syncs its own log meanwhile; what is left of that counts as commit. */
const WAY: readonly Step[] = [
  ['client: route, encode, network', 'leader', 'client-in'],
  ['leader: decode, route', 'leader', 'client-in-done'],
  ['leader: wait for the round', 'leader', 'deputy::before-mail'],
  ['leader: propose', 'leader', 'round::after-peers'],
  ['send, network to a follower', 'follower', 'peer-in'],
  ['follower: decode, append', 'follower', 'round::before-log-write'],
  ['follower: persist', 'follower', 'round::after-log-write'],
  ['acknowledge, network to the leader', 'leader', 'peer-in'],
  ['leader: commit', 'leader', 'apply::before-write'],
  ['leader: execute', 'leader', 'deputy::after-execute'],
  ['leader: answer', 'leader', 'client-out'],
];

export const POINTS: ReadonlySet<string> = new Set(WAY.map(([, , point]) => point));
export const STAGES: readonly string[] = [...WAY.map(([stage]) => stage), 'network, client: decode'];

/**
 * Microseconds of each stage.
 * @param marks those between call and answer, in their order
 * @returns undefined if the put did not wait for this follower
 */
export function stagesOf(
  calledUs: number,
  answeredUs: number,
  marks: Readonly<Record<Step[1], readonly Mark[]>>,
): number[] | undefined {
  const spans: number[] = [];
  let fromUs = calledUs;
  for (const [, who, endsAt] of WAY) {
    const beginUs = fromUs;
    const mark = marks[who].find(({ point, atUs }) => point === endsAt && atUs >= beginUs);
    if (mark === undefined) {
      return undefined;
    }
    spans.push(mark.atUs - fromUs);
    fromUs = mark.atUs;
  }
  return [...spans, answeredUs - fromUs];
}
