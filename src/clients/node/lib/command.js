#!/usr/bin/env node
// The command qlog-worker, which runs an application's runner until a signal, and serves its health probe.
'use strict';

const { once } = require('node:events');
const { existsSync } = require('node:fs');
const { createServer } = require('node:http');
const { pathToFileURL } = require('node:url');
const { parseArgs } = require('node:util');
const { milliseconds } = require('./time/durations');

const USAGE = `usage: qlog-worker FILE[:NAME] [--health [HOST:]PORT] [--patience DURATION]

Runs the Runner that FILE exports as NAME (runner), or that this function returns.

  --health    answers each request with 200, or with 503 if the runner is stuck; HOST is 127.0.0.1
  --patience  how long the runner may make no progress (1 min)`;

/**
 * @param {string} text
 * @returns {never}
 */
function refuse(text) {
  console.error(`qlog-worker: ${text}\n${USAGE.split('\n')[0]}`);
  process.exit(2);
}

function readArguments() {
  try {
    const { values, positionals } = parseArgs({
      allowPositionals: true,
      options: {
        health: { type: 'string' },
        patience: { type: 'string' },
        help: { type: 'boolean', short: 'h' },
      },
    });
    if (positionals.length !== 1 && !values.help) refuse('name one file');
    milliseconds('--patience', values.patience);
    return { ...values, target: positionals[0] };
  } catch (error) {
    return refuse(Object(error).message);
  }
}

/**
 * @param {string} target
 * @returns {Promise<import('..').Runner>}
 */
async function load(target) {
  const [, file = target, name = 'runner'] = /^(.+):([\w$]+)$/.exec(target) ?? [];
  if (!existsSync(file)) refuse(`there is no file ${file}`);
  const exported = await import(pathToFileURL(file).href);
  const found = exported[name] ?? exported.default?.[name]; // CommonJS has its exports in the default.
  const runner = await (typeof found === 'function' ? found() : found);
  return typeof runner?.isHealthy === 'function'
    ? runner
    : refuse(`${file} exports no Runner as ${name}`);
}

/**
 * @param {string} address
 * @param {() => boolean} isHealthy
 */
async function serveProbe(address, isHealthy) {
  const [, host = '127.0.0.1', port] =
    /^(?:\[?(.+?)\]?:)?(\d+)$/.exec(address) ??
    refuse(`--health takes [HOST:]PORT, not ${address}`);
  const server = createServer((_, response) => {
    const healthy = isHealthy();
    response
      .writeHead(healthy ? 200 : 503, { 'content-type': 'text/plain' })
      .end(healthy ? 'ok\n' : 'stuck\n');
  });
  await once(server.listen(Number(port), host), 'listening');
}

async function main() {
  const { target, health, patience, help } = readArguments();
  if (help) return console.log(USAGE);
  const runner = await load(target);
  runner.stopOnSignals();
  if (health !== undefined) await serveProbe(health, () => runner.isHealthy(patience));
  return runner.run();
}

// An abandoned handler, or a pool of the application, would keep the process alive.
main()
  .catch((error) => {
    console.error(error);
    process.exitCode = 1;
  })
  .then(() => process.stdout.write('', () => process.stderr.write('', () => process.exit())));
