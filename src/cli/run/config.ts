/** `braid config`: the settings of `braid server` and `braid pd`. */
import type { Command, Option } from 'commander';
import { loadPdConfig, loadStoreConfig } from '../../server/config.ts';
import { configSample } from '../../server/config-sample.ts';
import type { App } from '../command.ts';
import { choice } from '../common-options.ts';
import { EXIT_DONE } from '../exit-code.ts';
import { addExamples } from '../help-sections.ts';
import { UsageError } from '../failure.ts';
import { runReported, settingsOf } from './frame.ts';
import { pdOptions } from './pd.ts';
import { storeOptions } from './server.ts';
import { credentialsOf } from './credentials.ts';
import { refuseOpenPorts, servedAddresses } from './safeguards.ts';

const ROLES = ['store', 'pd'] as const;
type RoleName = (typeof ROLES)[number];

const isChecked = (option: Option): boolean => 'setting' in option || ['set', 'insecure'].includes(option.name());

export function registerConfig(program: Command, app: App): void {
  const config = program
    .command('config')
    .summary('Print or check configuration files')
    .description('Print or check configuration files.');
  const sample = config
    .command('default')
    .argument('<role>', `process type: ${ROLES.join(' or ')}`, choice(ROLES))
    .summary('Print every setting with its meaning and default')
    .description('Print every setting with its meaning and default, as a valid configuration file.');
  addExamples(sample, ['braid config default store > store.toml', 'braid config default pd']);
  sample.action(async (role: RoleName) => {
    app.exitCode = await runReported(app, 'print the settings', async () => {
      await app.io.stdout.write(configSample(role));
      return EXIT_DONE;
    });
  });
  const check = config
    .command('check')
    .argument('<role>', `process type: ${ROLES.join(' or ')}`, choice(ROLES))
    .argument('<file>', 'configuration file')
    .summary('Check a configuration file')
    .description(
      'Check a configuration file together with the flags, environment variables and certificates of its server. No process is started.',
    );
  const optionsOf = { store: storeOptions().filter(isChecked), pd: pdOptions().filter(isChecked) };
  for (const option of [...optionsOf.store, ...optionsOf.pd]) {
    if (!check.options.some(({ long }) => long === option.long)) {
      check.addOption(option);
    }
  }
  addExamples(check, [
    'braid config check store store.toml',
    'braid config check pd pd.toml --tls-ca ca.pem --tls-cert pd.pem --tls-key pd-key.pem',
  ]);
  check.action(async (role: RoleName, file: string, flags: { readonly insecure?: true }) => {
    app.exitCode = await runReported(app, `use ${file}`, async () => {
      const foreign = check.options.find(
        (option) =>
          check.getOptionValueSource(option.attributeName()) === 'cli' &&
          !optionsOf[role].some(({ long }) => long === option.long),
      );
      if (foreign !== undefined) {
        throw new UsageError(`${foreign.long} is not a flag of the role ${role}`, 'omit it, or check the other role');
      }
      const { config: checked, origins } = (role === 'store' ? loadStoreConfig : loadPdConfig)({
        file,
        env: app.io.env,
        flags: settingsOf(check, optionsOf[role]),
      });
      credentialsOf(checked.tls);
      refuseOpenPorts(servedAddresses(checked), checked.tls, flags, app.io.env);
      const changed = [...origins].filter(([, origin]) => origin !== 'default').map(([name]) => name);
      await app.io.stdout.write(`${file} is valid; it sets ${changed.length === 0 ? 'nothing' : changed.join(', ')}\n`);
      return EXIT_DONE;
    });
  });
}
