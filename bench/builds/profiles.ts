/** CPU profiles of only the measured time. Node's `--cpu-prof` would include the start, the archive's base and the warm-up. */
import { cpSync, existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { type BenchChild, waitFor } from '../child-process.ts';

const SAVE_LIMIT_MS = 60_000;

/** With these flags of Node, one SIGUSR2 starts a profile, and the next one writes it into `scratch`. */
export function profilerFlags(scratch: string): string[] {
  const probe = `
    import { renameSync, writeFileSync } from 'node:fs';
    import { Session } from 'node:inspector';
    const file = ${JSON.stringify(scratch)} + '/' + process.pid;
    const session = new Session();
    let isOn = false;
    process.on('SIGUSR2', () => {
      isOn = !isOn;
      if (isOn) {
        session.connect();
        session.post('Profiler.enable');
        session.post('Profiler.start');
      } else {
        session.post('Profiler.stop', (_, { profile }) => writeFileSync(file, JSON.stringify(profile)));
        session.disconnect();
        renameSync(file, file + '.cpuprofile');
      }
    });`;
  return ['--import', `data:text/javascript,${encodeURIComponent(probe)}`];
}

/** Returns a function that ends the profiles and saves them in `target`. */
export function startProfiles(children: readonly BenchChild[], scratch: string, target: string): () => Promise<void> {
  const toggle = (): void => children.forEach((child) => child.process.kill('SIGUSR2'));
  toggle();
  return async () => {
    toggle();
    for (const { name, process } of children) {
      const file = join(scratch, `${process.pid}.cpuprofile`);
      await waitFor(`the profile of ${name}`, SAVE_LIMIT_MS, () => Promise.resolve(existsSync(file) || undefined));
      cpSync(file, join(target, `${name}.cpuprofile`));
      rmSync(file);
    }
  };
}
