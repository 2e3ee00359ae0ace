// A PgBouncer of a test's own, in front of the test's server.
'use strict';

const { spawn } = require('node:child_process');
const { once } = require('node:events');
const { chmodSync, mkdtempSync, rmSync, writeFileSync } = require('node:fs');
const { connect } = require('node:net');
const { tmpdir } = require('node:os');
const { Client } = require('pg');
const { until } = require('./database');

const PORT = 6432; // only in the name of a socket, in a folder of its own

/** The file of a socket exists a moment before it takes connections. */
const isListening = (path) =>
  new Promise((resolve) => {
    const probe = connect(path, () => resolve(Boolean(probe.destroy())));
    probe.on('error', () => resolve(false));
  });

/** Runs statements as the superuser, by default in the test's database. */
async function asAdmin(text, database) {
  const pairs = process.env.QLOG_ADMIN.split(' ').map((pair) => pair.split('='));
  const { host, port, user } = Object.fromEntries(pairs);
  const admin = new Client({ host, port, user, database });
  await admin.connect();
  return admin.query(text).finally(() => admin.end());
}

let jobsCreated;

/** Installs the extension qlog_jobs, once for all tests of a file. */
function needJobs() {
  jobsCreated ??= asAdmin('CREATE EXTENSION IF NOT EXISTS qlog_jobs');
  return jobsCreated;
}

/**
 * Runs an action with the config of a pooler in transaction mode. Its server connections keep their
 * sessions, and begin with the connectQuery.
 */
async function withPooler({ user = process.env.PGUSER, connectQuery, size = 3 }, action) {
  const folder = mkdtempSync(`${tmpdir()}/pooler`);
  const connect = connectQuery ? `connect_query='${connectQuery.replaceAll("'", "''")}'` : '';
  chmodSync(folder, 0o777);
  writeFileSync(`${folder}/users`, `"${user}" ""\n`);
  writeFileSync(
    `${folder}/ini`,
    [
      '[databases]',
      `* = host=${process.env.PGHOST} port=${process.env.PGPORT} ${connect}`,
      '[pgbouncer]',
      `listen_port = ${PORT}`,
      `unix_socket_dir = ${folder}`,
      'auth_type = trust',
      `auth_file = ${folder}/users`,
      'pool_mode = transaction',
      `default_pool_size = ${size}`,
      process.getuid() === 0 ? 'user = postgres' : '', // It refuses to run as root.
    ].join('\n'),
  );
  const program = process.env.QLOG_PGBOUNCER ?? 'pgbouncer';
  const pooler = spawn(program, [`${folder}/ini`], { stdio: 'ignore' });
  const exited = once(pooler, 'exit');
  try {
    await Promise.race([exited, until(() => isListening(`${folder}/.s.PGSQL.${PORT}`))]);
    return await action({ host: folder, port: PORT, user });
  } finally {
    pooler.kill('SIGKILL');
    await exited;
    rmSync(folder, { recursive: true });
  }
}

/** Asks each server connection of a pooler, by holding a transaction on all of them at once. */
async function askAllSessions(config, text, size = 3) {
  const clients = Array.from({ length: size }, () => new Client(config));
  const answers = new Set();
  for (const client of clients) {
    client.on('error', () => {}); // A refused client hears of it twice.
    await client.connect();
    await client.query('BEGIN');
    answers.add(Object.values((await client.query(text)).rows[0]).join(' '));
  }
  for (const client of clients) await client.query('ROLLBACK').finally(() => client.end());
  return [...answers];
}

module.exports = { asAdmin, askAllSessions, needJobs, withPooler };
