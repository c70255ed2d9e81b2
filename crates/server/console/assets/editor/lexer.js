// Splits SQL into tokens and statements by PostgreSQL's rules. The text may be unfinished.

/** @typedef {"word" | "quoted" | "constant" | "comment" | "symbol"} Kind */
/** @typedef {{kind: Kind, text: string, from: number, to: number}} Token */

/** The first pattern that matches wins. @type {[Kind, RegExp][]} */
const PATTERNS = [
  ["comment", /--[^\n\r]*|\/\*/y],
  ["constant", /[eE]'(?:[^'\\]|\\[^]?|''|'\s*\n\s*')*'?|'(?:[^']|'')*'?|\d[\w.]*/y],
  ["constant", /(\$(?:[a-zA-Z_\u0080-\uffff][\w\u0080-\uffff]*)?\$)[^]*?(?:\1|$)/y],
  ["quoted", /"(?:[^"]|"")*"?/y],
  ["word", /[a-zA-Z_\u0080-\uffff][\w$\u0080-\uffff]*/y],
  ["symbol", /\S/y],
];

/** @param {string} text */
export function tokenize(text) {
  /** @type {Token[]} */
  const tokens = [];
  for (let from = 0; from < text.length;) {
    const token = tokenAt(text, from);
    if (token) tokens.push(token);
    from = token?.to ?? from + 1;
  }
  return tokens;
}

/** Null at white space. @param {string} text @param {number} from @returns {Token | null} */
function tokenAt(text, from) {
  for (const [kind, pattern] of PATTERNS) {
    pattern.lastIndex = from;
    const match = pattern.exec(text)?.[0];
    if (match === undefined) continue;
    const to = match === "/*" ? commentEnd(text, from) : from + match.length;
    return { kind, text: text.slice(from, to), from, to };
  }
  return null;
}

/** Block comments nest. @param {string} text @param {number} from */
function commentEnd(text, from) {
  let depth = 0;
  for (const mark of text.slice(from).matchAll(/\/\*|\*\//g)) {
    depth += mark[0] === "/*" ? 1 : -1;
    if (depth === 0) return from + mark.index + 2;
  }
  return text.length;
}

/** The tokens of each statement, with its semicolon and without comments. @param {Token[]} tokens */
export function statements(tokens) {
  /** @type {Token[][]} */
  const all = [[]];
  for (const token of tokens.filter(({ kind }) => kind !== "comment")) {
    all.at(-1)?.push(token);
    if (token.text === ";") all.push([]);
  }
  return all.filter(([first]) => first && first.text !== ";");
}

/** The last statement that begins at or before `position`, or else the first. @param {Token[]} tokens @param {number} position */
export function statementAt(tokens, position) {
  const all = statements(tokens);
  return all.findLast(([first]) => first && first.from <= position) ?? all[0] ?? [];
}

/** The name that an identifier denotes, or null for any other token. @param {Token | undefined} token */
export function nameOf(token) {
  if (token?.kind === "word") return token.text.replace(/[A-Z]/g, (letter) => letter.toLowerCase());
  return token?.kind === "quoted" ? token.text.replace(/^"|"$/g, "").replaceAll('""', '"') : null;
}
