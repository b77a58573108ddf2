/** Lets a TLS server trust an intermediate CA without its root. */

/**
 * Call this again after `setSecureContext`. Node's servers ignore the option `allowPartialTrustChain`, and have no public way to reach
 * their context.
 */
export function trustPartialChains(server: object): void {
  type Internals = { readonly _sharedCreds?: { readonly context?: { setAllowPartialTrustChain?(): void } } };
  (server as Internals)._sharedCreds?.context?.setAllowPartialTrustChain?.();
}
