/** npm only warns about an old Node.js, which would then fail with a SyntaxError somewhere in the bundles. */
import manifest from '../package.json' with { type: 'json' };

const MAJOR = Number(/\d+/.exec(manifest.engines.node)[0]);

/**
 * Returns a statement that every version of Node.js can parse.
 * @param {(message: string) => string} fail turns the expression for the message into the statements that report it
 */
export const nodeCheck = (fail) =>
  `if (parseInt(process.versions.node) < ${MAJOR}) { ${fail(`'braid needs Node.js ${MAJOR} or newer, but this is ' + process.version + '.'`)} }`;
