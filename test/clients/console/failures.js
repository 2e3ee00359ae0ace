// Failures across queues, the search by payload and "Run again", and what the console tells of runners.
'use strict';

const assert = require('node:assert/strict');
const { becomes, button, confirm, connect, fill, go, kill, link, open, panel, please, run, shows, sql, startConsole } = require('./support');

const MARKUP = '<img src=x onerror=alert(1)>';
const KEEP = '{"consumed_retention": "1 day"}';
const rows = (page, name) => panel(page, name).locator('tbody tr');
const query = (params) => new URLSearchParams(params).toString();
const finish = (queue, group = '') => sql('SELECT count(*) FROM queue_pop($1::text, 10000, $2, auto_ack => true)', queue, group);

/** Makes a dead letter whose payload is n. */
async function die(queue, n, reason) {
  await fill(queue, n, n);
  await kill(queue, 1, reason);
}

async function asRole(role, setup) {
  await sql(`CREATE ROLE ${role} LOGIN; ${setup}`);
  return startConsole([], { PGUSER: role });
}

/** Confirms a preview as the page does, and returns the job. */
async function carryOut({ api }, action, { id, count, counted_at }) {
  let { answer } = await api('start', { id, action, count, counted_at, previewed: true });
  while (['running', 'committing'].includes(answer.state)) ({ answer } = await api(`job?id=${id}`));
  return answer;
}

/** Follows a search to its end, and returns its parts. */
async function searchAll({ api }, params) {
  const parts = [];
  do parts.push((await api(`kept?${query({ ...params, ...parts.at(-1)?.resume })}`)).answer);
  while (parts.at(-1).resume);
  return parts;
}

run({
  async 'failures are read on request, grouped by their error, and retried as they were shown'() {
    await die('mail', 1, 'no order 1001');
    await sql('SELECT pg_sleep(0.002)');
    const since = await sql(`SELECT to_char(now() AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"')`);
    await die('mail', 2, 'no order 1002\n  at mail.js');
    await die('mail', 3, 'no order 1003');
    await die(MARKUP, 4, 'no order 123e4567-e89b-12d3-a456-426614174000\n  at sync.js');
    await die('mail', 5, 'no order 404');
    await die('mail', 6, MARKUP);

    const page = await open('failures', {}, { clock: true });
    const asked = [];
    page.on('request', (request) => request.url().includes('/api/fail') && asked.push(request.url()));
    await button(page, 'Last hour').waitFor();
    assert.equal(await panel(page, 'Errors').count(), 0);
    await go(page, 'failures', { since });
    await shows(rows(page, 'Errors'), /^3 no order # in mail, <img[^/]* 2 [^/]*\/ 1 <img src=x onerror=alert\(1\)> in mail [^/]*\/ 1 no order 404 [^/]*$/);
    await page.clock.fastForward(3_600_000);
    await page.evaluate(() => globalThis.document.dispatchEvent(new Event('visibilitychange', { bubbles: true })));
    await shows(button(page, 'Refresh now'), /old/);
    assert.equal(asked.length, 1);

    await link(page, 'no order #').click();
    await shows(rows(page, 'Newest dead letters'), /^4 no order 123e4567[^/]*\/ 3 no order 1003 mail [^/]*\/ 2 no order 1002 mail [^/]*$/);
    await button(page, 'Retry all').click();
    await shows(page.getByRole('dialog').locator('tbody tr'), `mail 2 / ${MARKUP} 1`);
    await die('mail', 7, 'no order 1007');
    await die('late', 8, 'no order 1008');
    await confirm(page, 'Retry 3 jobs', /3 jobs were retried/);
    assert.equal(await sql("SELECT payload FROM qlog_messages WHERE state = 'ready' ORDER BY payload::text"), '2 3 4');
    await shows(rows(page, 'One error'), /^late 1 [^/]*\/ mail 1 [^/]*$/);
    assert.equal(await page.locator('img').count(), 0);
  },

  async 'a retry keeps the order, reaches only the group that failed, and leaves out what has died again'(at) {
    await sql(`SELECT queue_create('jobs', '{"partition_concurrency": 100}'), queue_subscribe('jobs', 'other')`);
    await fill('jobs', 1, 20, 'key');
    await finish('jobs', 'other');
    await kill('jobs', 20, 'down');
    const action = { kind: 'retry-failures', error: 'down' };
    const { answer: preview } = await at.api('preview', action);
    assert.equal(preview.count, 20);
    await sql("UPDATE qlog_messages SET visible_at = now() WHERE payload::text = '7'");
    await kill('jobs', 1, 'down');

    assert.match((await at.act(action, 20)).problem.title, /changed since they were counted/);
    assert.equal((await carryOut(at, action, preview)).touched, 19);
    assert.equal(await sql("SELECT payload FROM queue_pop('jobs', 100)"), '1 2 3 4 5 6 8 9 10 11 12 13 14 15 16 17 18 19 20');
    assert.equal(await sql("SELECT consumer_group, payload FROM qlog_messages WHERE state <> 'leased'"), '|7');
  },

  async 'a role sees and retries only what it may'() {
    for (const queue of ['managed', 'popped', 'pushed', 'foreign']) {
      await sql(`SELECT queue_create('${queue}', '${KEEP}')`);
      await die(queue, 17, ['managed', 'popped'].includes(queue) ? 'down' : 'secret');
    }
    const viewer = await asRole('viewer', `SELECT queue_grant('managed', 'viewer', 'manage'), queue_grant('managed', 'viewer', 'pop'),
      queue_grant('popped', 'viewer', 'pop'), queue_grant('pushed', 'viewer', 'push')`);
    const watcher = await asRole('watcher', 'GRANT pg_monitor TO watcher');
    const groups = async ({ api }) => (await api('failures')).answer.groups.map(({ error, letters }) => `${error} ${letters}`);
    assert.deepEqual([await groups(viewer), await groups(watcher)], [['null 1', 'down 2'], ['null 4']]);
    for (const at of [viewer, watcher]) {
      assert.deepEqual((await at.api('failed-jobs?error=secret')).answer, { queues: [], newest: [] });
      assert.equal((await at.api('preview', { kind: 'retry-failures', error: 'secret' })).answer.count, 0);
    }
    const found = async (at) => (await searchAll(at, { text: '17' })).flatMap(({ hits, queues }) => [...hits.map((hit) => hit.queue), queues.unreadable]);
    assert.deepEqual([await found(viewer), await found(watcher)], [['managed', 'popped', 1], [4]]);

    const page = await open('failures', { since: 'ever', error: 'down' }, { at: viewer });
    await button(page, 'Retry all').click();
    await shows(page.getByRole('dialog'), /1 dead letter in 1 queue will go back.* leaves out 1 dead letter in 1 queue on which this role lacks/);
    await confirm(page, 'Retry 1 job', /1 job was retried/);
    assert.equal(await sql("SELECT queue FROM qlog_messages WHERE state = 'ready'"), 'managed');
    await shows(panel(page, 'One error'), /cannot retry them, because this role lacks the privilege manage/);
  },

  async 'a dead letter shows when it died, unless that is closed to the role'({ api }) {
    await die('jobs', 1, 'down');
    const [id, died] = (await sql("SELECT message_id, date_trunc('ms', died_at) FROM qlog_dead_letters")).split('|');
    const page = await open('messages', { queue: 'jobs', state: 'dead' });
    assert.equal(await panel(page, 'Messages').locator('td:last-child time').getAttribute('datetime'), new Date(died).toISOString());
    await go(page, 'message', { queue: 'jobs', id });
    await shows(panel(page, 'State'), /dead 1 attempt · died .*, at \d{4}-/);
    assert.equal((await api(`message?queue=jobs&id=${id}`)).answer.copies[0].died_at, new Date(died).toISOString());

    const closed = await asRole('closed', "SELECT queue_grant('jobs', 'closed', 'pop'); REVOKE SELECT ON qlog_dead_letters, qlog_ticks FROM PUBLIC");
    const answers = [await closed.api('messages?queue=jobs&state=dead'), await closed.api('tasks')];
    await sql('GRANT SELECT ON qlog_dead_letters, qlog_ticks TO PUBLIC');
    assert.deepEqual([answers[0].answer.rows[0].died_at, answers[1].answer.runner_schedules.hidden], [null, 'denied']);
  },

  async 'dead letters are listed without their time if that is slow to read'({ api }) {
    await die('jobs', 1, 'down');
    const locker = await connect();
    await locker.query('BEGIN; LOCK qlog_dead_letters');
    const { answer } = await api('messages?queue=jobs&state=dead').finally(() => locker.query('ROLLBACK'));
    assert.deepEqual(answer.rows?.map((row) => [row.last_error, row.died_at]), [['down', undefined]]);
    assert.match((await api('messages?queue=jobs&state=dead&all=1')).answer.rows[0].died_at, /^\d{4}-/);
  },

  async 'a finished job is found by its payload, and runs again in every group without its dedup id'(at) {
    const payload = `{"order": 12345678901234567890, "note": "${MARKUP}"}`;
    await sql(`SELECT queue_create('mail', '${KEEP}'), queue_subscribe('mail', 'audit'), queue_create('plain')`);
    await sql(`SELECT queue_push('mail', $1::json, partition => 'ann', dedup_id => 'once', headers => '{"a": 1}')`, payload);
    const binary = await sql("SELECT queue_push('mail', '\\x00ff'::bytea)");
    for (const group of ['', 'audit', '', 'audit']) await finish('mail', group);

    const page = await open('finished', { queue: 'plain' });
    await shows(panel(page, 'Search by payload'), /keeps no payloads of finished jobs/);
    await sql(await page.getByLabel('SQL that keeps finished jobs').innerText());
    assert.equal((await at.api('kept?queue=plain&text=1')).answer.queues.searched, 1);
    await sql("SELECT queue_reset('plain', 'consumed_retention')");

    await link(page, 'Find').click();
    await link(page, 'By payload').click();
    await page.getByLabel('Payload contains').fill('"note" :"<IMG');
    await button(page, 'Search').click();
    await shows(panel(page, 'Search by payload'), /read all that is kept: 2 messages in 1 queue.* done {"order.* leaves out the finished jobs of 1 queue without consumed_retention/);
    await link(page, payload).click();
    await button(page, 'Run again').click();
    await shows(page.getByRole('dialog'), /no dedup id.* Every group gets the job These groups will all do it again: default, audit/);
    await confirm(page, 'Push it again', /The job was pushed again/);
    assert.equal(await sql('SELECT consumer_group, partition, payload, headers, dedup_id FROM qlog_messages ORDER BY 1'),
      `|ann|${payload}|{"a": 1}| audit|ann|${payload}|{"a": 1}|`);
    assert.equal(await page.locator('img').count(), 0);

    const { pushed } = await at.act({ kind: 'run-again', queue: 'mail', id: binary }, 1);
    assert.equal(await sql("SELECT payload_bytes FROM queue_peek_message('mail', $1::uuid)", pushed), '\\x00ff');
    assert.equal((await at.api('kept?queue=nowhere&text=1')).status, 404);
  },

  async 'a search says that it is not complete, and goes on without a gap or a repeat'(at) {
    for (const queue of ['a', 'B']) {
      await sql(`SELECT queue_create('${queue}', '${KEEP}')`);
      await fill(queue, 1, 600);
      await fill(queue, 601, 640, 'key');
      await sql("DELETE FROM qlog_messages WHERE payload::text LIKE '1_'");
      while (await finish(queue) !== '0');
    }
    const wanted = Array.from({ length: 640 }, (_, i) => String(i + 1)).filter((text) => text.includes('1') && !/^1.$/.test(text));
    const parts = await searchAll(at, { text: '1' });
    assert.deepEqual(parts.flatMap(({ hits }) => hits.map((hit) => hit.queue + hit.excerpt)).sort(),
      ['B', 'a'].flatMap((queue) => wanted.map((text) => queue + text)).sort());
    assert.equal(parts.reduce((sum, part) => sum + part.searched, 0), 1280);
    assert.deepEqual((await searchAll(at, { text: '63', queue: 'a', key: 'key' }))[0].hits.length, 10);

    const page = await open('finished', { queue: 'a', text: '55' });
    await shows(page.getByRole('status'), 'The search has read all that is kept: 640 messages in 1 queue.');
    await go(page, 'finished', { queue: 'a', text: '5' });
    await shows(page.getByRole('status'), /^The search has not covered everything. It has read 51 of 640 messages/);
    await button(page, 'Search on').click();
    await becomes(() => rows(page, 'Search by payload').count(), 100);

    // This request gets no answer.
    await page.route('**/api/kept?*', () => {});
    await button(page, 'Search on').click();
    await button(page, 'Stop').click();
    await shows(page.getByRole('status'), /^The search has not covered everything. It has read 101 of 640 messages/);
    await button(page, 'Search').click();
    await button(page, 'Stop').click();
    await shows(panel(page, 'Search by payload'), /The search was stopped.$/);
  },

  async "a part of a worker's queues is never shown as all"({ api }) {
    const names = Array.from({ length: 64 }, (_, i) => `app.jobs.type_${i}`);
    const short = names.map((_, i) => `q${i}`);
    await sql('SELECT count(queue_create(name)) FROM unnest($1::text[]) AS name', [...names, ...short, 'a, "b\'s"']);
    await fill(names[0], 1, 1);
    const wait = (queues) => `CALL queue_wait(${queues}::text[], '1 ms')`;
    const cases = {
      'qlog cut-list:1': [wait(`ARRAY['${names.join("', '")}']`), [], true],
      'qlog cut-constant:1': [wait(`E'{${names}}'`), [], true],
      'qlog constant:1': [wait(String.raw`E'{q1,"a, \\"b''s\\""}'`), ['a, "b\'s"', 'q1'], false],
      'qlog casts:1': [wait("ARRAY['q1'::text, 'q2'::text]"), ['q1', 'q2'], false],
      'qlog one-pop:1': ["SELECT FROM queue_pop(ARRAY['q1'])", ['q1'], true],
      'qlog busy:1': [`SELECT FROM queue_pop('${names[0]}', lease => '1 h')`, [names[0]], true],
      'celery': [wait(`'{${short}}'`), [...short].sort(), true],
    };
    for (const [application_name, [statement]] of Object.entries(cases)) await (await connect({ application_name })).query(statement);
    const { workers } = (await api('workers')).answer;
    for (const [name, [, ...wanted]] of Object.entries(cases)) {
      const worker = workers.find((each) => each.name === name);
      assert.deepEqual([worker.queues, worker.may_have_other_queues], wanted, name);
    }
    await shows(rows(await open('workers'), 'Workers').filter({ hasText: 'busy' }), /app.jobs.type_0 and perhaps others/);
  },

  async 'the pause of a group is shown apart from the longer waits of its keys'() {
    for (const key of 'abc') await fill('calls', 1, 1, key);
    await sql("SELECT queue_back_off(min(lease_id), retry_after => '20 min') FROM queue_pop('calls', 3, max_partitions => 3)");
    await shows(panel(await open('queue', { queue: 'calls' }), 'Back-off'), /Pops wait for another [1-5] min.* 3 messages in 3 partitions\..* the last partition goes on in (1\d|20) min/);
  },

  async 'an error that begins with a blank line is shown, found and retried by its text'({ api }) {
    await fill('mail', 1, 1);
    await kill('mail', 1, '\r\n  no such user\nat line 1');
    assert.deepEqual((await api('failures?text=such')).answer.groups.map(({ error }) => error), ['no such user']);
    assert.deepEqual((await api('failed-jobs?error=no+such+user')).answer.newest.map(({ error }) => error), ['no such user']);
    assert.equal((await api('preview', { kind: 'retry-failures', error: 'no such user' })).answer.count, 1);
  },

  async 'a back-off shows its end and its reason, and can be ended'({ api }) {
    await fill('calls', 1, 3);
    await sql("SELECT queue_back_off(lease_id, retry_after => '1 h', reason => $1) FROM queue_pop('calls')", `429 ${MARKUP}`);
    const page = await open();
    await link(panel(page, 'Findings'), 'calls').click();
    await shows(panel(page, 'Back-off'), /Pops wait for another \d.* The back-off holds back 3 messages\. Last errors.*429 <img src=x onerror=alert\(1\)> 1 in /);
    await shows(rows(page, 'Blocked partitions'), /its service unavailable/);
    assert.deepEqual((await api('health?queue=calls')).answer.kinds.map(({ first }) => first[0].finding), ['back_off']);
    await button(page, 'End the back-off').click();
    await confirm(page, 'End the back-off', /was ended, and 1 job made due/);
    await becomes(() => sql("SELECT count(*) FROM qlog_blocked_partitions"), '0');
    assert.equal(await finish('calls'), '3');
  },

  async 'the back-off of a key shows only its own error, and its end keeps a deliberate pause'({ api, act }) {
    await sql(`SELECT queue_create('calls', '{"partition_concurrency": 5}')`);
    for (const key of ['banned', 'other']) await fill('calls', 1, 2, key);
    await sql(`SELECT queue_back_off(lease_id, NULL, '1 h', '429', true) FROM queue_pop('calls', partition => 'banned');
      SELECT queue_nack(lease_id, NULL, '1 h', 'bug') FROM queue_pop('calls', partition => 'other')`);
    const { pauses, errors } = (await api('back-off?queue=calls')).answer;
    assert.deepEqual([pauses.map((row) => row.messages), errors.map((row) => row.error)], [[2], ['429']]);

    await sql("SELECT queue_pause('calls', 'pop')");
    assert.equal((await act({ kind: 'end-back-off', queue: 'calls' }, 0)).state, 'done');
    assert.equal(await sql('SELECT paused FROM qlog_queues'), 'pop');
  },

  async 'a paused key outlasts the end of a back-off, and goes on when its job is run'({ act }) {
    for (const key of ['banned', 'held']) await fill('calls', 1, 2, key);
    await sql(`SELECT queue_back_off(lease_id, NULL, '1 h', '429', true) FROM queue_pop('calls', partition => 'banned');
      SELECT queue_pause('calls', partition => 'held')`);
    const blocked = () => sql("SELECT coalesce(string_agg(partition || ' ' || reason, ', '), 'none') FROM qlog_blocked_partitions");
    assert.equal((await act({ kind: 'end-back-off', queue: 'calls' }, 0)).state, 'done');
    assert.equal(await blocked(), 'held pause');

    const page = await open('queue', { queue: 'calls' });
    await link(panel(page, 'Blocked partitions'), 'held').click();
    await shows(page.locator('main'), /holds the pause of its partition/);
    assert.equal((await act({ kind: 'run', target: { filter: { queue: 'calls', state: 'paused' } } }, 1)).state, 'done');
    assert.equal(await blocked(), 'none');
  },

  async 'the pages work on a standby'() {
    await sql(`SELECT queue_create('jobs', '${KEEP}')`);
    await fill('jobs', 17, 17);
    await finish('jobs');
    await die('jobs', 2, 'down');
    await fill('busy', 1, 1);
    await sql("SELECT FROM queue_pop('busy', lease => '1 h')");
    await please('wait for the standby');
    const standby = await startConsole([], { PGPORT: process.env.STANDBY_PORT });
    await becomes(async () => (await standby.api('failures')).answer.letters, 1);
    const page = await open('failures', { since: 'ever', error: 'down' }, { at: standby });
    await shows(panel(page, 'One error'), /1 dead letter in 1 queue.* cannot retry them, because this server is a standby/);
    await go(page, 'search', { text: '17' });
    await link(page, '17').click();
    await shows(panel(page, 'State'), /cannot run it again, because this server is a standby/);
    await go(page, 'handlers');
    await shows(panel(page, 'Schedules of runners'), /a standby cannot read qlog_ticks/);
    await go(page, 'workers');
    await shows(rows(page, 'Workers'), /^Unknown holders of 1 lease busy 1 /);
    await go(page, 'queue', { queue: 'busy' });
    await shows(panel(page, 'Depth'), /A standby records no history/);

    const primary = await startConsole();
    const action = { kind: 'retry-failures', error: 'down' };
    assert.equal((await carryOut(primary, action, (await primary.api('preview', action)).answer)).touched, 1);
    const [{ hits }] = await searchAll(primary, { text: '17' });
    assert.equal((await primary.act({ kind: 'run-again', queue: 'jobs', id: hits[0].message_id }, 1)).touched, 1);
    assert.equal(await sql("SELECT payload FROM queue_pop('jobs', 10)"), '2 17');
  },
});
