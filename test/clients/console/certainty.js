// Green means that work is known to be done, a search says what it has not read, and each long list can be paged.
'use strict';

const assert = require('node:assert/strict');
const { atEnd, becomes, button, comesToShow, confirm, connect, excerpts, fill, go, kill, link, open, panel, please, run, shows, sql, startConsole } = require('./support');

const KEEP = '{"consumed_retention": "1 day"}';
const rows = (page, name) => panel(page, name).locator('tbody tr');
const green = (within) => within.locator('.mantine-Badge-root[style*=teal]');
const query = (params) => new URLSearchParams(params).toString();
const ack = (queue, group = '') => sql('SELECT job_ack(lease_id, message_id) FROM queue_pop($1::text, 1, $2)', queue, group);
const findings = async ({ api }, queue) => (await api(`health?queue=${queue}`)).answer.kinds.map(({ first }) => first[0].finding).sort();

async function asRole(role, setup) {
  await sql(`CREATE ROLE ${role} LOGIN; ${setup}`);
  return startConsole([], { PGUSER: role });
}

run({
  async 'a job is green only if every group has done it'() {
    await sql(`SELECT queue_create('jobs', '${KEEP}'), queue_subscribe('jobs', 'audit'), queue_create('recorded'), queue_subscribe('recorded', 'audit')`);
    await sql("SELECT queue_set('jobs', 'history', false)");
    const ids = [];
    for (const [queue, payload] of [['jobs', '"job half"'], ['jobs', '"job whole"'], ['recorded', '1']]) ids.push(await sql('SELECT queue_push($1::text, $2::text)', queue, payload));
    const [half, whole, recorded] = ids;
    for (const queue of ['jobs', 'recorded']) await kill(queue, 1, 'bad', 'audit');
    for (const group of ['', '', 'audit']) await ack('jobs', group);
    await sql("SELECT queue_ack(lease_id) FROM queue_pop('recorded')");
    await sql("SELECT queue_purge_dead('jobs', 'audit'), queue_purge_dead('recorded', 'audit')");

    const page = await open('search', { text: 'job' });
    await shows(rows(page, 'Search by payload'), /^done "job whole" [^/]*\/ finished "job half" [^/]*$/);
    await go(page, 'find', { text: half });
    await shows(rows(page, 'Find a job'), /^done jobs default [^/]*\/ finished jobs audit [^/]*$/);
    for (const [queue, id, badge] of [['jobs', half, 'finished'], ['recorded', recorded, '(failed|deleted)']]) {
      await go(page, 'message', { queue, id });
      await shows(panel(page, 'State'), new RegExp(`${id} ${badge} .* known to be done only in the group default`));
      assert.equal(await green(panel(page, 'State')).count(), 0);
    }
    await go(page, 'message', { queue: 'jobs', id: whole });
    await shows(green(panel(page, 'State')), 'done');
    await go(page, '');
    await shows(panel(page, '2 queues'), /Run times count only the jobs that have succeeded/);
  },

  async 'a search finds delayed jobs, dead letters and the waiting jobs of every queue'({ api }) {
    await sql(`SELECT queue_create('kept', '${KEEP}'), queue_create('plain'), queue_subscribe('plain', 'audit')`);
    await sql(`SELECT queue_push('kept', '"x later"', delay => '1 day'), queue_push('plain', '"x dead"')`);
    for (const group of ['', 'audit']) await kill('plain', 1, 'bad', group);
    await sql(`SELECT queue_push('plain', '"x ready"')`);
    const page = await open('search', { text: 'x' });
    await shows(rows(page, 'Search by payload').locator('.mantine-Badge-root'), /^ready \/ (dead \/ delayed|delayed \/ dead)$/);
    await shows(panel(page, 'Search by payload'), /leaves out the finished jobs of 1 queue without consumed_retention/);

    await sql("SELECT count(queue_push(queue, (-n)::text, delay => '1 day')) FROM generate_series(1, 70) AS n, unnest('{kept, Z}'::text[]) AS queue");
    const parts = [];
    do parts.push((await api(`kept?${query({ text: '-', ...parts.at(-1)?.resume })}`)).answer);
    while (parts.at(-1).resume);
    const hits = parts.flatMap((part) => part.hits.map((hit) => hit.queue + hit.excerpt));
    assert.deepEqual([hits.length, new Set(hits).size, parts.reduce((sum, part) => sum + part.unfinished, 0)], [140, 140, 145]);
    await go(page, 'search', { text: '-' });
    await shows(page.getByRole('status'), /not covered everything. It has read 50 messages, but not all unfinished jobs/);
  },

  async 'the search finds each kept job once, although priorities repeat the positions'({ api }) {
    await sql(`SELECT queue_create('mixed', '${KEEP}'), queue_create('kept', '${KEEP}'), queue_push('kept', '"x0"')`);
    await sql(`SELECT count(queue_push('mixed', to_json(CASE WHEN n % 2 = 0 THEN 'x' ELSE 'y' END || n), priority => n % 3)) FROM generate_series(1, 240) AS n`);
    await sql("SELECT count(*) FROM queue_pop('mixed', 100, auto_ack => true)");
    const parts = [];
    do parts.push((await api(`kept?${query({ text: 'x', ...parts.at(-1)?.resume })}`)).answer);
    while (parts.at(-1).resume);
    const found = parts.flatMap((part) => part.hits.map((hit) => Number(hit.excerpt.slice(2, -1))));
    assert.deepEqual(found.sort((a, b) => a - b), Array.from({ length: 121 }, (_, i) => 2 * i));
  },

  async 'the search and the filter match alike, whatever the spaces and escapes'({ api }) {
    await sql(`SELECT queue_create('jobs', '${KEEP}')`);
    const forms = [String.raw`{"name": "Zo\u00eb B"}`, '{"name":"Zoë B"}', String.raw`{"name" : "Zo\u00EB\u0020B"}`];
    await sql("SELECT queue_push_batch('jobs', $1::text[])", [...forms, '{"name": "Zoe B"}']);
    for (const text of ['Zoë', '"name":"Zoë B"', '"name": "zoë b" ']) {
      assert.deepEqual((await api(`kept?${query({ text })}`)).answer.hits.map((hit) => hit.excerpt).reverse(), forms, text);
      assert.deepEqual((await api(`messages?${query({ queue: 'jobs', state: 'ready', text })}`)).answer.rows.map((row) => row.excerpt), forms, text);
    }
  },

  async 'a kept job is found by its id, a pasted dedup id too, and a role that may only push is told nothing false'() {
    await sql(`SELECT queue_create('jobs', '${KEEP}')`);
    const finished = await sql(`SELECT queue_push('jobs', '"old"')`);
    await sql("SELECT FROM queue_pop('jobs', auto_ack => true)");
    const dead = await sql(`SELECT queue_push('jobs', '"bad"', dedup_id => 'order 7')`);
    await kill('jobs', 1, 'bad');
    await sql(`SELECT queue_push('jobs', '"spaced"', dedup_id => 'order 8 ')`);
    const page = await open('find');
    for (const [text, wanted] of [[finished, /^done jobs "old" [^/]*$/], ['order 7 ', 'dead jobs "bad"'], ['order 8 ', 'ready jobs "spaced"']]) {
      await go(page, 'find', { text });
      await shows(rows(page, 'Find a job'), wanted);
    }
    const pushing = await open('message', { queue: 'jobs', id: dead }, { at: await asRole('pusher', "SELECT queue_grant('jobs', 'pusher', 'push')") });
    await shows(panel(pushing, 'State'), /not known This role may only push/);
    await go(pushing, 'find', { text: dead });
    await shows(panel(pushing, 'Find a job'), /No job was found.* leaves out 1 queue that this role may not read/);
  },

  async 'a schedule that has missed its latest tick is not healthy'(at) {
    await sql("CREATE FUNCTION public.nothing(p jsonb) RETURNS int RETURN 1; SELECT handler_set('jobs', 'nothing')");
    atEnd(() => sql('DROP FUNCTION public.nothing'));
    await sql(`SELECT schedule_set('jobs', name, '10 days', catch_up => catch_up::interval), schedule_run('jobs', name)
      FROM (VALUES ('strict', '1 min'), ('lenient', '2 days')) AS s (name, catch_up)`);
    await sql(`UPDATE qlog_stored_schedules SET last_at = next_at - interval '31 days', next_at = next_at - interval '21 days', due_at = now();
      SELECT schedule_set('waker', 'waker', '1 second')`);
    await becomes(() => sql("SELECT missed FROM qlog_schedules WHERE queue = 'jobs' ORDER BY name"), '1 2');
    await sql("SELECT schedule_drop('waker', 'waker')");
    await becomes(() => sql("SELECT count(*) FROM qlog_messages WHERE queue = 'jobs'"), '0');
    const page = await open('queue', { queue: 'jobs' }, { clock: true });
    await comesToShow(rows(page, 'Schedules'), /^missed strict .* has not pushed its latest tick.* \/ healthy lenient /);
    await shows(panel(page, 'Findings'), /warning Schedule "strict" has not pushed its latest tick/);
    await sql("SELECT schedule_run('jobs', 'strict')");
    await comesToShow(green(page), 'healthy / healthy');
    assert.deepEqual(await findings(at, 'jobs'), []);
  },

  async "an operator sees what has become of each runner's last tick, and is told that a crash loses the list"() {
    await sql('CREATE ROLE app');
    for (const name of ['succeeds', 'dies', 'waits', 'cancelled']) {
      await sql(`SELECT queue_create('${name}'), queue_grant('${name}', 'app', 'push'); COMMIT; SET ROLE app;
        WITH due AS (INSERT INTO qlog_ticks (queue, schedule, tick) VALUES ('${name}', 'daily', date_trunc('second', now() + '1 s')) RETURNING tick)
        SELECT queue_push('${name}', '1', dedup_id => 'schedule:daily:' || extract(epoch FROM tick)::bigint) FROM due; RESET ROLE`);
    }
    await sql("SELECT queue_ack(lease_id) FROM queue_pop('succeeds'); DELETE FROM qlog_messages WHERE queue = 'cancelled'");
    await kill('dies', 1, 'no route');
    const at = await asRole('operator', "SELECT queue_grant(queue, 'operator', 'pop') FROM qlog_queues");
    const page = await open('handlers', {}, { at, clock: true });
    await comesToShow(rows(page, 'Schedules of runners'), /^dead dies daily pushed as app .* no route .* \/ no consumer waits .* \/ ended cancelled .* \/ done succeeds /);
    await shows(green(page), 'done');
    await go(page, 'handlers', { search: 'weekly' });
    await comesToShow(panel(page, 'Schedules of runners'), /until its next tick. No schedule of a runner matches.$/);
    await go(page, 'handlers');
    await please('crash');
    await comesToShow(panel(page, 'Schedules of runners'), /After a crash or a failover, it is missing until its next tick. This role sees no tick/);
  },

  async 'each refused or paused key is listed with its reason and its end, and can go on'() {
    for (const key of ['banned', 'held', 'well']) await fill('calls', 1, 3, key);
    await sql(`SELECT queue_back_off(lease_id, NULL, '1 h', '429 from Ann', true) FROM queue_pop('calls', partition => 'banned');
      SELECT queue_ack(lease_id) FROM queue_pop('calls', partition => 'well')`);
    await sql("SELECT queue_pause('calls', partition => 'held')");
    const page = await open('queue', { queue: 'calls' });
    const keys = rows(page, 'Refused and paused partitions');
    await shows(keys, /^refused banned 429 from Ann 3 in (60 min|1 h) [^/]*\/ paused held An operator or a job has paused it. 3 when resumed[^/]*$/);

    // A pause of the whole queue blocks every key, and holds none.
    await sql("SELECT queue_pause('calls', 'pop')");
    await button(page, 'Refresh now').click();
    await shows(keys, /^paused held [^/]*$/);
    await sql("SELECT queue_resume('calls', 'pop')");
    await button(page, 'Refresh now').click();

    await button(keys.filter({ hasText: 'banned' }), 'Resume partition').click();
    await confirm(page, 'Resume the partition', /The partition was resumed/);
    assert.equal(await sql("SELECT payload FROM queue_pop('calls', partition => 'banned', auto_ack => true)"), '1');
    await shows(keys, /^paused held [^/]*$/);
    await button(rows(page, 'Busiest partitions').filter({ hasText: 'well' }), 'Pause partition').click();
    await confirm(page, 'Pause the partition', /The partition was paused/);
    await button(keys.filter({ hasText: 'held' }), 'Resume partition').click();
    await confirm(page, 'Resume the partition', /The partition was resumed/);
    await go(page, 'messages', { queue: 'calls', key: 'banned' });
    await button(page, 'Pause partition').click();
    await confirm(page, 'Pause the partition', /The partition was paused/);
    assert.equal(await sql('SELECT partition, reason FROM qlog_blocked_partitions ORDER BY 1'), 'banned|pause well|pause');
  },

  async 'a key whose retry waits only for the back-off of its group is not listed as refused'({ api }) {
    for (const key of ['banned', 'flaky', null]) await fill('calls', 1, 2, key);
    await sql("SELECT queue_nack(lease_id, NULL, '1 h', 'bug') FROM queue_pop('calls', partition => 'flaky')");
    await sql("SELECT queue_back_off(lease_id, NULL, '1 h', '429', true) FROM queue_pop('calls', partition => 'banned')");
    await sql("SELECT queue_back_off(lease_id, retry_after => '1 h', reason => '503') FROM queue_pop('calls')");
    await sql("UPDATE qlog_messages SET visible_at = now() WHERE partition = 'flaky' AND state = 'retrying'");
    await becomes(() => sql("SELECT reason FROM qlog_blocked_partitions WHERE partition = 'flaky'"), 'back_off');
    assert.deepEqual((await api('held-keys?queue=calls')).answer.map((row) => [row.partition, row.cause, row.error]), [['banned', 'refused', '429']]);
  },

  async 'the end of a back-off takes its panel away, and tells of a missing worker'(at) {
    await fill('calls', 1, 3);
    await sql("SELECT queue_back_off(lease_id, retry_after => '1 h', reason => '503') FROM queue_pop('calls')");
    const page = await open('queue', { queue: 'calls' }, { clock: true });
    await comesToShow(panel(page, 'Back-off'), /More workers would not help/);
    assert.equal(await panel(page, 'Refused and paused partitions').count(), 0);
    await sql("SELECT queue_resume('calls', 'pop')");
    await comesToShow(panel(page, 'Back-off'), /The pause is over, but these jobs keep their own waits/);
    await sql("UPDATE qlog_messages SET visible_at = now() WHERE state = 'retrying'");
    await comesToShow(panel(page, 'Back-off'), '');
    await page.close();
    await becomes(() => findings(at, 'calls'), ['back_off', 'no_worker']);
  },

  async 'a plot has a gap where nothing is known, and a zero only where the queue was idle'(at) {
    await sql("SELECT queue_create('idle')");
    await fill('small', 1, 1);
    const watcher = await asRole('owner', "SELECT queue_grant(queue, 'owner', 'pop') FROM qlog_queues");

    // Each run of equal depths counts once.
    const depths = async ({ api }, queue) => (await api(`history?queue=${queue}&seconds=900`)).answer.map((sample) => String(sample.depth))
      .filter((depth, i, all) => depth !== all[i - 1]).join(' ');
    await becomes(() => depths(at, 'small'), /1$/);
    await please('stay down for a second');
    await becomes(() => depths(at, 'small'), /1 null 1$/);
    await sql("SELECT count(queue_push('busy ' || n / 2, '1')) FROM generate_series(0, 259) AS n");
    await becomes(() => depths(at, 'small'), /1 null$/);
    await sql("SELECT count(queue_drop(queue)) FROM qlog_queues WHERE queue LIKE 'busy%'");
    await becomes(() => depths(at, 'small'), /1 null 1$/);
    await becomes(() => depths(at, 'idle'), /0 null 0$/);
    for (const each of [at, watcher]) assert.doesNotMatch(await depths(each, 'small'), /1.* 0/);
    assert.equal(await depths(watcher, 'idle'), '');
    const { depths: trend } = (await at.api('trends')).answer.find((row) => row.queue === 'small');
    assert.doesNotMatch(trend.join(' '), /1.* 0/);
    assert((await at.api('server-history')).answer.some((sample) => sample.bytes === null));
    await comesToShow(panel(await open('queue', { queue: 'small' }, { clock: true }), 'Depth'), /depth ?1 ?dead ?0$/);
  },

  async 'a handler that has never succeeded is failing after a restart too'() {
    await sql('CREATE FUNCTION public.divide(p jsonb) RETURNS int RETURN 1 / p::int');
    atEnd(() => sql('DROP FUNCTION public.divide'));
    for (const [queue, last] of [['never', 0], ['healed', 1]]) {
      await sql(`SELECT queue_create($1::text, '{"retry_limit": 0}'), handler_set($1::text, 'divide')`, queue);
      await fill(queue, 0, last, 'key');
    }
    await becomes(() => sql('SELECT done, failed FROM qlog_handlers ORDER BY queue'), '1|1 0|1');
    await becomes(() => sql('SELECT state FROM qlog_messages'), 'dead dead');
    await please('restart');
    await comesToShow(rows(await open('handlers', {}, { clock: true }), 'Handlers'), /^failing never .* Last error: division by zero.* \/ idle healed /);
  },

  async 'every error and every flow can be reached'() {
    await fill('jobs', 1, 201);
    await sql(`SELECT count(queue_reject(lease_id, ARRAY[message_id], CASE payload::text WHEN '201' THEN 'out of paper' ELSE 'no order ' || payload END))
      FROM queue_pop('jobs', 201)`);
    const page = await open('failures', { since: 'ever' });
    await button(page, '5').click();
    await shows(rows(page, 'Errors'), /^1 out of paper [^/]*$/);
    await page.getByLabel('Error contains').fill('ORDER 20');
    await button(page, 'Filter').click();
    await shows(rows(page, 'Errors').getByRole('link'), 'no order 20 / no order 200');
    await go(page, 'messages', { queue: 'jobs', state: 'dead' });
    await button(panel(page, 'Reasons'), '11').click();
    await shows(page.locator('.reasons button'), '1 out of paper');

    const flows = (await sql("SELECT flow_id FROM (SELECT flow_open('after') AS flow_id FROM generate_series(1, 66) OFFSET 0) AS f, flow_push(flow_id, 'members', '1')")).split(' ');
    const ids = rows(page, 'Flows').locator('.mono');
    await go(page, 'flows');
    await becomes(() => ids.count(), 50);
    const first = await ids.allInnerTexts();
    await button(page, '2').click();
    await becomes(() => ids.count(), 16);
    assert.deepEqual([...first, ...await ids.allInnerTexts()].sort(), [...flows].sort());
    await go(page, 'flows', { page: 9 });
    await becomes(() => ids.count(), 50);
    await go(page, 'find', { text: flows[65] });
    await shows(rows(page, 'Flow'), new RegExp(`^open after ${flows[65]}`));
  },

  async 'the filter finds an error as it is shown, and says which errors it has not searched'() {
    for (const [queue, reason] of [['open', 'no order 1017'], ['open', 'out of paper'], ['closed', 'no order 2040']]) {
      await fill(queue, 1, 1);
      await kill(queue, 1, reason);
    }
    const at = await asRole('reader', "SELECT queue_grant('open', 'reader', 'pop'), queue_grant('closed', 'reader', 'push')");
    const unread = '^1 This role may not read these errors, so the filter has not searched them. in closed [^/]*';
    const page = await open('failures', { since: 'ever', text: 'No order #' }, { at });
    await shows(rows(page, 'Errors'), new RegExp(`${unread}/ 1 no order # in open [^/]*$`));
    await go(page, 'failures', { since: 'ever', text: '2040' });
    await shows(rows(page, 'Errors'), new RegExp(`${unread}$`));
  },

  async 'the dead letters of several groups come in the order of their deaths'() {
    await sql("SELECT queue_create('jobs'), queue_subscribe('jobs', 'audit')");
    await fill('jobs', 1, 121);
    await kill('jobs', 120, 'first');
    await kill('jobs', 120, 'second', 'audit');
    await kill('jobs', 1, 'third');
    const page = await open('messages', { queue: 'jobs', state: 'dead' });
    await shows(page.locator('.excerpt'), /^121 third \/ 120 second \/ .* 72 second$/);
    await shows(panel(page, 'Messages'), /The newest come first/);
    const second = /^71 second .* 22 second$/;
    for (const [to, wanted] of [
      ['Next', second], ['Next', /^21 second .* 1 second \/ 120 first .* 92 first$/], ['Previous', /^71 second /], ['Last', / 1 first$/],
      ['First', /^121 third /], ['Next', second],
    ]) {
      await button(page, to).click();
      await shows(page.locator('.excerpt'), wanted);
    }

    await sql("SELECT count(*) FROM queue_push_batch('jobs', array_fill('0'::text, '{50000}'))");
    for (let i = 0; i < 5; i++) await kill('jobs', 10000, 'many');
    await button(page, 'Refresh now').click();
    await becomes(() => button(page, 'Show when').count(), 50);
    await shows(page.locator('.excerpt'), second);

    await go(page, 'messages', { queue: 'jobs', state: 'dead' });
    await button(page, 'Refresh now').click();
    await shows(panel(page, 'Messages'), /They come group by group/);
    await button(page, 'Next').click();
    await becomes(() => button(page, 'Previous').isEnabled(), true);
    const letters = () => excerpts(page).evaluateAll((links) => links.map((each) => each.href));
    const withoutTimes = await letters();
    await button(page, 'Show when').first().click();
    await becomes(() => panel(page, 'Messages').locator('td:last-child time').count(), 50);
    assert.deepEqual(await letters(), withoutTimes);
    await button(page, 'Sort all by time').click();
    await shows(panel(page, 'Messages'), /The newest come first.* Died 0 many/);
  },

  async 'keys and leases are paged, and the numbers of jobs lead to them'() {
    await sql("SELECT count(queue_push('jobs', n::text, 'key ' || 10 + n)) FROM generate_series(1, 12) AS n");
    await sql("SELECT queue_pause('jobs', partition => 'key ' || n) FROM generate_series(11, 21) AS n");
    await (await connect({ application_name: 'packer' })).query("SELECT FROM queue_pop('jobs', lease => '1 h')");
    const page = await open('queue', { queue: 'jobs' });
    for (const name of ['Refused and paused partitions', 'Blocked partitions']) {
      await button(panel(page, name), '2').click();
      await shows(rows(page, name), /^(paused )?key 21 [^/]*$/);
    }
    await link(rows(page, 'Leases'), '1').click();
    await shows(excerpts(page), '12');
    await go(page, 'workers');
    await link(rows(page, 'Workers').filter({ hasText: 'packer' }), '1').click();
    await shows(excerpts(page), '12');
  },
});
