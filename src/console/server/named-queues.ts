// Reads the names of queues from a statement that pops or waits, as pg_stat_activity shows it.

const CALL = /(?:queue_(pop|pop_json|next|wait)|pgmq\.(?:read\w*|pop))\s*\(\s*(?:(\w+)\s*(?:=>|:=)\s*)?/gi;
const LITERAL = String.raw`E'(?:[^'\\]|''|\\.)*'|'(?:[^']|'')*'`;
const CAST = String.raw`(?:\s*::\s*[\w.]+)?`;
const ELEMENT = String.raw`\s*(?:${LITERAL})${CAST}\s*`;

/** The prepared pop of the runner for Node.js has its queues in a parameter, and shows them behind that. */
const PARAMETER = String.raw`(?:coalesce\(\$\d+,\s*)?`;

/** The comma or parenthesis after the argument proves that pg_stat_activity has not cut it. */
const ARGUMENT = new RegExp(
  String.raw`^${PARAMETER}(?:ARRAY\[((?:${ELEMENT},)*${ELEMENT})\]|(${LITERAL}))${CAST}(\[\])?\s*[,)]`, 'is');

/** `names` is null if the argument is cut off, or is no constant. */
export interface Call { waits: boolean; names: string[] | null }

function valueOf(literal: string): string {
  const text = literal.slice(literal.indexOf("'") + 1, -1);
  return /^E/i.test(literal) ? text.replace(/\\(.)|'(')/gs, '$1$2') : text.replaceAll("''", "'");
}

/** Splits the text of an array, such as {a,"b c"}. */
function elementsOf(array: string): string[] {
  return [...array.trim().slice(1, -1).matchAll(/\s*(?:"((?:[^"\\]|\\.)*)"|([^,]+))/gs)]
    .map(([, quoted, plain = '']) => (quoted ?? plain.trim()).replace(/\\(.)/gs, '$1'));
}

function namesIn(argument: string, parameter?: string): string[] | null {
  const [, list, constant, brackets] = ARGUMENT.exec(argument) ?? [];
  if (list !== undefined) return list.match(new RegExp(LITERAL, 'gis'))?.map(valueOf) ?? null;
  if (constant === undefined) return null;
  const isArray = brackets !== undefined || parameter === 'queues';
  return isArray ? elementsOf(valueOf(constant)) : [valueOf(constant)];
}

export function callsIn(query: string): Call[] {
  return [...query.matchAll(CALL)].map(({ 0: start, 1: name, 2: parameter, index }) => ({
    waits: name?.toLowerCase() === 'wait',
    names: namesIn(query.slice(index + start.length), parameter),
  }));
}
