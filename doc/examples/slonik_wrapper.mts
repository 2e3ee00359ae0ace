// Lets push() work in a transaction of slonik: push(forQlog(tx), ...). Another library needs a like wrapper.
//
// push() takes any object with a method query(text, values) that runs the statement in your transaction.
// The text has the parameters $1, $2 and so on, each once and in order. The method returns the rows, or an object with them as "rows".

import { type DatabaseTransactionConnection, sql } from 'slonik';

const forQlog = (tx: DatabaseTransactionConnection) => ({
  query(text: string, values: any[]) {
    const parts = text.split(/\$\d+/);
    const template = Object.freeze(Object.assign(parts, { raw: Object.freeze([...parts]) }));
    const typed = values.map((value) => {
      if (Array.isArray(value)) return sql.array(value, 'text');
      return value instanceof Date ? value.toISOString() : String(value);
    });
    return tx.query(sql.unsafe(template, ...typed));
  },
});
