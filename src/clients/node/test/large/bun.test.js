// The package under Bun, with Drizzle on Bun's own driver. QLOG_BUN names the program.
'use strict';

const { execFile } = require('node:child_process');
const { promisify } = require('node:util');
const { asAdmin } = require('../support/pooler');
const { runTests } = require('../support/running');

const PROGRAM = `
  const { PGHOST, PGPORT, PGUSER: username, PGDATABASE: database } = process.env;
  const client = new Bun.SQL({ path: PGHOST + '/.s.PGSQL.' + PGPORT, username, database });
  const db = require('drizzle-orm/bun-sql').drizzle(client);
  const { checkAllFunctions } = require(${JSON.stringify(`${__dirname}/../support/all_functions`)});
  await checkAllFunctions(db, (work) => db.transaction(work));
  await client.close();`;

runTests({
  async "Bun's driver changes nothing"() {
    await asAdmin('CREATE EXTENSION IF NOT EXISTS qlog_jobs');
    await promisify(execFile)(process.env.QLOG_BUN ?? 'bun', ['--no-install', '--eval', PROGRAM]);
  },
});
