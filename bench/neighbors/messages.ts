/** The client processes of this benchmark, which are driven by messages. */
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { BenchChild } from '../child-process.ts';

export function startClient(name: 'quiet' | 'frozen', argument: string): BenchChild {
  const script = fileURLToPath(new URL(`${name}-process.ts`, import.meta.url));
  return new BenchChild(name, process.execPath, [script, argument], { ipc: true });
}

export async function nextMessage(child: BenchChild, request?: string): Promise<unknown> {
  const answered = once(child.process, 'message');
  if (request !== undefined) {
    child.process.send(request);
  }
  const message = await Promise.race([answered, child.exited]);
  return message === undefined
    ? Promise.reject(new Error(`the ${child.name} client has ended: ${child.output}`))
    : message[0];
}
