// What the console refuses, and what it says when something is wrong. All requests go to servers that this file starts.
'use strict';

const assert = require('node:assert/strict');
const { randomUUID } = require('node:crypto');
const { once } = require('node:events');
const { readFileSync } = require('node:fs');
const http = require('node:http');
const { atEnd, becomes, button, comesToShow, confirm, connect, excerpts, fill, go, kill, link, open, panel, please, run, shows, sql, startConsole } = require('./support');

const queue = 'jobs';
const DELETE_ALL = { kind: 'delete', target: { filter: { queue, state: 'ready' } } };
const PAUSE = JSON.stringify({ id: randomUUID(), action: { kind: 'pause', queue, side: 'both' }, count: 0, counted_at: '2100-01-01T00:00:00.000Z' });
const ACTIONS = /^(Push a message|Pause|Resume|End lease|Run now|Redrive|Reschedule|Make a dead letter|Delete|Correct and run|Save)$/;

async function statusOf(url, headers, body) {
  const [response] = await once(http.request(url, { method: body ? 'POST' : 'GET', headers, agent: false }).end(body), 'response');
  return response.resume().statusCode;
}

async function serve(handler) {
  const server = http.createServer(handler).listen(0, '127.0.0.1');
  await once(server, 'listening');
  atEnd(() => {
    server.close();
    server.closeAllConnections();
  });
  return server.address().port;
}

/** A queue with a dead letter, a lease and a ready message. Returns the id of the letter. */
async function sample() {
  await sql(`SELECT queue_create('jobs', '{"trace_every": 1}')`);
  await sql(`SELECT queue_push('jobs', '"secret"', headers => '"secret"') FROM generate_series(1, 3)`);
  await kill(queue, 1, 'secret');
  await sql("SELECT FROM queue_pop('jobs', lease => '1 h')");
  return sql('SELECT message_id FROM qlog_dead_letters');
}

/** Visits the views of the sample, and returns the buttons of actions, and whether a content was seen. */
async function visit(at, id) {
  const page = await open('', {}, { at });
  await link(page.locator('table'), queue).waitFor();
  const [buttons, answers] = [new Set(), []];

  // Nothing waits for these, because the body of an answer never arrives once its page has been left.
  page.on('response', (response) => response.url().includes('/api/') && response.text().then((text) => answers.push(text), () => {}));
  for (const [view, params, last] of [['queue', {}, 'Leases'], ['messages', {}, 'Messages'], ['message', { id }, 'Trace'], ['options', {}, 'Other']]) {
    await go(page, view, { queue, ...params });
    await panel(page, last).waitFor();
    await becomes(() => page.locator('[aria-busy]').count(), 0);
    assert.deepEqual(await page.getByRole('alert').allInnerTexts(), []);
    answers.push(await page.locator('main').innerText());
    for (const name of await page.getByRole('button', { name: ACTIONS }).allInnerTexts()) buttons.add(name);
  }
  const seen = answers.join().includes('secret');
  return { page, offers: `${[...buttons].sort().join(', ')}; ${seen ? 'contents' : 'no contents'}` };
}

run({
  async 'it listens on loopback, behind a random token'({ address, token }) {
    await fill(queue, 1, 1);
    const port = Number(new URL(address).port).toString(16).toUpperCase().padStart(4, '0');
    assert.deepEqual(readFileSync('/proc/net/tcp', 'utf8').match(new RegExp(`\\w+(?=:${port} 0+:0000 0A)`, 'g')), ['0100007F']);
    const other = await startConsole();
    assert.match(token, /^[0-9a-f]{48}$/);
    for (const headers of [{}, { 'X-Qlog-Token': '' }, { 'X-Qlog-Token': other.token }, { 'X-Qlog-Token': token.slice(0, -1) }, { Cookie: `token=${token}` }]) {
      for (const route of ['api/queues', '/api/queues', '%61pi/queues', 'x/../api/queues']) assert([401, 404].includes(await statusOf(address + route, headers)), route);
      assert.equal(await statusOf(`${address}api/start`, headers, PAUSE), 401);
    }
    assert.equal(await sql('SELECT paused FROM qlog_queues'), '');

    const page = await open('', {}, { token: null });
    await shows(page.locator('main'), /^The token is missing or wrong(?!.*jobs)/);
    await page.getByLabel('Token', { exact: true }).fill(token);
    await button(page, 'Enter').click();
    await shows(page.locator('td.main a'), 'jobs');
  },

  async 'it refuses other host names and other sites, even with the token'({ address, token }) {
    await fill(queue, 1, 1);
    const { port } = new URL(address);
    const ask = (headers, route = 'api/start') => statusOf(address + route, { 'X-Qlog-Token': token, ...headers }, route === 'api/start' ? PAUSE : undefined);
    for (const headers of [{ Host: `other.example:${port}` }, { Host: 'localhost.example' }, { Origin: 'http://other.example' }, { Origin: 'null' },
      { Origin: 'http://127.0.0.1:1' }, { 'Sec-Fetch-Site': 'cross-site' }, { 'Sec-Fetch-Site': 'same-site' }]) {
      for (const route of ['api/start', 'api/queues', '']) assert.equal(await ask(headers, route), 403, JSON.stringify([headers, route]));
    }
    assert.equal(await ask({ Host: 'localhost:1234', Origin: 'http://localhost:1234' }, 'api/queues'), 200, 'a tunnel has another port');

    // Another site can link to the console, but neither frame it nor post to it.
    const site = await serve((_, response) => response.setHeader('Content-Type', 'text/html').end(
      `<a href="${address}">console</a><iframe src="${address}"></iframe><form method="post" action="${address}api/start"><button>post</button></form>`));
    const first = await open();
    await shows(first.locator('td.main a'), 'jobs');
    assert.equal(first.url(), address, 'the token does not stay in the address');
    const page = await first.context().newPage();
    await page.goto(`http://localhost:${site}/`);
    assert.equal(await page.frameLocator('iframe').locator('#console').count(), 0);
    const init = { method: 'POST', headers: { 'X-Qlog-Token': token }, body: PAUSE };
    assert.equal(await page.evaluate(([url, options]) => fetch(url, options).then(() => 'answered', () => 'refused'), [`${address}api/start`, init]), 'refused');
    await button(page, 'post').click();
    await shows(page.locator('body'), /does not answer other sites/);
    await page.goBack();
    await link(page, 'console').click();
    await shows(page.locator('td.main a'), 'jobs');
    assert.equal(await sql('SELECT paused FROM qlog_queues'), '');
  },

  async 'the privileges of the role decide what is shown and allowed'(usual) {
    const id = await sample();
    await sql(`CREATE ROLE watcher LOGIN IN ROLE pg_monitor; CREATE ROLE consumer LOGIN; CREATE ROLE stranger LOGIN;
      SELECT queue_grant('jobs', 'consumer', 'pop')`);
    assert.equal((await visit(usual, id)).offers, 'Correct and run, Delete, End lease, Make a dead letter, Pause, Push a message, Redrive, Reschedule, Save; contents');

    const watcher = await startConsole(['user=watcher']);
    const watching = await visit(watcher, id);
    assert.equal(watching.offers, '; no contents');
    await go(watching.page, 'search', { text: 'secret' });
    await shows(watching.page.locator('main'), /The search has read no message\./);
    assert.equal((await watcher.api(`download?queue=jobs&id=${id}&part=payload`)).status, 404);
    assert.deepEqual((await watcher.api('messages?queue=jobs&state=ready&text=secret')).answer.rows, []);
    assert.equal((await watcher.act(DELETE_ALL, 9)).problem.title, 'This role lacks a privilege');

    const consumer = await startConsole(['user=consumer']);
    const { page, offers } = await visit(consumer, id);
    assert.equal(offers, 'Delete, End lease, Make a dead letter, Reschedule; contents');
    assert.equal((await consumer.act({ kind: 'delete', target: { filter: { queue, state: 'dead' } } }, 9)).problem.kind, 'privilege');
    await link(page, 'Server').click();
    await shows(page.getByRole('alert'), /This role may not see the figures of the server.*pg_monitor/);

    const stranger = await open('queue', { queue }, { at: await startConsole(['user=stranger']), clock: true });
    await shows(stranger.getByRole('alert'), /the role "stranger" has no privilege on it/);
    await sql("SELECT queue_grant('jobs', 'stranger', 'push')");
    await comesToShow(stranger.getByRole('button', { name: ACTIONS }), 'Push a message');
    assert.equal(await sql('SELECT count(*) FROM qlog_messages'), '3');
  },

  async 'with --read-only and on a standby it shows all, and changes nothing'() {
    const id = await sample();
    const readOnly = await startConsole(['--read-only']);
    assert.equal((await visit(readOnly, id)).offers, '; contents');
    assert.equal((await readOnly.act(DELETE_ALL, 9)).title, 'The console is read-only');

    await please('wait for the standby');
    const standby = await startConsole([`port=${process.env.STANDBY_PORT}`]);
    await becomes(async () => (await standby.api('queue?queue=jobs')).answer.dead, 1);
    const { page, offers } = await visit(standby, id);
    assert.equal(offers, '; contents');
    assert.equal((await standby.act(DELETE_ALL, 9)).state, 'failed');
    await shows(page.locator('header'), /standby/);
    await link(page, 'Server').click();
    await shows(panel(page, 'Replication'), /This standby is following/);
    await shows(panel(await open('queue', { queue: 'jobs' }, { at: standby }), 'Blocked partitions'), /A standby does not see those that wait for a rate limit/);
    await shows(panel(await open('server'), 'Replication').locator('tbody tr'), /^standby streaming async/);
    assert.equal(await sql('SELECT count(*) FROM qlog_messages'), '3');
  },

  async 'it works under a prefix, whether the proxy passes it on or not, and logs the user that the proxy names'() {
    await fill(queue, 1, 2);
    let strips;
    const ownPort = process.env.CONSOLE_PORT;
    const proxy = await serve((request, response) => {
      const [path, headers] = strips ? [request.url.replace('/ops/qlog', ''), { ...request.headers, host: '127.0.0.1' }] : [request.url, request.headers];
      const signedIn = { ...headers, 'x-forwarded-user': strips ? 'ann' : 'bob' };
      request.pipe(http.request({ host: '127.0.0.1', port: ownPort, path, headers: signedIn, method: request.method, agent: false }, (answer) => {
        answer.pipe(response.writeHead(answer.statusCode, answer.headers));
      }).on('error', () => response.destroy()));
    });
    const at = await startConsole([`--public-url=http://localhost:${proxy}/ops/qlog`, `--port=${ownPort}`, '--user-header=X-Forwarded-User']);
    assert.equal(at.address, `http://localhost:${proxy}/ops/qlog/`);
    for (strips of [true, false]) {
      const page = await open('', {}, { at, extraHTTPHeaders: { 'X-Forwarded-User': 'somebody else' } });
      await link(page.locator('table'), 'jobs').click();
      await link(page, 'Messages').click();
      await page.reload();
      await page.locator('tbody').getByRole('checkbox').first().check();
      await button(page, 'Delete').click();
      await confirm(page, 'Delete 1 message', /1 message was deleted/);
    }
    assert.equal(await sql('SELECT count(*) FROM qlog_messages'), '0');
    await becomes(() => at.logged().map(({ user, action }) => `${user} ${action}`), ['ann delete', 'bob delete']);
    assert.equal(await statusOf(`http://127.0.0.1:${ownPort}/api/start`, { 'X-Qlog-Token': at.token }, PAUSE), 403, 'an action that bypasses the proxy names no user');
  },

  async 'a statement has a timeout, and one that the page has left is cancelled'() {
    await fill(queue, 1, 1);

    // This timeout outlasts the test, so that only a cancel can end the statements.
    const patient = await startConsole(['--timeout=3600']);
    const other = await connect();
    await other.query('BEGIN; LOCK qlog_leases');
    const waiting = (text) => sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query ~ $1", text);

    // Several panels wait for the lock, and the one with the list of leases asks last.
    const left = await open('queue', { queue }, { at: patient });
    await becomes(() => waiting('AS leases WHERE'), '1');
    await link(left, 'Options').click();
    await becomes(() => waiting(''), '0');

    const impatient = await startConsole(['--timeout=0.2']);
    await becomes(async () => (await impatient.api('leases?queue=jobs')).answer.title, 'The statement took too long');
  },

  async 'a missing database, a missing extension and an older qlog are named, and the page recovers'() {
    const page = await open('', {}, { at: await startConsole(['shop']), clock: true });
    await shows(page.getByRole('alert'), /PostgreSQL refuses the login database "shop" does not exist/);
    await sql('CREATE DATABASE shop');
    await comesToShow(page.getByRole('alert'), /^This database does not have qlog .*CREATE EXTENSION/);
    const shop = await connect({ database: 'shop' });
    await shop.query("CREATE EXTENSION qlog VERSION '2.0'; SELECT queue_push('old', '1')");
    await comesToShow(page.getByRole('alert'), /^This qlog is too old for the console The database has qlog 2\.0\..*ALTER EXTENSION qlog UPDATE/);
    await shop.query("BEGIN; ALTER EXTENSION qlog UPDATE; CREATE EXTENSION qlog_jobs VERSION '1.3'; COMMIT");
    await comesToShow(page.getByRole('alert'), /The database has qlog_jobs 1\.3\..*ALTER EXTENSION qlog_jobs UPDATE/);
    await shop.query('ALTER EXTENSION qlog_jobs UPDATE');
    await comesToShow(page.locator('td.main a'), 'old');
    await comesToShow(page.getByRole('alert'), '');
  },

  async 'a lost connection and a refused start are named, and the page recovers with its selection'() {
    await fill(queue, 1, 2);
    const page = await open('messages', { queue }, { clock: true });
    await page.locator('tbody').getByRole('checkbox').first().check();
    await please('stop');
    await comesToShow(page.getByRole('alert'), /^No connection to PostgreSQL/);
    await shows(excerpts(page), '1 / 2');

    await please('start with a wrong layout');
    try {
      await comesToShow(page.getByRole('alert'), /^qlog is out of service.*qlog\.shards/);
      const server = await open('server', {}, { clock: true });
      await comesToShow(server.locator('.figures'), /^State out of service/);
      await comesToShow(panel(server, 'Workers'), /checkpointer.*7 were asked for/);
    } finally {
      await please('start with the right layout');
    }
    await fill(queue, 3, 3);
    await comesToShow(excerpts(page), '1 / 2 / 3');
    await comesToShow(page.getByRole('alert'), '');
    await shows(page.locator('tr:has(input:checked) .excerpt'), '1');
  },

  async 'the page outlasts a restart of a console with a fixed token'() {
    await fill(queue, 1, 1);
    const env = { QLOG_CONSOLE_TOKEN: 'a-token-that-stays' };
    const port = [`--port=${process.env.CONSOLE_PORT}`];
    const at = await startConsole(port, env);
    const page = await open('messages', { queue }, { at, clock: true });
    await shows(excerpts(page), '1');
    await at.stop();
    await comesToShow(page.getByRole('alert'), /^The console does not answer/);
    await fill(queue, 2, 2);
    await startConsole(port, env);
    await comesToShow(excerpts(page), '1 / 2');
  },
});
