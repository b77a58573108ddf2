/** Reads YAML and JSON files within limits that keep time and memory proportional to their size. */
import type { CST, Document, LineCounter, Node } from 'yaml';
import { yamlLibrary } from './yaml-library.ts';

/** Keys, values, punctuation and spaces of one document. Each takes several hundred bytes while it is parsed. */
export const YAML_TOKENS_MAX = 500_000;
export const YAML_DEPTH_MAX = 100;
/** The library searches the whole document for the anchor of each alias. */
export const YAML_ALIASES_MAX = 1_000;

/** A text that is not YAML. `line` counts from 1. */
export class YamlError extends Error {
  readonly line: number;

  constructor(message: string, line: number) {
    super(message);
    this.line = line;
  }
}

function* limitedTokens(text: string, lines: LineCounter): Generator<CST.Token> {
  const { Lexer, Parser } = yamlLibrary();
  const parser = new Parser(lines.addNewLine);
  lines.addNewLine(0);
  let count = 0;
  for (const lexeme of new Lexer().lex(text)) {
    if (++count > YAML_TOKENS_MAX) {
      const message = `the document has more than ${YAML_TOKENS_MAX} tokens; split it into several documents`;
      throw new YamlError(message, lines.lineStarts.length);
    }
    if (parser.stack.length > YAML_DEPTH_MAX) {
      throw new YamlError(`the document is nested more than ${YAML_DEPTH_MAX} levels deep`, lines.lineStarts.length);
    }
    for (const token of parser.next(lexeme)) {
      count = token.type === 'document' ? 0 : count;
      yield token;
    }
  }
  yield* parser.end();
}

/** Finds duplicate keys, which the library compares pair by pair, ambiguous numbers, and aliases that would make an endless value. */
function checkNodes(document: Document, lines: LineCounter): void {
  const { isNode, isScalar, visit } = yamlLibrary();
  const refuse = (node: Node, message: string): never => {
    throw new YamlError(message, lines.linePos(node.range?.[0] ?? 0).line);
  };
  let aliases = 0;
  visit(document, {
    Map: (_, map) => {
      const keys = new Set<unknown>();
      for (const key of map.items.map((pair) => pair.key).filter((one) => isScalar(one))) {
        if (keys.size === keys.add(key.value).size) {
          refuse(key, `Map keys must be unique, but ${JSON.stringify(String(key.value))} is repeated`);
        }
      }
    },
    // An array key stores an integer, a float and bytes differently, but all three would arrive as the same number.
    Seq: (_, list) => {
      for (const item of list.items.filter((one) => isScalar(one))) {
        if (Number.isSafeInteger(item.value) && item.source !== String(item.value)) {
          const ways =
            'write that, put it in quotes for a string, or use encoding: hex for a key with a float or bytes';
          refuse(item, `${item.source} in a list would be read as the integer ${String(item.value)}; ${ways}`);
        }
      }
    },
    Alias: (_, alias, ancestors) => {
      if (++aliases > YAML_ALIASES_MAX) {
        refuse(alias, `the document has more than ${YAML_ALIASES_MAX} aliases`);
      }
      if (ancestors.some((node) => isNode(node) && node.anchor === alias.source && alias.resolve(document) === node)) {
        refuse(alias, `the alias *${alias.source} is inside the value that it refers to`);
      }
    },
  });
}

/** All documents of a YAML or JSON text that are not empty, as plain values. @throws YamlError */
export function parseYaml(text: string): unknown[] {
  const { Composer, LineCounter: Lines } = yamlLibrary();
  const lines = new Lines();
  const values: unknown[] = [];
  for (const document of new Composer({ uniqueKeys: false }).compose(limitedTokens(text, lines))) {
    const [error] = document.errors;
    if (error !== undefined) {
      throw new YamlError(error.message, Math.max(1, lines.linePos(error.pos[0]).line));
    }
    checkNodes(document, lines);
    let value: unknown;
    try {
      value = document.toJS();
    } catch (cause) {
      throw new YamlError(
        cause instanceof Error ? cause.message : String(cause),
        lines.linePos(document.range[0]).line,
      );
    }
    if (value !== null && value !== undefined) {
      values.push(value);
    }
  }
  return values;
}
