/** Notices when certificate files change. Servers poll on a timer, and clients poll before they open a connection. */
import { readFileSync } from 'node:fs';
import type { TlsCredentials, TlsSources } from './tls-credentials.ts';
import { isPemText } from '../../base/credentials.ts';

export type CertificateChange =
  | { readonly type: 'unchanged' | 'unreadable' }
  /** Files are often replaced one after the other, so they may not match for a moment. */
  | { readonly type: 'invalid'; readonly cause: unknown }
  | { readonly type: 'renewed'; readonly credentials: TlsCredentials };

export class CertificateFiles {
  readonly #sources: TlsSources;
  readonly #load: (sources: TlsSources) => TlsCredentials;
  #content: string | undefined;
  /** A certificate that is not valid yet becomes valid without a change of its file. */
  #wasInvalid = false;

  constructor(sources: TlsSources, load: (sources: TlsSources) => TlsCredentials) {
    this.#sources = sources;
    this.#load = load;
    this.#content = this.#read();
  }

  /** Reports each change once. */
  poll(): CertificateChange {
    const content = this.#read();
    const isChanged = content !== this.#content;
    this.#content = content;
    if (content === undefined || !(isChanged || this.#wasInvalid)) {
      return { type: isChanged ? 'unreadable' : 'unchanged' };
    }
    try {
      const credentials = this.#load(this.#sources);
      this.#wasInvalid = false;
      return { type: 'renewed', credentials };
    } catch (cause) {
      this.#wasInvalid = true;
      return isChanged ? { type: 'invalid', cause } : { type: 'unchanged' };
    }
  }

  /** Returns the files as one text, or undefined if one of them cannot be read. */
  #read(): string | undefined {
    const { ca, cert, key } = this.#sources;
    try {
      return [ca, cert, key]
        .map((source) => (typeof source === 'string' && !isPemText(source) ? readFileSync(source, 'latin1') : ''))
        .join('\n');
    } catch {
      return undefined;
    }
  }
}
