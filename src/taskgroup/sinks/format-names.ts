/** The forms that records can take; apart from their code, which help texts do not need. */

/** `debezium-strict` holds only what standard readers accept, and `debezium-schema` adds a schema to each such record. */
export const FORMATS = ['native', 'debezium', 'debezium-strict', 'debezium-schema', 'cloudevents'] as const;
export type Format = (typeof FORMATS)[number];

/** How bytes are written. None loses any: `json` falls back to `utf8`, and that to `base64`. */
export const ENCODINGS = ['utf8', 'json', 'base64', 'hex'] as const;
export type Encoding = (typeof ENCODINGS)[number];
