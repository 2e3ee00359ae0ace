// Reading the SQL of a handler as far as the runner must, and writing values into SQL.
'use strict';

const COMMENT = /\/\*.*?\*\/|--[^\n]*/gs;
const QUOTED_OR_COMMENT = new RegExp(
  [
    String.raw`\be'(?:[^'\\]|\\.|'')*'`, // a string with escapes
    "(?:'[^']*')+",
    '"[^"]*"',
    String.raw`(?<![\w$])(\$(?:[a-z_]\w*)?\$).*?\1`, // a string between dollars
    COMMENT.source,
  ].join('|'),
  'gis',
);
const FUNCTION_BODY = /\bbegin\s+atomic\b.*?;\s*end\b/gis;
const ENDS_TRANSACTION = /^(?:commit|end|abort|rollback(?!\s+(?:(?:work|transaction)\s+)?to\b))\b/i;
const SET = String.raw`\s*(?:re)?set\s+(?!local\b|transaction|constraints\b)\S`;
const SETS = new RegExp(`(?:^|;)${SET}`, 'i');
const DO = /(?:^|;)\s*do\b[^;]*/gi;
const SETS_IN_CODE = new RegExp(String.raw`(?:\b(?:begin|then|else|loop)\b|;)${SET}`, 'i');
const OPENING = String.raw`(?:e?'|\$\w*\$)`; // of a string
const STRING = new RegExp(String.raw`^(${OPENING})(.*)(?:'|\1)$`, 'is');

// A string is a command only after EXECUTE, or if it is assigned for a later EXECUTE.
const RUNS = /\bexecute\b|:=(?=.*\bexecute\b)/gis;
const COMMAND_SETS = new RegExp(
  String.raw`^[\s(]*(?:format\s*\(\s*)?${OPENING}(?:[^']*;)?${SET}`,
  'i',
);
const SET_CONFIG = /\bset_config"?\s*\(.*?,\s*'?(true|t|on|false|f|off|\$\d+)'?(?:::\w+)?\s*\)/gis;

/**
 * Also removes what only looks like a comment, inside a string.
 * @param {string} sql
 */
function withoutComments(sql) {
  return sql.replace(COMMENT, ' ');
}

/**
 * Puts spaces in the place of strings, comments and quoted names. All else keeps its position.
 * @param {string} sql
 */
function masked(sql) {
  return sql.replace(QUOTED_OR_COMMENT, (found) => ' '.repeat(found.length));
}

/**
 * Yields the code of each DO, which is in a string.
 * @param {string} sql
 */
function* codeOfBlocks(sql) {
  for (const { 0: block, index } of masked(sql).matchAll(DO)) {
    for (const [part] of sql.slice(index, index + block.length).matchAll(QUOTED_OR_COMMENT)) {
      const [, opening, code] = STRING.exec(part) ?? [];
      if (opening) yield opening.startsWith('$') ? code : code.replaceAll("''", "'");
    }
  }
}

/**
 * Has this PL/pgSQL a SET, as a statement or as a command that it runs?
 * @param {string} code
 */
function codeSets(code) {
  const commands = [...masked(code).matchAll(RUNS)].map((at) =>
    code.slice(at.index + at[0].length),
  );
  return SETS_IN_CODE.test(masked(code)) || commands.some((command) => COMMAND_SETS.test(command));
}

/**
 * Does a query show that it changes a setting of the session? What a function does stays unseen.
 * @param {string} sql
 * @param {unknown[]} values
 */
function setsSession(sql, values) {
  if (SETS.test(masked(sql)) || [...codeOfBlocks(sql)].some(codeSets)) return true;
  // The last argument of set_config() says whether the change ends with the transaction.
  return [...sql.matchAll(SET_CONFIG)].some(([, isLocal]) => {
    const value = isLocal.startsWith('$') ? values[Number(isLocal.slice(1)) - 1] : isLocal;
    return !/^(?:true|t|on)$/i.test(String(value));
  });
}

/**
 * Does a text with semicolons have a statement that ends the transaction?
 * @param {unknown} sql
 */
function endsTransaction(sql) {
  if (typeof sql !== 'string' || !sql.includes(';')) return false;
  // Semicolons in strings, comments or the BEGIN ATOMIC body of a function end no statement.
  const statements = masked(sql).replace(FUNCTION_BODY, ' ').split(';');
  return statements.some((text) => ENDS_TRANSACTION.test(text.trim()));
}

/** Returns the error for a handler whose SQL has ended the job's transaction. */
function strayEnd() {
  return new Error(
    'the handler must not end its transaction before the ack; ' +
      'send BEGIN, COMMIT and ROLLBACK as queries of their own, or set atomic: false',
  );
}

/**
 * Returns a text as a literal of SQL, which is right under any standard_conforming_strings.
 * @param {string | null | undefined} text
 */
function literal(text) {
  return text == null ? 'NULL' : `E'${text.replace(/['\\]/g, '$&$&')}'`;
}

/**
 * Like literal(), for a statement that has yet to be qualified. The text may hold "qlog.", in whose
 * place qualify() would put the schema. An escape hides it.
 * @param {string} text
 */
function literalToQualify(text) {
  return literal(text).replace(/(qlog(?:_jobs)?)\./g, '$1\\.');
}

/**
 * Returns texts in the form in which PostgreSQL reads an array, as in {"a",NULL}.
 * @param {(string | null)[]} texts
 */
function arrayText(texts) {
  const quote = (/** @type {string} */ text) => `"${text.replace(/["\\]/g, '\\$&')}"`;
  return `{${texts.map((text) => (text === null ? 'NULL' : quote(text))).join(',')}}`;
}

module.exports = {
  arrayText,
  literal,
  literalToQualify,
  endsTransaction,
  setsSession,
  strayEnd,
  withoutComments,
};
