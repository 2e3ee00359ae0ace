// Prints what history() returns for a database, a queue and an id or a dedup id. history.py prints the same.
'use strict';

const { Pool } = require('pg');

const { history } = require(process.env.PACKAGE);
const [database, queue, kind, job, limit] = process.argv.slice(2);
const pool = new Pool({ database });

function describe({ events, unfinished, gaps, complete }) {
  const periods = gaps.map(({ cause, since, until }) => `${cause}${since ? '' : ' from ever'}${until ? '' : ' for ever'}`);
  return [events.map((event) => event.outcome).join(' '), complete ? 'complete' : 'incomplete', ...(unfinished ? [] : ['no view']), ...periods].join('; ');
}

history(pool, queue, kind === 'dedup_id' ? { dedupId: job } : job, { limit: limit && Number(limit) })
  .then(describe, (error) => `${error.code} ${error.message}`)
  .then((text) => process.stdout.write(text))
  .finally(() => pool.end());
