/**
 * Protects plain HTTP pages against DNS rebinding. A web site can make its own domain resolve to a private address and then
 * read the pages through a visitor's browser. Such a request carries the site's domain in its Host header.
 */

/** Nobody can register a name under these suffixes. Kubernetes uses `.svc` and `.cluster.local`. */
const PRIVATE_NAME = /\.(localhost|local|internal|svc|home\.arpa)$/;
const IP_ADDRESS = /^(\d{1,3}(\.\d{1,3}){3}|\[[\da-f:.]+\])$/;

const hostOf = (address: string): string => address.toLowerCase().replace(/:\d*$/, '').replace(/\.$/, '');

/**
 * Accepts IP addresses, names that cannot belong to a public site, and the names in `allowed`.
 * @param header is undefined for HTTP/1.0, which no browser uses
 * @param allowed host names, with or without a port; `*` accepts every name
 */
export function isTrustedHost(header: string | undefined, allowed: readonly string[]): boolean {
  const host = hostOf(header ?? '');
  return (
    !host.includes('.') ||
    IP_ADDRESS.test(host) ||
    PRIVATE_NAME.test(host) ||
    allowed.some((name) => name === '*' || hostOf(name) === host)
  );
}

/** @param setting the name of the setting that lists further hosts */
export const untrustedHostMessage = (setting: string): string =>
  `This server does not serve its pages under the requested host name. Use its IP address, or add the name to the setting ${setting}.`;
