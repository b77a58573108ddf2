/** The text that names a sink, such as `jsonl:./out?rotate-size=64MiB`. */
import { homedir } from 'node:os';
import { unescape } from 'node:querystring';
import { MIB } from '../../base/units.ts';
import {
  badAddress,
  COUNT,
  cutAt,
  DURATION,
  parseOptions,
  quoteUnlessSecret,
  SIZE,
  SWITCH,
  TEXT,
} from '../address-options.ts';
import { ACCESS_OPTIONS, type KafkaAddress, parseKafkaPlace, TOPIC } from '../kafka/address.ts';

const FORMS = 'write stdout, jsonl:DIRECTORY, kafka://HOST:9092/TOPIC or the http(s) URL of a webhook';
const ESCAPES = 'in a user or password, write # as %23, ? as %3F and / as %2F';
const ROTATE_BYTES = 128 * MIB;
const ROTATE_MS = 3_600_000;
const WEBHOOK_MS = 30_000;
const WEBHOOK_RECORDS = 500;

interface Target<Kind extends string> {
  readonly kind: Kind;
  /** Whether it gets the records that are no changes; undefined leaves that to the format. */
  readonly hasControl: boolean | undefined;
}

export interface FileTarget extends Target<'jsonl'> {
  readonly directory: string;
  readonly rotateBytes: number;
  readonly rotateMs: number;
}

export interface TopicTarget extends Target<'kafka'> {
  readonly address: KafkaAddress;
  readonly topic: string;
  readonly partitions: number | undefined;
  readonly controlTopic: string | undefined;
  readonly hasTombstones: boolean;
}

export interface WebhookTarget extends Target<'webhook'> {
  readonly url: string;
  /** Names the webhook in messages, without its secrets. */
  readonly name: string;
  /** `name:password` */
  readonly user: string | undefined;
  readonly tokenFile: string | undefined;
  readonly timeoutMs: number;
  readonly batch: number;
  /** The body of a request is one record instead of an array. */
  readonly isSingle: boolean;
}

export type SinkTarget = Target<'stdout'> | FileTarget | TopicTarget | WebhookTarget;

function fileTarget(path: string, query: string): FileTarget {
  const options = parseOptions(
    query,
    { 'rotate-size': SIZE, 'rotate-every': DURATION, control: SWITCH },
    'the jsonl sink',
  );
  // Shells leave a tilde in the middle of a word alone.
  const directory = path.replace(/^\/\//, '').replace(/^~(?=\/|$)/, () => homedir());
  if (directory === '') {
    throw badAddress('the jsonl sink needs a directory', 'write jsonl:./out, or stdout to see the lines');
  }
  return {
    kind: 'jsonl',
    directory,
    rotateBytes: options['rotate-size'] ?? ROTATE_BYTES,
    rotateMs: options['rotate-every'] ?? ROTATE_MS,
    hasControl: options.control,
  };
}

function topicTarget(place: string, query: string): TopicTarget {
  const options = parseOptions(
    query,
    { partitions: COUNT, tombstones: SWITCH, 'control-topic': TOPIC, ...ACCESS_OPTIONS },
    'the Kafka sink',
  );
  const { address, path } = parseKafkaPlace(place, options);
  const topic = TOPIC.parse(path);
  if (topic === undefined) {
    throw badAddress(`the Kafka sink needs a topic of ${TOPIC.expected}`, 'write kafka://HOST:9092/TOPIC');
  }
  const { partitions, tombstones = false, 'control-topic': controlTopic } = options;
  return {
    kind: 'kafka',
    address,
    topic,
    partitions,
    controlTopic,
    hasTombstones: tombstones,
    hasControl: controlTopic !== undefined,
  };
}

/** The query belongs to the receiver, so options stand in the fragment, which is never sent. */
function webhookTarget(text: string): WebhookTarget {
  const [place, fragment] = cutAt(text, '#');
  // An option can have an @ only in its value.
  if (fragment.split('&').some((option) => cutAt(option, '=')[0].includes('@'))) {
    throw badAddress('the user or password of the webhook contains a #', ESCAPES);
  }
  if (!/^https?:\/\//i.test(place) || !URL.canParse(place)) {
    throw badAddress('the webhook is not an http or https URL', `write https://HOST/PATH; ${ESCAPES}`);
  }
  const options = parseOptions(
    fragment,
    { 'token-file': TEXT, timeout: DURATION, batch: COUNT, single: SWITCH, control: SWITCH },
    'the webhook',
  );
  const { single: isSingle = false, batch = isSingle ? 1 : WEBHOOK_RECORDS } = options;
  if (isSingle && batch > 1) {
    throw badAddress('single and batch of the webhook cannot be used together', 'omit one of them');
  }
  const { origin, pathname, search, username, password } = new URL(place);
  return {
    kind: 'webhook',
    url: origin + pathname + search,
    // Paths and queries are often secret. Before a later @, the origin may be the start of a password that was not escaped.
    name: (pathname + search + fragment).includes('@') ? 'the webhook' : `the webhook at ${origin}`,
    user: username + password === '' ? undefined : unescape(`${username}:${password}`),
    tokenFile: options['token-file'],
    timeoutMs: options.timeout ?? WEBHOOK_MS,
    batch,
    isSingle,
    hasControl: options.control ?? false,
  };
}

/** Opens nothing. @throws AppError `InvalidArgument`, with the right form as its hint */
export function parseSink(text: string): SinkTarget {
  const [place, query] = cutAt(text, '?');
  const [scheme, rest] = cutAt(place, ':');
  if (/^(stdout:?|-)$/i.test(place)) {
    return { kind: 'stdout', hasControl: parseOptions(query, { control: SWITCH }, 'stdout').control ?? false };
  }
  switch (scheme.toLowerCase()) {
    case 'jsonl':
      return fileTarget(rest, query);
    case 'kafka':
    case 'kafkas':
      return topicTarget(place, query);
    case 'http':
    case 'https':
    case 'webhook':
      return webhookTarget(text.replace(/^webhook:/i, ''));
    default:
      throw badAddress(`the text${quoteUnlessSecret(scheme, text)} is not a known kind of sink`, FORMS);
  }
}
