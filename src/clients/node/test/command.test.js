// The command qlog-worker, and the stop at a signal.
'use strict';

const assert = require('node:assert/strict');
const { execFile } = require('node:child_process');
const { once } = require('node:events');
const { mkdtempSync, writeFileSync } = require('node:fs');
const { createServer } = require('node:net');
const { tmpdir } = require('node:os');
const { promisify } = require('node:util');
const { push } = require('..');
const { PACKAGE, db, until, stat } = require('./support/database');
const { gate, runTests } = require('./support/running');

async function freePort() {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address();
  await once(server.close(), 'close');
  return String(port);
}

runTests(
  {
    async 'the command'(queue) {
      const file = `${mkdtempSync(`${tmpdir()}/app`)}/app.cjs`;
      const command = (...args) =>
        promisify(execFile)(process.execPath, [
          `${PACKAGE}/${require(`${PACKAGE}/package.json`).bin['qlog-worker']}`,
          ...args,
        ]);
      writeFileSync(
        file,
        `const { Runner } = require('${PACKAGE}');
      const hang = () => new Promise(() => setInterval(() => {}, 1000));
      const options = { concurrency: 1, shutdownTimeout: '1 ms' };
      const make = async () => new Runner({}, { '${queue}': hang }, options);
      module.exports = { runner: new Runner({}, { missing() {} }), make };`,
      );
      await assert.rejects(command(file), { code: 1, stderr: /missing/ });
      await assert.rejects(command(`${file}:other`), {
        code: 2,
        stderr: /exports no Runner as other/,
      });

      const port = await freePort();
      const end = command(`${file}:make`, '--health', port, '--patience', '1.5 s');
      const answers = (status) =>
        until(
          async () => (await fetch(`http://127.0.0.1:${port}/`).catch(() => {}))?.status === status,
        );
      try {
        await answers(200);
        await push(db, queue, 1);
        await until(async () => (await stat(queue, 'leased')) === '1');
        await answers(503);
      } finally {
        end.child.kill();
      }
      await end;
      return assert.equal(await stat(queue, 'ready, nacked'), '1 0');
    },

    async 'the command awaits the clean-up'(queue) {
      const file = `${mkdtempSync(`${tmpdir()}/app`)}/app.cjs`;
      const command = (name) =>
        promisify(execFile)(process.execPath, [`${PACKAGE}/lib/command.js`, `${file}:${name}`]);
      writeFileSync(
        file,
        `const { Runner } = require('${PACKAGE}');
      const onExit = () => new Promise((end) => setTimeout(end, 50)).then(() => console.log('bye'));
      const handlers = { '${queue}': () => process.emit('SIGTERM') };
      exports.stopped = new Runner({}, handlers, { onExit });
      exports.failed = new Runner({}, { missing() {} }, { onExit });
      exports.broken = new Runner({}, handlers, { onExit() { throw new Error('untidy'); } });`,
      );
      await push(db, queue, 1);
      assert.equal((await command('stopped')).stdout, 'bye\n');
      await assert.rejects(command('failed'), { code: 1, stdout: 'bye\n', stderr: /missing/ });
      await push(db, queue, 2);
      await assert.rejects(command('broken'), { code: 1, stderr: /untidy/ });
    },

    async 'one signal stops all workers of a process'(queue) {
      const program = `const { Runner } = require(process.argv[1]);
      const workers = [new Runner({}, { '${queue}'() {} }), new Runner({}, { '${queue}'() {} })];
      for (const worker of workers) worker.stopOnSignals();
      Promise.all(workers.map((worker) => worker.run())).then(() => console.log('stopped'));`;
      const end = gate();
      const child = execFile(
        process.execPath,
        [...process.execArgv, '-e', program, PACKAGE],
        (...results) => end.open(results),
      );
      await until(async () => (await stat(queue, 'waiting')) === '2').finally(() => child.kill());
      assert.deepEqual((await end).slice(0, 2), [null, 'stopped\n']);
    },
  },
  1,
);
