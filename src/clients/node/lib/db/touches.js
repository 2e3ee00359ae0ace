// Finding the settings that the SQL of a handler touches, with SET, RESET or set_config().
'use strict';

const { masked } = require('./sql_text');

/**
 * @typedef {object} Touch
 * @property {string | undefined} name In lower case. It is missing if the text does not show it.
 * @property {boolean} isLocal The change ends with the transaction.
 */

// A statement begins the text, or follows a semicolon or a comment.
const MAY_TOUCH = /(?:^|;|\*\/|\n)\s*(?:re)?set\b|set_config/i;
const SET_OR_RESET =
  /^\s*(?:reset|set(?:\s+(?<scope>local|session(?!\s+(?:authorization|characteristics)\b)))?)\s+/i;
const NAME = /^[a-z_][\w$]*(?:\.[a-z_][\w$]*)*$/;

// In the body of a DO, a statement follows one of these words, a semicolon or EXECUTE's quote.
const SET_IN_BODY =
  /(?:\b(?:begin|then|else|loop)|[;'])\s*(?:re)?set\s+(?!local\b|transaction\b|constraints\b)/i;
const DO = /^\s*do\b/i;
const ONLY_SETS = /^\s*(?:$|(?:re)?set\b|select\s+(?:pg_catalog\.)?set_config\s*\()/i;

/** What may follow SET or RESET in the place of a name, and the settings that it stands for. */
const KEYWORDS = [
  { form: /^(?:transaction|constraints)\s/, names: [] },
  { form: /^time\s+zone\b/, names: ['timezone'] },
  { form: /^schema\s/, names: ['search_path'] },
  { form: /^names(?:\s|$)/, names: ['client_encoding'] },
  { form: /^xml\s+option\b/, names: ['xmloption'] },
  { form: /^session[\s_]+authorization\b/, names: ['session_authorization', 'role'] },
  {
    form: /^session\s+characteristics\b/,
    names: ['isolation', 'read_only', 'deferrable'].map((each) => `default_transaction_${each}`),
  },
  { form: /^all\s*$/, names: [undefined] },
];

/** Whatever is asked for, these end with the transaction, or have no value to put back. */
const FLEETING = [
  'transaction_isolation',
  'transaction_read_only',
  'transaction_deferrable',
  'seed',
];

/**
 * Returns a name in lower case, or undefined if the value is no name of a setting.
 * @param {unknown} value
 */
function toName(value) {
  const name = typeof value === 'string' ? value.toLowerCase() : '';
  return NAME.test(name) ? name : undefined;
}

/**
 * Returns what one statement touches if it is a SET or a RESET.
 * @param {string} statement With its strings and comments masked.
 * @returns {Touch[]}
 */
function touchesOfSet(statement) {
  const match = SET_OR_RESET.exec(statement);
  if (!match) return [];
  const isLocal = match.groups?.scope?.toLowerCase() === 'local';
  const rest = statement.slice(match[0].length).toLowerCase().replaceAll('"', '');
  const [firstWord] = rest.split(/[\s=]/);
  // Most statements name their setting. Forms such as SET TIME ZONE are in the table.
  const names = KEYWORDS.find(({ form }) => form.test(rest))?.names ?? [toName(firstWord)];
  return names.map((name) => ({ name, isLocal }));
}

/**
 * Returns the text of each argument of a call, or nothing if its parenthesis is never closed.
 * @param {string} sql It begins after the opening parenthesis.
 */
function splitArguments(sql) {
  const code = masked(sql);
  const found = [];
  let start = 0;
  let depth = 0;
  for (const { 0: sign, index = 0 } of code.matchAll(/[()[\],]/g)) {
    // Only a comma or a parenthesis outside all nested ones ends an argument.
    if (depth === 0 && (sign === ',' || sign === ')')) {
      found.push(sql.slice(start, index).trim());
      start = index + 1;
      if (sign === ')') return found;
    } else if (sign !== ',') {
      depth += sign === '(' || sign === '[' ? 1 : -1;
    }
  }
  return [];
}

/**
 * Returns the value of an argument that is a constant or a parameter, and else undefined.
 * @param {string | undefined} argument
 * @param {unknown[]} values The parameters of the query.
 */
function valueOf(argument, values) {
  // A cast does not change the value.
  const plain = argument?.replace(/\s*::\s*\w+$/, '') ?? '';
  const parameter = /^\$(\d+)$/.exec(plain);
  if (parameter) return values[Number(parameter[1]) - 1];
  if (/^true$/i.test(plain)) return true;
  return /^'([^']*)'$/.exec(plain)?.[1];
}

/**
 * Returns what the calls of set_config() touch. It also looks into strings, because the body of a
 * DO is one.
 * @param {string} sql
 * @param {unknown[]} values
 * @returns {Touch[]}
 */
function touchesOfSetConfig(sql, values) {
  return [...sql.matchAll(/\bset_config"?\s*\(/gi)].map(({ 0: opening, index = 0 }) => {
    const [name, , isLocal] = splitArguments(sql.slice(index + opening.length));
    return {
      name: toName(valueOf(name, values)),
      isLocal: /^(?:true|t|on)$/i.test(String(valueOf(isLocal, values))),
    };
  });
}

/**
 * Returns the settings that a query touches. It cannot see what a function does inside.
 * @param {string} sql
 * @param {unknown[]} values
 * @returns {Touch[]}
 */
function touchesOf(sql, values) {
  // Two cheap patterns spare most queries the parsing. SET_IN_BODY finds a SET in PL/pgSQL code.
  const maySetInBody = SET_IN_BODY.test(sql);
  if (!maySetInBody && !MAY_TOUCH.test(sql)) return [];
  const statements = masked(sql, { keepsNames: true }).split(';');
  const touches = [...statements.flatMap(touchesOfSet), ...touchesOfSetConfig(sql, values)];

  // The body of a DO block is not parsed, so its SET counts as a change of an unknown setting.
  if (maySetInBody && statements.some((statement) => DO.test(statement))) {
    touches.push({ name: undefined, isLocal: false });
  }
  // The FLEETING settings end with the transaction, or have no value to restore.
  return touches.filter(({ name }) => !FLEETING.includes(String(name)));
}

/**
 * Does a text do nothing but set settings? Any other may call a function that sets one unseen.
 * @param {string} sql
 */
function onlySets(sql) {
  return masked(sql)
    .split(';')
    .every((statement) => ONLY_SETS.test(statement));
}

module.exports = { onlySets, touchesOf };
