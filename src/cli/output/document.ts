/**
 * The machine-readable face: JSON and YAML documents. Field names are API: they may be added to, never change meaning.
 * Ids are numbers, 64-bit values decimal strings, durations end in `Ms`, sizes in `Bytes`.
 */
import { API_VERSION } from '../../documents/export.ts';
import { yamlText } from '../../documents/yaml-text.ts';

/** A document's `kind` and fields; `apiVersion` is added on output. */
export interface Document {
  readonly kind: string;
  readonly [field: string]: unknown;
}

/** A plain copy without undefined fields, bigint as text. */
function plain(value: unknown): unknown {
  if (typeof value === 'bigint') {
    return value.toString();
  }
  if (Array.isArray(value)) {
    return value.map(plain);
  }
  if (typeof value === 'object' && value !== null) {
    return Object.fromEntries(
      Object.entries(value)
        .filter(([, field]) => field !== undefined)
        .map(([name, field]) => [name, plain(field)]),
    );
  }
  return value;
}

const headed = (document: Document): unknown => plain({ apiVersion: API_VERSION, ...document });

/** Indented, ending in a line feed. */
export const toJson = (document: Document): string => `${JSON.stringify(headed(document), undefined, 2)}\n`;

/** One line, ending in a line feed; without `apiVersion` and `kind`, for rows of a stream. */
export const toJsonLine = (row: object): string => `${JSON.stringify(plain(row))}\n`;

/** Ending in a line feed. */
export const toYaml = (document: Document): string => yamlText(headed(document));

/** Like {@link toYaml}, with nothing after the colon for null, as people write it. */
export const toPlainYaml = (document: Document): string => yamlText(headed(document), true);

/** Writes one list document while its rows still come. Same text as {@link toJson} of the whole document. */
export class JsonListWriter {
  readonly #kind: string;
  #count = 0;

  constructor(kind: string) {
    this.#kind = kind;
  }

  head(): string {
    return `{\n  "apiVersion": "${API_VERSION}",\n  "kind": ${JSON.stringify(this.#kind)},\n  "items": [`;
  }

  row(row: object): string {
    const text = JSON.stringify(plain(row), undefined, 2).replaceAll('\n', '\n    ');
    return `${this.#count++ === 0 ? '' : ','}\n    ${text}`;
  }

  /** `tail` holds fields after the items, known only at the end. */
  end(tail: Readonly<Record<string, unknown>> = {}): string {
    const fields = Object.entries(tail).map(([name, value]) => {
      const text = JSON.stringify(plain(value), undefined, 2).replaceAll('\n', '\n  ');
      return `,\n  ${JSON.stringify(name)}: ${text}`;
    });
    return `${this.#count === 0 ? '' : '\n  '}]${fields.join('')}\n}\n`;
  }
}

/** The same for YAML. */
export class YamlListWriter {
  readonly #kind: string;
  #count = 0;

  constructor(kind: string) {
    this.#kind = kind;
  }

  head(): string {
    return `apiVersion: ${API_VERSION}\nkind: ${this.#kind}\nitems:`;
  }

  row(row: object): string {
    const text = yamlText([plain(row)])
      .trimEnd()
      .replaceAll('\n', '\n  ');
    return `${this.#count++ === 0 ? '\n' : ''}  ${text}\n`;
  }

  end(tail: Readonly<Record<string, unknown>> = {}): string {
    const fields = Object.keys(tail).length === 0 ? '' : yamlText(plain(tail));
    return `${this.#count === 0 ? ' []\n' : ''}${fields}`;
  }
}
