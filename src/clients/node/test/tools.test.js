// A runner under the tools of an application: bundlers, npm and test frameworks.
'use strict';

const assert = require('node:assert/strict');
const { execFile, spawn } = require('node:child_process');
const { once } = require('node:events');
const { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } = require('node:fs');
const { tmpdir } = require('node:os');
const { dirname } = require('node:path');
const { after } = require('node:test');
const { setTimeout: sleep } = require('node:timers/promises');
const { promisify } = require('node:util');
const { push, pushBatch } = require('..');
const { PACKAGE, db, until, newQueue, stat } = require('./support/database');
const { reasons, runTests, written } = require('./support/running');

const MODULES = dirname(dirname(require.resolve('esbuild/package.json')));
const root = mkdtempSync(`${tmpdir()}/tools`);
after(() => rmSync(root, { recursive: true }));

/** Makes the folder of an application with these files. */
function application(files) {
  const folder = mkdtempSync(`${root}/app`);
  symlinkSync(MODULES, `${folder}/node_modules`);
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(`${folder}/${name}`), { recursive: true });
    writeFileSync(`${folder}/${name}`, text);
  }
  return folder;
}

/** Runs Node.js there. The variable would make it report to the runner of this test. */
function node(cwd, args, variables = {}) {
  const env = { ...process.env, NODE_TEST_CONTEXT: undefined, ...variables };
  const timeout = 1000 * process.env.PG_TEST_TIMEOUT_DEFAULT;
  return promisify(execFile)(process.execPath, args, { cwd, env, timeout });
}

/** The body of a test: a job is retried and commits, and then a job that hangs meets the limit. */
const drainTwice = (queue) => `
  const write = ({ db, attempt }) =>
    attempt === 1 ? assert.fail() : db.query("INSERT INTO written VALUES ('${queue}', 1)");
  await new qlog.Runner({}, { '${queue}': write }, { log() {} })
    .drain({ skipWaits: true, timeout: null });
  const hang = ({ db }) => qlog.push(db, '${queue}', 2).then(() => new Promise(() => {}));
  const pool = new pg.Pool();
  await qlog.push(pool, '${queue}', 2);
  await pool.end();
  const runner = new qlog.Runner({}, { '${queue}': hang }, { log() {} });
  await assert.rejects(runner.drain({ timeout: '300 ms' }), /not empty after 300 ms/);`;

const REQUIRES = `const assert = require('node:assert'), pg = require('pg');`;
const LOAD = `const qlog = require('${PACKAGE}');`;

/** Makes a test that runs a program with fake timers. */
const drainsUnder = (file, program, args) => async (queue) => {
  await push(db, queue, 1, { delay: '1 h' });
  await node(application({ 'package.json': '{}', [file]: program(drainTwice(queue)) }), args);
  assert.deepEqual(await written(queue), [1]);
};

/** Starts a worker whose job lasts until its input ends, and signals its whole process group. */
async function whileJobRuns(queue, command, action) {
  const cwd = application({
    'package.json': JSON.stringify({
      scripts: { start: `exec node ${PACKAGE}/lib/command.js a.js` },
    }),
    'a.js': `${LOAD} exports.runner = new qlog.Runner({}, { async '${queue}'() {
      console.log('started');
      await require('node:events').once(process.stdin.resume(), 'end');
    } });`,
  });
  await push(db, queue, 1);
  const [program, ...args] = command;
  const env = { ...process.env, npm_config_update_notifier: 'false' };
  const child = spawn(program, args, {
    cwd,
    env,
    detached: true,
    stdio: ['pipe', 'pipe', 'ignore'],
  });
  const exited = once(child, 'exit');
  await once(child.stdout, 'data');
  try {
    await action((signal) => process.kill(-child.pid, signal), child);
  } finally {
    child.stdin.end();
  }
  return exited;
}

const COMMAND = [process.execPath, `${PACKAGE}/lib/command.js`, 'a.js'];

runTests(
  {
    async 'a bundled worker keeps its errors'() {
      const banner = {
        js:
          "import { createRequire } from 'module';" +
          'const require = createRequire(import.meta.url);',
      };
      for (const [outfile, options] of [
        ['bundle.cjs', {}],
        ['lib/bundle.mjs', { format: 'esm', banner }],
        ['small.cjs', { minify: true }],
      ]) {
        const queue = await newQueue({ retry_limit: 0 });
        await pushBatch(db, queue, ['charge', 'reject', 'hang']);
        const folder = application({
          'app.js': `${LOAD} const steps = {
            charge() { throw new Error('card declined'); },
            reject() { throw new qlog.Reject('no such card'); },
            hang: () => new Promise(() => {}),
          };
          const handlers = { '${queue}': ({ payload }) => steps[payload]() };
          new qlog.Runner({}, handlers, { timeout: '500 ms', log() {} }).drain();`,
        });
        const build = { absWorkingDir: folder, entryPoints: ['app.js'], outfile, ...options };
        const external = ['drizzle-orm'];
        await require('esbuild').build({
          ...build,
          bundle: true,
          platform: 'node',
          nodePaths: [MODULES],
          external,
        });
        await node(folder, [outfile]);
        const [timeout, charge, reject] = (await reasons(queue)).sort();
        assert.match(timeout, /^TimeoutError: the job has exceeded/);
        assert.match(charge, new RegExp(`^card declined\n  at \\S*charge .*${outfile}`));
        assert.equal(reject, 'no such card');
      }
    },

    async 'one signal under npm is one stop'() {
      for (const signal of ['SIGINT', 'SIGTERM']) {
        const queue = await newQueue();
        await whileJobRuns(queue, ['npm', '--silent', 'start'], async (kill) => {
          kill(signal);
          await sleep(1500);
        });
        await until(async () => (await stat(queue, 'acked')) === '1');
      }
    },

    async 'the same signal right after the first is its echo'(queue) {
      const exit = await whileJobRuns(queue, COMMAND, async (kill) => {
        kill('SIGINT');
        await sleep(100);
        kill('SIGINT');
      });
      assert.deepEqual([exit, await stat(queue, 'acked')], [[0, null], '1']);
    },

    async 'a later signal ends the process'(queue) {
      const exit = await whileJobRuns(queue, COMMAND, (_, child) =>
        until(() => !child.kill('SIGINT') || child.signalCode),
      );
      assert.deepEqual([exit, await stat(queue, 'acked')], [[null, 'SIGINT'], '0']);
    },

    "drain ends under Vitest's fake timers": drainsUnder(
      'a.test.mjs',
      (body) => `import { createRequire } from 'node:module';
      import { test, vi } from 'vitest';
      const require = createRequire(import.meta.url);
      ${REQUIRES} ${LOAD}
      test('drain', async () => { vi.useFakeTimers(); ${body} vi.useRealTimers(); }, 1e6);`,
      [`${MODULES}/vitest/vitest.mjs`, 'run', '--no-cache'],
    ),

    "drain ends under Jest's, which came first": drainsUnder(
      'a.test.js',
      (body) => `jest.useFakeTimers({ doNotFake: ['nextTick'] }); ${REQUIRES} ${LOAD}
      test('drain', async () => { ${body} }, 1e6);`,
      [`${MODULES}/jest/bin/jest.js`, '--no-cache', '--transform={}', `--modulePaths=${MODULES}`],
    ),

    "drain ends under Sinon's, which came first": drainsUnder(
      'a.js',
      (body) => `require('@sinonjs/fake-timers').install({ toFake: ['setTimeout', 'clearTimeout',
        'setInterval', 'clearInterval', 'setImmediate', 'Date', 'performance', 'hrtime'] });
      ${REQUIRES} ${LOAD} (async () => { ${body} })();`,
      ['a.js'],
    ),

    'drain ends under those of node:test': drainsUnder(
      'a.js',
      (body) => `${REQUIRES} ${LOAD}
      require('node:test')('drain', async ({ mock }) => { mock.timers?.enable(); ${body} });`,
      ['a.js'],
    ),
  },
  2,
);
