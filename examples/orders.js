/**
 * Prints sample orders as tab-separated text, the same on every run: `node examples/orders.js > orders.tsv`.
 * The first argument is the number of orders. The default fills several regions of a `braid dev` cluster.
 */
const CITIES = ['Aarhus', 'Bergen', 'Córdoba', 'Dresden', 'Évora', 'Fez', 'Göteborg', 'Hanoi', 'İzmir', 'Kyiv'];
const GOODS = ['tea', 'paper', 'lamp', 'kettle', 'blanket', 'notebook', 'chair', 'clock', 'map', 'bicycle bell'];
const ROWS_DEFAULT = 60_000;

const rows = Number(process.argv[2] ?? ROWS_DEFAULT);
const lines = ['order\tcity\tgoods\tcount\tnote'];
for (let i = 1; i <= rows; i++) {
  const city = CITIES[(i * 7) % CITIES.length];
  const goods = GOODS[(i * i) % GOODS.length];
  const id = String(i).padStart(6, '0');
  lines.push(`order/${id}\t${city}\t${goods}\t${(i % 9) + 1}\tto be handed over at the door of house ${i % 400}`);
}
process.stdout.write(`${lines.join('\n')}\n`);
