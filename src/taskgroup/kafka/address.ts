/** How Kafka is named: `kafka://host:9092,host:9092/topic?options`, or `kafkas://` for TLS. It never holds a secret. */
import { badAddress, cutAt, oneOf, type OptionKind, parseOptions, TEXT } from '../address-options.ts';

const DEFAULT_PORT = 9092;
const FORM = 'write kafka://host:9092,host:9092, or kafkas:// for TLS';

type Mechanism = 'PLAIN' | 'SCRAM-SHA-256' | 'SCRAM-SHA-512';

export interface BrokerAddress {
  readonly host: string;
  readonly port: number;
}

export interface KafkaAddress {
  readonly brokers: readonly BrokerAddress[];
  /** Paths of PEM files. */
  readonly tls: Readonly<Record<'ca' | 'cert' | 'key', string | undefined>> | undefined;
  readonly sasl: { readonly mechanism: Mechanism; readonly user: string; readonly passwordFile: string } | undefined;
}

type AccessOptions = Record<'ca' | 'cert' | 'key' | 'user' | 'password-file', string> & { sasl: Mechanism };

export const ACCESS_OPTIONS: { readonly [Name in keyof AccessOptions]: OptionKind<AccessOptions[Name]> } = {
  ca: TEXT,
  cert: TEXT,
  key: TEXT,
  sasl: oneOf('PLAIN', 'SCRAM-SHA-256', 'SCRAM-SHA-512'),
  user: TEXT,
  'password-file': TEXT,
};

export const TOPIC: OptionKind<string> = {
  expected: 'up to 249 letters, digits, dots, dashes and underscores',
  parse: (text) => (/^(?!\.{1,2}$)[\w.-]{1,249}$/.test(text) ? text : undefined),
};

export const brokerText = ({ host, port }: BrokerAddress): string =>
  `${host.includes(':') ? `[${host}]` : host}:${port}`;

function parseBroker(text: string): BrokerAddress {
  const [, inBrackets, name, digits] = /^(?:\[([\da-f:.]+)\]|([\w.-]+))(?::(\d{1,5}))?$/i.exec(text.trim()) ?? [];
  const host = inBrackets ?? name;
  const port = Number(digits ?? DEFAULT_PORT);
  if (host === undefined || port < 1 || port > 65_535) {
    throw badAddress(`${JSON.stringify(text)} is not the address of a Kafka broker`, FORM);
  }
  return { host, port };
}

/** @param place the address up to its options; `path` is what follows the brokers in it */
export function parseKafkaPlace(
  place: string,
  options: Partial<AccessOptions>,
): { readonly address: KafkaAddress; readonly path: string } {
  const { ca, cert, key, sasl, user, 'password-file': passwordFile } = options;
  const signIn =
    'authenticate with ?user=NAME&password-file=FILE, and sasl=SCRAM-SHA-512 unless the mechanism is PLAIN';
  if (place.includes('@')) {
    throw badAddress('a Kafka address must not have a user or password before the host', signIn);
  }
  const isTls = /^kafkas:/i.test(place);
  if (!isTls && (ca ?? cert ?? key) !== undefined) {
    throw badAddress('ca, cert and key apply only to brokers that use TLS', FORM);
  }
  if ((cert === undefined) !== (key === undefined)) {
    throw badAddress('a certificate for Kafka needs its key', 'give both cert=FILE and key=FILE');
  }
  const canSignIn = user !== undefined && passwordFile !== undefined;
  if (!canSignIn && (sasl ?? user ?? passwordFile) !== undefined) {
    throw badAddress('Kafka authentication needs a user and a password', signIn);
  }
  const [hosts, path] = cutAt(place.replace(/^kafkas?:\/\//i, ''), '/');
  const address = {
    brokers: hosts.split(',').map(parseBroker),
    tls: isTls ? { ca, cert, key } : undefined,
    sasl: canSignIn ? { mechanism: sasl ?? 'PLAIN', user, passwordFile } : undefined,
  };
  return { address, path };
}

/** The brokers that a group coordinates through; `kafka://` may be left out. */
export function parseKafkaAddress(text: string): KafkaAddress {
  const [place, query] = cutAt(text, '?');
  const { address, path } = parseKafkaPlace(place, parseOptions(query, ACCESS_OPTIONS, 'the Kafka address'));
  if (path !== '') {
    throw badAddress('give the brokers without a topic: the topics of a group are named after the group', FORM);
  }
  return address;
}
