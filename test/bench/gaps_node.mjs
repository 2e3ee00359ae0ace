// The Node.js client of gaps.py. It calls the named function of the package for each list of arguments in its input.
import { json } from 'node:stream/consumers';
import pg from 'pg';
import qlog from 'qlog-pg';

const name = process.argv[2].replace(/_(.)/g, (_, letter) => letter.toUpperCase());
const calls = await json(process.stdin);
const db = new pg.Client({ user: 'app' });
await db.connect();
for (const values of calls) await qlog[name](db, ...values);
await db.end();
console.log(calls.length);
