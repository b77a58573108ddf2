/** Reads the data summary from the result of a reload. It has its own file so that the CLI need not load any RPC code. */
export { agreedSummaryIn } from '../meta/data-summary.ts';
