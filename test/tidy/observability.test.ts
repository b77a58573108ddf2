/** Metrics, their page in the docs, alerts, runbook and Grafana dashboard agree. */
import { expect, test } from 'vitest';
import { DASHBOARD_TEXT } from '../../scripts/grafana.ts';
import { ALERTS, metricsIn, observabilityText } from '../support/observability.ts';
import { listFiles, readText } from './source-tree.ts';

const inSource = metricsIn(
  [...listFiles('src/server'), ...listFiles('src/cli/run')]
    .flatMap((path) => readText(path).match(/'braid_\w+'/g) ?? [])
    .join(),
);

test('docs/reference/metrics.md has every metric and no other', () => {
  expect(metricsIn(readText('docs/reference/metrics.md'))).toEqual(inSource);
});

test.each(['alerts.yml', 'grafana.json'])('%s names only metrics that exist', (name) => {
  expect(inSource).toEqual(expect.arrayContaining(metricsIn(observabilityText(name))));
});

test('each alert leads to an entry of the runbook that is its own', () => {
  const entries = observabilityText('runbook.md').match(/(?<=^## )\w+(?=\n\n[^#])/gm);
  expect(ALERTS.map(({ alert, annotations }) => [alert, annotations.runbook])).toEqual(
    entries?.map((name) => [name, `observability/runbook.md#${name.toLowerCase()}`]),
  );
});

test('grafana.json is what scripts/grafana.ts writes', () => {
  expect(JSON.parse(observabilityText('grafana.json'))).toEqual(JSON.parse(DASHBOARD_TEXT));
});
