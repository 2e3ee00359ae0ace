// Finding a COMMIT or a ROLLBACK among several statements in one text, where the server's guard cannot.
'use strict';

const QUOTED =
  /\be'(?:[^'\\]|\\.|'')*'|'[^']*'|"[^"]*"|(?<![\w$])(\$(?:[a-z_]\w*)?\$).*?\1|\/\*.*?\*\/|--[^\n]*/gis;
const FUNCTION_BODY = /\bbegin\s+atomic\b.*?;\s*end\b/gis;
const ENDS = /^(?:commit|end|abort|rollback(?!\s+(?:(?:work|transaction)\s+)?to\b))\b/i;

/**
 * Returns the number of statements from the first one on that ends a transaction, or 0.
 * @param {unknown} sql
 */
function statementsFromEnd(sql) {
  if (typeof sql !== 'string' || !sql.includes(';')) return 0;
  const statements = sql
    .replace(QUOTED, ' ')
    .replace(FUNCTION_BODY, ' ')
    .split(';')
    .map((text) => text.trim())
    .filter(Boolean);
  const index = statements.findIndex((text) => ENDS.test(text));
  return index < 0 ? 0 : statements.length - index;
}

const strayEnd = () =>
  new Error(
    'the handler must not end its transaction before the ack; send BEGIN, COMMIT and ROLLBACK as queries of their own',
  );

module.exports = { statementsFromEnd, strayEnd };
