/** Reduces a source map to what a stack trace needs, the file and the line, which takes about a sixth of the space. */
import { decode, encode } from '@jridgewell/sourcemap-codec';

/** For generated code and other packages, the file and the name of the function say enough. */
const WITHOUT_LINES = /(^|\/)(src\/gen|node_modules)\//;

export function lineMap(text) {
  const { version, sources, mappings } = JSON.parse(text);
  const hasLines = sources.map((source) => !WITHOUT_LINES.test(source));
  const lines = decode(mappings).map((segments) =>
    segments
      .filter((segment) => segment.length > 1)
      .map(([column, source, line]) => [column, source, hasLines[source] ? line : 0, 0])
      .filter(([, source, line], i, all) => i === 0 || source !== all[i - 1][1] || line !== all[i - 1][2]),
  );
  return JSON.stringify({ version, sources, names: [], mappings: encode(lines) });
}
