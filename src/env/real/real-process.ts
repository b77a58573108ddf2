/** What the SDK takes from the process that it runs in. */

export const environmentVariables = (): Readonly<Record<string, string | undefined>> => process.env;

const warned = new Set<string>();

/** Emits a process warning, unless one with this code was emitted before. */
export function warnOnce(code: string, message: string): void {
  if (!warned.has(code)) {
    warned.add(code);
    process.emitWarning(message, { code });
  }
}

/** Returns the one value of this name that all copies of the package in a process share. */
export function processWide<T>(name: string, create: () => T): T {
  const shared = globalThis as Record<symbol, T | undefined>;
  return (shared[Symbol.for(`braidkv.${name}`)] ??= create());
}

/** Resolves when the system has taken the text. */
export const standardOutput = (text: string): Promise<void> =>
  new Promise((resolve, reject) => process.stdout.write(text, (error) => (error ? reject(error) : resolve())));
