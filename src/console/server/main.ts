#!/usr/bin/env node
// The command qlog-console.
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import type { Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { createAdaptorServer } from '@hono/node-server';
import { version } from '../package.json';
import { makeApp } from './app';
import { connectionOf } from './connection';
import { Database } from './database';
import { Jobs } from './jobs';
import { problemOf } from './problem';

const USUAL_PORT = 5480;

const USAGE = `qlog-console serves a web page on which you can watch and change the queues of a database.

Usage:
  qlog-console [OPTION]... [DBNAME | CONNECTION STRING]

Options:
  --port=PORT         listen on this port (default: ${USUAL_PORT}, or a free one)
  --host=ADDRESS      listen on this address (default: 127.0.0.1)
  --public-url=URL    the address under which a proxy offers the console
  --user-header=NAME  the header in which that proxy names the user, for the log
  --read-only         refuse all actions
  --timeout=SECONDS   the longest time of a statement that reads (default: 10)
  -V, --version       print the version
  -?, --help          print this help

The PG* variables of psql fill in the connection. QLOG_CONSOLE_TOKEN replaces the random token.`;

function numberOf(option: string, text: string, least: number, most: number): number {
  if (!/^[\d.]+$/.test(text) || !(Number(text) >= least && Number(text) <= most)) throw new Error(`--${option} must be a number from ${least} to ${most}`);
  return Number(text);
}

function publicUrlOf(text: string): URL {
  if (!/^https?:\/\/[^?#]+$/.test(text)) throw new Error('--public-url must look like https://example.org/qlog/');
  return new URL(text.replace(/\/*$/, '/'));
}

async function main(): Promise<void> {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      'port': { type: 'string' }, 'host': { type: 'string' }, 'public-url': { type: 'string' }, 'read-only': { type: 'boolean' },
      'user-header': { type: 'string' }, 'timeout': { type: 'string' }, 'version': { type: 'boolean', short: 'V' }, 'help': { type: 'boolean', short: '?' },
    },
  });
  if (values.help || values.version) return console.log(values.help ? USAGE : `qlog-console ${version}`);
  if (positionals.length > 1) throw new Error('too many arguments; put a connection string in quotes');

  const token = process.env.QLOG_CONSOLE_TOKEN ?? randomBytes(24).toString('hex');
  if (!/^[\w-]{16,}$/.test(token)) throw new Error('QLOG_CONSOLE_TOKEN must have at least 16 letters, digits, - or _, and nothing else');

  // An empty address would mean all interfaces.
  const address = values.host || '127.0.0.1';
  const host = address.includes(':') ? `[${address}]` : address;
  const port = values.port === undefined ? USUAL_PORT : numberOf('port', values.port, 0, 65535);
  const publicUrl = values['public-url'] === undefined ? undefined : publicUrlOf(values['public-url']);
  const readOnly = values['read-only'] ?? false;
  const database = new Database(connectionOf(positionals[0] ?? ''), Math.round(1000 * numberOf('timeout', values.timeout ?? '10', 0.1, 3600)), readOnly);
  const userHeader = values['user-header'];
  if (userHeader !== undefined && !/^[\w-]+$/.test(userHeader)) throw new Error('--user-header must be the name of a header, such as X-Forwarded-User');
  const jobs = new Jobs(database);
  const server = createAdaptorServer({ fetch: makeApp(database, jobs, { token, host, publicUrl, userHeader }, readOnly, join(__dirname, 'page')).fetch }) as Server;

  // A closed connection cancels its read. A second signal ends the process at once.
  const stop = (): void => {
    process.off('SIGTERM', stop).off('SIGINT', stop);
    server.close();
    server.closeAllConnections();
    void jobs.endAll().then(() => database.close());
  };
  process.on('SIGTERM', stop).on('SIGINT', stop);

  await once(server.listen(port, address), 'listening').catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'EADDRINUSE' || values.port !== undefined) throw error;
    return once(server.listen(0, address), 'listening');
  });

  // A browser sends no fragment, so the token stays out of the logs of proxies.
  console.log(`Open ${publicUrl?.href ?? `http://${host}:${(server.address() as AddressInfo).port}/`}#token=${token}`);

  // The console runs on without a database, and the page tells why.
  await database.transaction({}, () => Promise.resolve()).catch((error: unknown) => {
    const { title, detail, hint } = problemOf(error);
    console.error([`qlog-console: ${title}`, detail, hint].filter(Boolean).join('\n  '));
  });
}

main().catch((error: unknown) => {
  console.error(`qlog-console: ${error instanceof Error ? error.message : String(error)}\nTry "qlog-console --help" for more information.`);
  process.exit(1);
});
