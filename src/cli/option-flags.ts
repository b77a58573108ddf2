/** The hints of the SDK name its options. On the command line, they name the flags that set those options. */

const FLAGS: readonly (readonly [option: RegExp, flag: string])[] = [
  [/\bthe option tls\.(ca|cert|key)\b/g, '--tls-$1 (tls.$1)'],
  [/\bthe options tls\.cert and tls\.key\b/g, '--tls-cert and --tls-key (tls.cert, tls.key)'],
  [/\bthe option tls\b/g, '--tls-ca, --tls-cert and --tls-key'],
  [/\bthe option (endpoint|region|force|initial)\b/g, '--$1'],
  [/\bthe option keyFile\b/g, '--key-file'],
  [/\bthe option singleWriter\b/g, '--single-writer'],
  [/\bthe option allowOlder\b/g, '--allow-older'],
  [/\btimeoutMs\b/g, '--timeout'],
  [/\ba revision must be a bigint$/g, 'give a revision with --revision'],
];

export const withFlags = (hint: string): string =>
  FLAGS.reduce((text, [option, flag]) => text.replace(option, flag), hint);
