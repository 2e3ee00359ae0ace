// A page claims only what it knows, says so in plain words, and keeps its buttons in sight on a phone.
'use strict';

const assert = require('node:assert/strict');
const { once } = require('node:events');
const net = require('node:net');
const { atEnd, becomes, button, comesToShow, confirm, connect, fill, go, kill, link, open, panel, please, run, shows, sql, startConsole } = require('./support');

const queue = 'jobs';
const KEEP = '{"consumed_retention": "1 day"}';
const rows = (page, name) => panel(page, name).locator('tbody tr');
const green = (within) => within.locator('.mantine-Badge-root[style*=teal]');

async function picture(page, name) {
  if (process.env.QLOG_SCREENSHOTS) await page.screenshot({ path: `${process.env.QLOG_SCREENSHOTS}/${name}.png`, fullPage: true });
}

/** Passes connections on to the test's server. Once it is told to `hang`, it drops what they send. */
async function startRelay() {
  const { PGHOST: host, PGPORT: port } = process.env;
  const relay = { hangs: false };
  const sockets = [];
  const server = net.createServer((near) => {
    const far = net.connect(host.startsWith('/') ? { path: `${host}/.s.PGSQL.${port}` } : { host, port });
    sockets.push(near.on('error', () => far.destroy()), far.on('error', () => near.destroy()));
    near.on('data', (data) => relay.hangs || far.write(data)).on('end', () => far.end());
    far.pipe(near);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  relay.port = server.address().port;
  relay.close = () => {
    server.close();
    for (const socket of sockets) socket.destroy();
  };
  return relay;
}

run({
  async 'a database that hangs is told from a console that is busy'() {
    await fill(queue, 1, 1);
    const relay = await startRelay();
    const [hanging, busy] = await Promise.all([startConsole(['--timeout=1', `host=127.0.0.1 port=${relay.port}`]), startConsole(['--timeout=10'])]);
    atEnd(relay.close);
    await hanging.api('status');
    relay.hangs = true;
    const locker = await connect();
    await locker.query('BEGIN; LOCK qlog_dead_letters');

    // Each console gets one request more than it has connections. Those of the busy one may wait for the lock for minutes.
    const sixOf = ({ api }, route) => Array.from({ length: 6 }, async () => (await api(route)).answer.title);
    const waiting = sixOf(busy, 'failures?all=1');
    assert.deepEqual(await Promise.all(sixOf(hanging, 'queues')), Array(6).fill('PostgreSQL does not answer'));
    assert.equal(await Promise.race(waiting), 'The console is busy');
    await locker.query('ROLLBACK');
    await Promise.all(waiting);
  },

  async 'a standby does not call a backlog healthy'() {
    await fill(queue, 1, 3);
    await please('wait for the standby');
    const page = await open('', {}, { at: await startConsole([`port=${process.env.STANDBY_PORT}`]), clock: true });
    await shows(panel(page, 'Findings'), /not known A standby does not see the workers of the primary/);
    assert.equal(await green(panel(page, 'Findings')).count(), 0);
    await picture(page, 'standby');
    await go(page, 'server');
    await comesToShow(panel(page, 'Replication'), /is following\. Its queues have caught up with the WAL/);
  },

  async 'the search by payload tells how a job has ended'() {
    await sql(`SELECT queue_create('jobs', '${KEEP}'), queue_subscribe('jobs', 'audit')`);
    await sql(`SELECT queue_push('jobs', '"job expired"', ttl => '1 ms'), pg_sleep(0.01)`);
    for (const name of ['done', 'deleted']) await sql("SELECT queue_push('jobs', to_json('job ' || $1))", name);
    await sql("SELECT FROM queue_pop('jobs', 1, 'audit', auto_ack => true); SELECT FROM queue_pop('jobs', 9, auto_ack => true)");
    await sql('DELETE FROM qlog_messages');
    const page = await open('search', { text: 'job' });
    await shows(rows(page, 'Search by payload'), /^deleted "job deleted" [^/]*\/ done "job done" [^/]*\/ expired "job expired" [^/]*$/);
    await picture(page, 'search');
  },

  async 'a job shows its priority, and keeps it when it is corrected or run again'({ act }) {
    await sql(`SELECT queue_create('jobs', '${KEEP}'), queue_subscribe('jobs', 'audit')`);
    const id = await sql(`SELECT queue_push('jobs', '1', headers => '{"qlog_priority": 7}')`);
    await sql(`SELECT queue_push('jobs', '2', 'ann', headers => '{"qlog_priority": -3}'), queue_push('jobs', '3')`);
    const page = await open('messages', { queue, group: 'audit' });
    const listed = async () => (await rows(page, 'Messages').allInnerTexts()).map((text) => text.trim().split(/\s+/).slice(0, 4).join(' ')).sort();
    await shows(panel(page, 'Messages').locator('thead'), /Group Priority Attempts/);
    assert.deepEqual(await listed(), ['1 – audit 7', '2 ann audit -3', '3 – audit 0']);
    await picture(page, 'priorities');

    for (const group of ['', 'audit']) await kill(queue, 1, 'bad', group);
    await go(page, 'messages', { queue, state: 'dead' });
    await shows(rows(page, 'Messages'), /^1 bad \w+ 7 1 [^/]*\/ 1 bad \w+ 7 1 /);
    await go(page, 'message', { queue, id });
    await shows(panel(page, 'Details'), /Priority 7 /);

    const priorityOf = (job) => sql('SELECT DISTINCT priority FROM qlog_messages WHERE message_id = $1', job.pushed);
    const corrected = await act({ kind: 'correct', queue, id, payload: { format: 'json', text: '4' }, also: [] }, 2);
    assert.equal(await priorityOf(corrected), '7');
    for (const group of ['', 'audit']) assert.equal(await sql("SELECT payload FROM queue_pop('jobs', 1, $1, auto_ack => true)", group), '4');
    assert.equal(await priorityOf(await act({ kind: 'run-again', queue, id: corrected.pushed }, 1)), '7');
  },

  async 'an extension of 3.0 has no priorities, and its messages are shown, searched and changed'() {
    const old = await connect({ database: 'old' });
    await old.query("SELECT queue_create('jobs'), queue_subscribe('jobs', 'audit')");
    const { rows: [{ id }] } = await old.query("SELECT queue_push('jobs', '1') AS id, queue_push('jobs', '2', delay => '1 h')");
    await old.query("SELECT queue_reject(lease_id, reason => 'bad') FROM queue_pop('jobs')");
    const page = await open('message', { queue, id }, { at: await startConsole(['old']) });
    await shows(panel(page, 'Details'), /Position 0 Pushed/);
    await go(page, 'messages', { queue, state: 'dead' });
    await shows(rows(page, 'Messages'), /^1 bad default 1 /);
    await go(page, 'search', { text: '1' });
    await shows(rows(page, 'Search by payload'), /^dead 1 jobs /);
    await go(page, 'messages', { queue, state: 'delayed', group: 'audit' });
    await shows(rows(page, 'Messages'), /^2 all groups /);
    await button(page, 'Delete').click();
    await confirm(page, 'Delete 1 message', /1 message was deleted/);
  },

  async 'a misspelt queue is named'() {
    const id = await sql("SELECT queue_push('jobs', '1')");
    await shows(panel(await open('find', { text: id, queue: 'job' }), 'Find a job'), /There is no such queue The queue "job" does not exist/);
  },

  async 'a retry that is due says for how long, and a corrected job links to the new one'() {
    const id = await sql("SELECT queue_push('jobs', '1')");
    await sql("SELECT queue_nack(lease_id, NULL, '1 min') FROM queue_pop('jobs')");
    const page = await open('messages', { queue, state: 'retrying' }, { clock: true });
    await comesToShow(rows(page, 'Messages'), / due for [\d.]+ min$/);
    await go(page, 'message', { queue, id });
    await comesToShow(panel(page, 'State'), /next attempt due for [\d.]+ min/);

    await button(page, 'Correct and run').click();
    await confirm(page, 'Run the corrected message', /The corrected message was pushed/);
    await link(panel(page, 'State'), 'a corrected one').click();
    await shows(panel(page, 'State'), new RegExp(`^${await sql('SELECT message_id FROM qlog_messages')} ready`));
  },

  async 'options show sizes with their unit, and unsaved changes are kept and named'() {
    await sql(`SELECT queue_create('jobs', '{"max_bytes": "10 MB", "retention_bytes": 1500, "rate_limit": 2048}')`);
    const page = await open('options', { queue });
    const field = (name) => page.getByLabel(name, { exact: true });
    assert.deepEqual(await Promise.all(['max_bytes', 'retention_bytes', 'rate_limit'].map((name) => field(name).inputValue())), ['10 MB', '1500', '2048']);
    await field('max_bytes').fill('2 GB');
    await link(page, 'Messages').click();
    await page.reload();
    await shows(page.getByRole('note'), /^You have changed 1 option without saving/);
    await picture(page, 'unsaved');
    await link(page, 'Save or discard your changes').click();
    await button(page, 'Save').click();
    await shows(page.getByRole('dialog').locator('tbody tr'), 'max_bytes 10 MB 2 GB');
    await confirm(page, 'Change 1 option', /The options were changed/);
    await link(page, 'Messages').click();
    await panel(page, 'Messages').waitFor();
    assert.deepEqual([await page.getByRole('note').count(), await sql("SELECT options->'max_bytes' FROM qlog_queues")], [0, String(2 * 1024 ** 3)]);
  },

  async 'a phone shows the buttons of refused and paused partitions, and no page says key for a partition'() {
    await sql("SELECT queue_create('jobs'); SELECT queue_subscribe('jobs', 'notifications')");
    for (const partition of ['customer-10023', 'customer-20417', null]) await fill(queue, 1, 2, partition);
    await sql("SELECT queue_pause('jobs', partition => 'customer-20417')");
    for (const partition of ['customer-10023', '']) {
      await sql(`SELECT queue_back_off(lease_id, NULL, '1 h', 'HTTP 429 from https://api.example.org/v2/messages: too many requests')
        FROM queue_pop('jobs', 1, 'notifications', $1)`, partition);
    }
    const page = await open('queue', { queue }, { viewport: { width: 390, height: 800 } });
    await shows(panel(page, 'Busiest partitions'), /3 partitions\. A message counts once for each group(?!.*in order)/);
    await button(page, 'End the back-off').waitFor();
    await shows(rows(page, 'Refused and paused partitions'), /^refused customer-10023 in the group notifications HTTP 429 .* Ends in/);
    await picture(page, 'phone');
    const overflowing = (regions) => regions.filter((region) => [...region.querySelectorAll('.scrolls')].some((box) => box.scrollWidth > box.clientWidth))
      .map((region) => region.querySelector('h2').textContent);
    assert.deepEqual(await page.getByRole('region').evaluateAll(overflowing), []);

    await page.setViewportSize({ width: 1200, height: 800 });
    await picture(page, 'overview');
    const id = await sql("SELECT message_id FROM qlog_messages WHERE partition = 'customer-20417' AND state = 'ready' LIMIT 1");
    for (const [view, params, last] of [['queue', {}, 'Blocked partitions'], ['messages', { state: 'paused' }, 'Messages'], ['message', { id }, 'Details'], ['options', {}, 'Storage']]) {
      await go(page, view, { queue, ...params });
      await panel(page, last).waitFor();
      assert.doesNotMatch(await page.locator('main').innerText(), /\bkeys?\b/i);
    }
  },

  async 'a backlog lacks a worker also if dead leases or a rate limit hold it back'() {
    const { api } = await startConsole(['deserted']);
    const lacking = async () => (await api('health')).answer.kinds.flatMap(({ first }) => first)
      .filter(({ finding }) => finding === 'no_worker').map((row) => `${row.queue}: ${row.detail}`).sort();
    const [blocked, ended] = ['No worker asks for its messages, of which 2 are blocked.', 'The sessions that took its leases have ended.'];
    await becomes(lacking, [`full: ${blocked} ${ended}`, `ordered: ${blocked} ${ended}`, `slow: ${blocked}`]);

    const worker = await connect({ database: 'deserted', application_name: 'mailer' });
    await worker.query("SELECT FROM queue_pop('slow')");
    assert.deepEqual(await lacking(), []);
  },

  async 'a handler that was failing before a restart still is, and has finished jobs'() {
    await sql('CREATE FUNCTION public.divide(p jsonb) RETURNS int RETURN 1 / p::int');
    for (const [name, payloads] of Object.entries({ healed: [0, 1], lately: [1, 0, 0] })) {
      await sql(`SELECT queue_create($1::text, '{"retry_limit": 0}'), handler_set($1::text, 'divide')`, name);
      for (const payload of payloads) await fill(name, payload, payload, 'ann');
    }
    await becomes(() => sql('SELECT done, failed FROM qlog_handlers ORDER BY queue'), '1|1 1|2');
    await becomes(() => sql('SELECT state FROM qlog_messages'), 'dead dead dead');
    await please('restart');
    const page = await open('handlers', {}, { clock: true });
    await comesToShow(rows(page, 'Handlers'), /^failing lately .* Its last 2 attempts have failed\. Last error: division by zero.* \/ idle healed /);
    await picture(page, 'handlers');

    await fill('lately', 0, 0);
    await comesToShow(rows(page, 'Handlers'), /^failing lately .* Its last attempt has failed\. .* 0 1 \/ idle healed /);
    await fill('lately', 1, 1);
    await comesToShow(rows(page, 'Handlers'), /^idle healed .* idle lately /);
  },
});
