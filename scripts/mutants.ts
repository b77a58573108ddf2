/** Lists the small wrong edits that a source file allows, and draws a sample of them from a seed. */
import { createHash } from 'node:crypto';
import { parse } from '@babel/parser';

export interface Mutant {
  readonly file: string;
  readonly line: number;
  readonly operator: string;
  /** The characters from `start` to `end` of the file are replaced. */
  readonly start: number;
  readonly end: number;
  readonly original: string;
  readonly replacement: string;
}

interface SyntaxNode {
  readonly type: string;
  readonly start: number;
  readonly end: number;
  readonly loc: { readonly start: { readonly line: number } };
  readonly [field: string]: unknown;
}

type Edit = readonly [operator: string, replacement: string];

const SWAPPED_OPERATORS: Readonly<Record<string, string>> = {
  '<': '<=',
  '<=': '<',
  '>': '>=',
  '>=': '>',
  '===': '!==',
  '!==': '===',
  '+': '-',
  '-': '+',
  '*': '/',
  '/': '*',
  '+=': '=',
  '-=': '+=',
  '??=': '=',
  '||=': '=',
};
const SWAPPED_METHODS: Readonly<Record<string, string>> = {
  min: 'max',
  max: 'min',
  floor: 'ceil',
  ceil: 'floor',
  some: 'every',
  every: 'some',
  shift: 'pop',
  pop: 'shift',
};

const isNode = (value: unknown): value is SyntaxNode => typeof (value as SyntaxNode | null)?.type === 'string';

function editsOf(node: SyntaxNode, source: string): Edit[] {
  const child = (field: string): SyntaxNode => node[field] as SyntaxNode;
  const text = (field: string): string => source.slice(child(field).start, child(field).end);
  const operator = node['operator'] as string;
  switch (node.type) {
    case 'BinaryExpression':
    case 'AssignmentExpression': {
      const swapped = SWAPPED_OPERATORS[operator];
      const left = node.type === 'BinaryExpression' ? `(${text('left')})` : text('left');
      return swapped === undefined ? [] : [['swap operator', `${left} ${swapped} (${text('right')})`]];
    }
    case 'LogicalExpression':
      return ['left', 'right'].map((side) => [`keep ${side} operand`, `(${text(side)})`]);
    case 'ConditionalExpression':
      return ['consequent', 'alternate'].map((branch) => [`keep ${branch}`, `(${text(branch)})`]);
    case 'IfStatement':
      return [['skip branch', node['alternate'] === null ? ';' : text('alternate')]];
    case 'ExpressionStatement': {
      const expression = child('expression');
      const isAwaited = expression.type === 'AwaitExpression';
      const unawaited: Edit[] = isAwaited ? [['drop await', text('expression').replace('await', 'void') + ';']] : [];
      return text('expression').startsWith('super(') ? [] : [['drop statement', ';'], ...unawaited];
    }
    case 'UnaryExpression':
      return operator === '!' ? [['drop negation', `Boolean(${text('argument')})`]] : [];
    case 'BooleanLiteral':
      return [['flip boolean', String(node['value'] !== true)]];
    case 'NumericLiteral':
      return node['value'] === 0 || node['value'] === 1 ? [['off by one', String(1 - node['value'])]] : [];
    case 'MemberExpression': {
      const swapped = Object.hasOwn(SWAPPED_METHODS, text('property')) ? SWAPPED_METHODS[text('property')] : undefined;
      return swapped === undefined
        ? []
        : [['swap method', source.slice(node.start, child('property').start) + swapped]];
    }
    default:
      return [];
  }
}

/** Types do not run, and an assertion guards against states that no test can reach. */
const isExempt = (node: SyntaxNode, source: string): boolean =>
  /^TS(Type|Interface|Literal)/.test(node.type) || source.startsWith('assert(', node.start);

export function mutantsOf(file: string, source: string): Mutant[] {
  const mutants: Mutant[] = [];
  const visit = (node: SyntaxNode): void => {
    if (isExempt(node, source)) {
      return;
    }
    const { start, end } = node;
    for (const [operator, replacement] of editsOf(node, source)) {
      const original = source.slice(start, end);
      mutants.push({ file, line: node.loc.start.line, operator, start, end, original, replacement });
    }
    const children = Object.values(node).flat().filter(isNode);
    children.filter((child) => child !== node['key'] || node['computed'] === true).forEach(visit);
  };
  visit(parse(source, { sourceType: 'module', plugins: ['typescript'] }).program as unknown as SyntaxNode);
  return mutants;
}

/** All mutants in the order that the seed gives them; the first `n` are a uniform sample. */
export function shuffled(mutants: readonly Mutant[], seed: number): Mutant[] {
  const rank = ({ file, start, end, operator }: Mutant): string =>
    createHash('sha256').update(`${seed} ${file} ${start} ${end} ${operator}`).digest('hex');
  return mutants
    .map((mutant) => ({ mutant, rank: rank(mutant) }))
    .toSorted((a, b) => (a.rank < b.rank ? -1 : 1))
    .map(({ mutant }) => mutant);
}

const STATEMENT_OPERATORS: ReadonlySet<string> = new Set(['skip branch', 'drop statement', 'drop await']);

function switchOf({ operator, replacement }: Mutant, id: number, original: string): string {
  const isOn = `isMutantOn(${id})`;
  if (operator === 'swap method') {
    // A conditional around the whole member would lose the receiver of the call.
    const swap = (_all: string, optional: string, name: string): string =>
      `${optional === '' ? '' : '?.'}[${isOn} ? '${SWAPPED_METHODS[name]}' : '${name}']`;
    return original.replace(/(\??)\.(\w+)$/, swap);
  }
  return STATEMENT_OPERATORS.has(operator)
    ? `{ if (${isOn}) { ${replacement} } else { ${original} } }`
    : `(${isOn} ? (${replacement}) : (${original}))`;
}

/**
 * Compiles all mutants into the source, each behind a call of the global `isMutantOn(id)`, so that one bundle serves them all.
 * @param firstId the id of the first mutant; the others follow in their order
 */
export function withSwitches(source: string, mutants: readonly Mutant[], firstId: number): string {
  const pending = mutants
    .map((mutant, i) => ({ ...mutant, id: firstId + i }))
    .toSorted((a, b) => a.start - b.start || b.end - a.end);
  const render = (start: number, end: number): string => {
    let text = '';
    let at = start;
    for (let next = pending[0]; next !== undefined && next.end <= end; [next] = pending) {
      pending.shift();
      text += source.slice(at, next.start) + switchOf(next, next.id, render(next.start, next.end));
      at = next.end;
    }
    return text + source.slice(at, end);
  };
  return render(0, source.length);
}
