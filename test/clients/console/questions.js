// What an operator asks and does on a bad day.
'use strict';

const assert = require('node:assert/strict');
const { once } = require('node:events');
const { Runner } = require('../../../src/clients/node');
const { atEnd, becomes, button, comesToShow, confirm, connect, excerpts, fill, go, kill, link, open, panel, run, shows, sql, startConsole } = require('./support');

const queue = 'jobs';
const STATES = ['ready', 'leased', 'retrying', 'delayed', 'dead'];
const odd = (what) => `${what}<img src=x onerror=alert(1)>'`;
const containing = (...texts) => new RegExp(texts.map((text) => text.replace(/[()]/g, '\\$&')).join('.*'));
const states = () => sql('SELECT payload, state FROM qlog_messages ORDER BY payload::text');
const lease = (n, group = '') => sql("SELECT coalesce(min(lease_id), 0) FROM queue_pop('jobs', $1::int, $2::text, lease => '1 h')", n, group);
const nack = (id, after = '1 h') => sql('SELECT queue_nack($1::bigint, reason => $3, retry_after => $2::interval)', id, after, odd('e'));

async function withOutcomes() {
  await sql('CREATE SCHEMA "Odd jobs"; GRANT USAGE ON SCHEMA "Odd jobs" TO PUBLIC; CREATE EXTENSION qlog_jobs SCHEMA "Odd jobs"; SET search_path = public, "Odd jobs"');
  atEnd(() => sql('DROP SCHEMA "Odd jobs" CASCADE'));
}

run({
  async 'handlers and schedules are shown, and a schedule can be paused, resumed and run'({ api }) {
    await fill(queue, 1, 1);
    const page = await open('handlers', {}, { clock: true });
    await shows(page.locator('main'), /sees no handler or schedule/);
    assert.deepEqual((await api('tasks')).answer.schedules, []);

    const name = odd('s');
    await sql(`CREATE ROLE reader LOGIN; CREATE FUNCTION public.refuse(jsonb) RETURNS void LANGUAGE plpgsql AS 'BEGIN RAISE ''no <b>luck</b>''; END'`);
    atEnd(() => sql('DROP FUNCTION public.refuse; DROP OWNED BY reader; DROP ROLE reader'));
    await sql(`SELECT queue_set('jobs', 'retry_limit', '0'), queue_grant('jobs', 'reader', 'pop'), handler_set('jobs', 'public.refuse'), queue_create('ticks')`);
    await sql(`SELECT schedule_set('ticks', $1::text, '1000 days', payload => '7'), count(schedule_set('jobs', 'user ' || n, '2000 days'))
      FROM generate_series(1, 60) AS n`, name);
    await comesToShow(panel(page, 'Handlers'), containing('1 handler', 'jobs', 'refuse', 'no <b>luck</b>', ' 0 1$'));
    await comesToShow(panel(page, 'Schedules'), containing('50 of 61 schedules', `no consumer ticks ${name} 1000 days`));

    await page.getByLabel('Search handlers and schedules').fill('ONERROR');
    await comesToShow(panel(page, 'Schedules'), /^Schedules 1 schedule,/);
    const paused = () => sql("SELECT paused FROM qlog_schedules WHERE queue = 'ticks'");
    await button(page, 'Pause').click();
    await page.clock.resume();
    await confirm(page, 'Pause', /The schedule was paused/);
    assert.equal(await paused(), 't');
    await button(page, 'Run now').click();
    await confirm(page, 'Run now', /The message was pushed/);
    assert.equal(await sql("SELECT payload FROM qlog_messages WHERE queue = 'ticks'"), '7');
    await button(page, 'Resume').click();
    await confirm(page, 'Resume', /The schedule was resumed/);
    assert.equal(await paused(), 'f');

    const reader = await startConsole([], { PGUSER: 'reader' });
    const { schedules } = (await reader.api('tasks')).answer;
    assert.deepEqual([...new Set(schedules.map((row) => `${row.queue} ${row.may_change}`))], ['jobs false']);
    assert.equal((await reader.act({ kind: 'run-schedule', queue, name: 'user 1' }, 1)).problem.kind, 'privilege');
    const readOnly = await startConsole(['--read-only']);
    assert.equal((await readOnly.api('tasks')).answer.schedules[0].may_change, false);
    assert.equal((await readOnly.act({ kind: 'pause-schedule', queue, name: 'user 1' }, 0)).kind, 'refused');
  },

  async 'an older message that comes into the state after the count is not touched'({ api }) {
    await fill(queue, 1, 2);
    const slow = await lease(1);
    await nack(await lease(1));
    const page = await open('messages', { queue, state: 'retrying' });
    await button(page, 'Delete').click();
    await button(page, 'Delete 1 message').waitFor();

    // The number stays the same.
    await sql("DELETE FROM qlog_messages WHERE state = 'retrying'");
    await nack(slow);
    await confirm(page, 'Delete 1 message', /The messages have changed since they were counted/);

    // Another console, as after a restart, does not know what was counted.
    const action = { kind: 'delete', target: { filter: { queue, state: 'retrying' } } };
    const { id, count, counted_at } = (await (await startConsole()).api('preview', action)).answer;
    await becomes(async () => (await api('start', { id, action, count, counted_at, previewed: true })).answer.state, 'failed');
    assert.equal(await states(), '1|retrying');
  },

  async 'figures and summaries agree with SQL'({ api }) {
    await sql(`SELECT queue_create('jobs', '{"retry_limit": -1}'); SELECT queue_subscribe('jobs', 'audit'), setseed(0.5); COMMIT;
      SELECT count(queue_push('jobs', n::text, CASE WHEN random() < 0.3 THEN 'k' || n % 40 END, delay => (random() < 0.1)::int * interval '1 day')) FROM generate_series(1, 600) AS n`);
    for (const [i, n] of (await sql('SELECT 1 + floor(4 * random()) FROM generate_series(1, 48)')).split(' ').entries()) {
      const group = i % 3 === 0 ? 'audit' : '';
      await kill(queue, n, `reason ${i}`, group);
      const held = await lease(n, group);
      if (i % 4 === 0) await nack(held);
      if (i % 4 === 1) await sql("SELECT queue_release($1::bigint, delay => '1 h')", held);
    }
    await nack(await lease(5), '0');
    const rows = async (where) => Number(await sql(`SELECT count(DISTINCT (message_id, CASE WHEN state <> 'delayed' OR position IS NOT NULL THEN consumer_group END)) FROM qlog_messages WHERE ${where}`));

    const page = await open('queue', { queue });
    const depth = await sql("SELECT count(*) FROM qlog_messages WHERE state <> 'dead' AND position IS NOT NULL GROUP BY consumer_group ORDER BY 1 DESC LIMIT 1");
    const dead = await rows("state = 'dead'");
    await shows(page.locator('.figures'), new RegExp(`^Depth ${depth} .* Dead letters ${dead}$`));
    await shows(panel(page, 'Busiest partitions'), containing(`10 of ${await sql('SELECT count(*) FROM qlog_stat_partitions WHERE next_position > 0')} partitions`));
    await shows(panel(page, 'Blocked partitions'), containing(` ${await sql('SELECT count(*) FROM qlog_blocked_partitions')} partition`));
    const [summary] = (await api('queues')).answer;
    const leased = await rows("state = 'leased'");
    assert.deepEqual([summary.depth, summary.leased, summary.dead], [Number(depth), leased, dead]);
    assert.equal((await api('leases?queue=jobs')).answer.oldest.reduce((sum, row) => sum + row.messages, 0), leased);
    assert.equal((await api('workers')).answer.workers.reduce((sum, row) => sum + (row.jobs[0]?.count ?? 0), 0), leased);
    for (const group of (await api('queue?queue=jobs')).answer.groups) {
      const own = `consumer_group = '${group.consumer_group}'`;
      assert.deepEqual([group.lag, group.leased], [await rows(`${own} AND state <> 'dead' AND position IS NOT NULL`), await rows(`${own} AND state = 'leased'`)]);
    }

    for (const [params, where] of [[{ group: 'audit' }, "(consumer_group = 'audit' OR state = 'delayed' AND position IS NULL)"], [{}, 'true']]) {
      const wanted = [];
      for (const state of STATES) wanted.push(await rows(`state = '${state}' AND ${where}`));
      assert(!wanted.includes(0), `each state has messages: ${wanted}`);
      await go(page, 'messages', { queue, state: 'dead', ...params });
      await shows(page.locator('.states b'), wanted.join(' / '));
    }
    assert.equal((await api('reasons?queue=jobs')).answer.total, Number(await sql("SELECT count(DISTINCT last_error) FROM qlog_messages WHERE state = 'dead'")));
  },

  async 'a filter finds text in every escape of JSON'({ api }) {
    const forms = [String.raw`"Zoë a/b \"😀\" <x>"`, String.raw`"Zo\u00eb a\/b \"\ud83d\ude00\" <x> \u0000"`, String.raw`"ZO\u00CB a/b \u0022\uD83D\uDE00\u0022 \u003cx\u003e"`];
    await sql("SELECT queue_push_batch('jobs', $1::text[])", [...forms, String.raw`"Zo\u00e9 a\/b"`]);
    const found = async (text) => (await api(`messages?${new URLSearchParams({ queue, state: 'ready', text })}`)).answer.rows.map((row) => row.excerpt);
    assert.deepEqual(await found('zoë a/b "😀" <x>'), forms);
    assert.deepEqual(await found('z.*(['), []);
  },

  async 'a search ignores tabs, and case also in bytes and under the locale C'() {
    await sql("CREATE DATABASE plain TEMPLATE template0 ENCODING 'UTF8' LOCALE 'C'");
    await (await connect({ database: 'plain' })).query(String.raw`CREATE EXTENSION qlog; SELECT queue_push('jobs', E'{"order":\t4711,\r\n"by": "Özil"}'::json),
      queue_push('jobs', '\x00ff'::bytea || convert_to('Hello Wörld', 'UTF8')), queue_push('jobs', '\x068690'::bytea)`);
    const { api } = await startConsole(['plain']);
    const [json, bytes] = [['{"or'], ['\\x00']];
    for (const [text, wanted] of [['"order": 4711, "by"', json], ['özil', json], ['ozil', []], ['hello', bytes], ['helloWÖRLD', bytes], ['377', []], ['hi', []]]) {
      const query = new URLSearchParams({ queue, text });
      assert.deepEqual((await api(`kept?${query}`)).answer.hits.map((hit) => hit.excerpt.slice(0, 4)), wanted, text);
      assert.equal((await api(`messages?state=ready&${query}`)).answer.rows.length, wanted.length, text);
    }
  },

  async 'a worker whose sessions the role cannot see has no time of activity'({ api }) {
    await fill(queue, 1, 1);
    await sql("CREATE ROLE colleague LOGIN; SELECT queue_grant('jobs', 'colleague', 'pop')");
    atEnd(() => sql('DROP OWNED BY colleague; DROP ROLE colleague'));
    await (await connect({ application_name: 'qlog web-1:77' })).query("SELECT FROM queue_pop('jobs', lease => '1 h')");
    const timesOf = async (ask) => (await ask('workers')).answer.workers.map((worker) => [worker.name, worker.active_at !== null]);
    assert.deepEqual(await timesOf(api), [['qlog web-1:77', true]]);
    assert.deepEqual(await timesOf((await startConsole(['user=colleague'])).api), [['qlog web-1:77', false]]);
  },

  async 'a paused key is offered its resume, and a schedule its run only with the privilege push'({ api }) {
    for (const key of ['ann', 'bob']) await fill(queue, 1, 2, key);
    await sql("SELECT queue_pause('jobs', partition => 'ann'), schedule_set('jobs', 'rare', '1000 days')");
    assert.deepEqual((await api('keys?queue=jobs')).answer.busiest.map((row) => `${row.partition} ${row.is_paused}`).sort(), ['ann true', 'bob false']);
    await shows((await open('messages', { queue, key: 'ann' })).getByRole('button', { name: / partition$/ }), 'Resume partition');

    await sql("CREATE ROLE manager LOGIN; SELECT queue_grant('jobs', 'manager', 'manage')");
    atEnd(() => sql('DROP OWNED BY manager; DROP ROLE manager'));
    const rightsOf = async (ask) => (await ask('tasks')).answer.schedules.map((row) => [row.may_change, row.may_run]);
    assert.deepEqual([await rightsOf(api), await rightsOf((await startConsole(['user=manager'])).api)], [[[true, true]], [[true, false]]]);
  },

  async 'Cancel job stops the job of a live runner and of a handler, whose rows do not commit'({ act }) {
    await sql(`CREATE TABLE done (n int); SELECT queue_create('jobs', '{"lease": "3 s"}'), queue_create('handled');
      CREATE FUNCTION public.work(n jsonb) RETURNS void LANGUAGE sql AS $$INSERT INTO public.done VALUES (n::int); SELECT pg_sleep(3600) WHERE n::int = 3$$`);
    atEnd(() => sql('DROP FUNCTION public.work; DROP TABLE done'));
    await sql("SELECT handler_set('handled', 'public.work')");
    const started = Promise.withResolvers();
    const runner = new Runner({}, {
      async jobs({ db, payload, signal }) {
        await db.query('INSERT INTO done VALUES ($1)', [payload]);
        if (payload !== 1) return;
        started.resolve();
        await once(signal, 'abort');
      },
    });
    const running = runner.run();
    atEnd(() => Promise.all([runner.stop(), running]));
    await fill(queue, 1, 1);
    await fill('handled', 3, 3);
    await started.promise;
    await becomes(() => sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'"), '1');

    // Each has one slot, so the next job runs only once the cancelled one has stopped.
    for (const [name, next] of [[queue, 2], ['handled', 4]]) {
      assert.equal((await act({ kind: 'delete', target: { filter: { queue: name, state: 'leased' } } }, 1)).touched, 1);
      await fill(name, next, next);
    }
    await becomes(states, '');
    await becomes(() => sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep' OR state = 'idle in transaction'"), '0');
    assert.equal(await sql('SELECT n FROM done ORDER BY n'), '2 4');
  },

  async 'the worst finding comes first, and old figures are not called live'() {
    for (const name of 'abcdefghijkz') {
      await fill(name, 1, name === 'z' ? 500 : 1);
      await kill(name, 500, 'bad');
    }
    await fill(odd('q'), 1, 3);
    await fill('unserved', 1, 2);
    const page = await open('', {}, { clock: true });
    await shows(panel(page, 'Findings'), containing('z: 500 dead letters', '11 more like this', `${odd('q')}: No worker asks for its messages, of which 3 are ready`));
    assert.ok(await panel(page, 'Findings').getByText('of which 2 are ready').isVisible(), 'no such queue is folded');
    await comesToShow(page.locator('.refresh'), /Live|old/);
    await page.route('**/api/queues', () => {});
    await comesToShow(page.locator('.refresh'), /min old/);
  },

  async 'slow actions leave the reads alone, are logged with their user, and end with SIGTERM'() {
    await fill(queue, 1, 2);
    const at = await startConsole(['--user-header=X-User']);
    const action = { kind: 'delete', target: { filter: { queue, state: 'ready' } } };
    assert.equal((await at.act(action, 1)).title, 'The request names no user');
    const page = await open('messages', { queue, text: '1' }, { at, extraHTTPHeaders: { 'X-User': 'ann' } });
    await button(page, 'Delete').click();
    const shown = await confirm(page, 'Delete 1 message', /1 message was deleted/);
    await becomes(() => at.logged().map(({ time, ...line }) => [Date.parse(time) > 0, line]),
      [[true, { user: 'ann', action: 'delete', queue, sql: shown, counted: 1, count: 1, result: 'done' }]]);

    await (await connect()).query('BEGIN; SELECT FROM qlog_messages FOR UPDATE');
    const busy = await startConsole();
    for (let i = 0; i < 5; i++) busy.act(action, 1).catch(() => {});
    await becomes(() => sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock'"), '5');
    assert.equal((await busy.api('queues')).answer[0].depth, 1);
    assert.deepEqual(await busy.stop(), [0, null]);
    await becomes(() => busy.logged().map((line) => line.result), Array(5).fill('cancelled'));
    assert.equal(await states(), '2|ready');
  },

  async 'a job is found by its id, its msg_id and its dedup id'() {
    await sql("CREATE EXTENSION pgmq; SELECT pgmq.create('items'); SELECT pgmq.send('items', to_jsonb(-n)) FROM generate_series(1, 300) AS n");
    atEnd(() => sql("SELECT pgmq.drop_queue('items'); DROP EXTENSION pgmq"));
    const id = await sql('SELECT queue_push($1::text, to_json($2::text), dedup_id => $3)', odd('q'), odd('p'), odd('d'));
    const page = await open('find');
    for (const [text, wanted] of [[` ${id} `, `ready ${odd('q')} "${odd('p')}"`], ['271', 'ready items -271'], [odd('d'), `ready ${odd('q')} "${odd('p')}"`]]) {
      await page.getByLabel('Id, msg_id or dedup id').fill(text);
      await button(page, 'Find').click();
      await shows(page.locator('tbody tr'), wanted);
    }
    await go(page, 'find', { text: id, queue: 'items' });
    await shows(page.locator('main'), /No job was found/);
    for (const [view, title] of [['finished', 'Results'], ['flows', 'Flows']]) {
      await go(page, view, { queue: 'items' });
      await shows(panel(page, title), /CREATE EXTENSION qlog_jobs/);
    }
  },

  async 'a long job shows its steps and its wait, takes an event, and can start afresh'() {
    await withOutcomes();
    const id = await sql("SELECT queue_push('jobs', '1')");
    const leaseId = await sql("SELECT lease_id::text FROM queue_pop('jobs')");
    await sql('SELECT job_step($1, $2, $3, $4), job_wait_for($1, $2, $5, $6)', leaseId, id, odd('s'), '7', odd('w'), '3 days');
    await sql('SELECT job_suspend($1, $2, $3)', leaseId, id, odd('w'));

    const page = await open('message', { queue, id });
    await shows(panel(page, 'Steps'), containing(`It waits for the event ${odd('w')} until`, `step ${odd('s')} 7`, `event ${odd('w')} waiting`));
    await button(page, 'Send an event').click();
    await confirm(page, 'Send', /The event was sent/);
    assert.equal(await sql("SELECT result::text FROM job_steps('jobs', $1) WHERE kind = 'event'", id), 'true');
    assert.equal(await sql("SELECT queue_reject(lease_id)::int FROM queue_pop('jobs', wait => '5 s')"), '1');

    await button(page, 'Refresh now').click();
    await button(page, 'Start afresh').click();
    await confirm(page, 'Repeat all steps', /The job starts afresh/);
    assert.equal(await sql("SELECT state || steps FROM job_status('jobs', $1)", id), 'ready0');
  },

  async 'results, progress and flows are shown to those who may see them'() {
    await withOutcomes();
    await fill(queue, 1, 52);
    await sql("SELECT job_ack(lease_id, message_id, json_build_array(payload, $1::text)::text) FROM queue_pop('jobs', 52)", odd('r'));
    await sql('SELECT queue_create($1::text)', odd('q'));
    await sql("SELECT flow_push_batch(flow_open($1), 'jobs', ARRAY['61', '62'])", odd('q'));
    await kill(queue, 1, odd('e'));
    await lease(1);
    await sql("SELECT job_report('jobs', message_id, $1) FROM qlog_messages WHERE state = 'leased'", JSON.stringify(odd('p')));
    const id = await sql("SELECT message_id FROM job_outcomes WHERE result->>0 = '1'");

    const page = await open('finished', { queue }, { at: await startConsole(['--read-only']), viewport: { width: 360, height: 700 } });
    await shows(panel(page, 'In progress'), containing('1 running job', odd('p')));
    await shows(excerpts(panel(page, 'Results')), /^\[52, .* \[3, [^/]*$/);
    await button(panel(page, 'Results'), 'Older').click();
    await shows(excerpts(panel(page, 'Results')), `[2, "${odd('r')}"] / [1, "${odd('r')}"]`);
    await go(page, 'find', { text: id });
    await shows(page.locator('tbody tr'), /^done jobs/);
    await excerpts(page).click();
    await shows(panel(page, 'Result'), containing('attempt 1', odd('r')));
    await link(page, 'Flows').click();
    await shows(page.locator('tbody tr'), containing(`held ${odd('q')}`, odd('e'), '0 of 2 1'));
    assert.equal(await page.locator('html').evaluate((html) => html.scrollWidth), 360);
    await link(page, /^[0-9a-f-]{36}$/).click();
    await shows(page.locator('tbody tr'), 'dead jobs 61');

    await go(page, 'find', { text: await sql('SELECT flow_id FROM job_flows') });
    await panel(page, 'Flow').waitFor();
    await becomes(() => page.locator('[aria-busy]').count(), 0);
    assert.doesNotMatch(await page.locator('main').innerText(), /No job was found/);

    await sql('CALL job_upkeep()');
    await go(page, 'queue', { queue: odd('q') });
    await shows(page.locator('.findings'), /1 flow is held, because a member has failed/);
    await sql("SELECT flow_push(flow_set(flow_open('late'), now()), 'jobs', '63')");
    await sql('CALL job_upkeep()');
    await link(page, 'See the flows').click();
    await comesToShow(page.locator('tbody tr'), /stopped by deadline late/);

    await sql('CREATE ROLE nobody LOGIN');
    const stranger = await open('flows', {}, { at: await startConsole(['user=nobody']) });
    for (const [view, params, wanted] of [['flows', {}, /sees no flow/], ['find', { text: id }, /No job was found/], ['finished', { queue }, /no such queue/],
      ['long-jobs', { queue: 'job' }, /no such queue.*takes a whole name/],
      ['workers', {}, /Without pg_monitor.*No worker is connected/]]) {
      await go(stranger, view, params);
      await shows(stranger.locator('main'), wanted);
    }
  },

  async 'workers are listed with their queues and jobs, and a lock with its holder'() {
    await fill(queue, 1, 4);
    await sql("SELECT queue_create($1::text), queue_create('empty')", odd('q'));
    const [idle, busy, gone, locker] = await Promise.all(['qlog web-1:77', 'qlog web-1:77', odd('a'), odd('l')].map((application_name) => connect({ application_name })));
    await idle.query(`CALL queue_wait(queues => ARRAY[E'${odd('q')}'']::text[], wait => '1 ms')`);
    const prepared = await connect({ application_name: 'qlog web-1:77' });
    await prepared.query("CALL queue_next(coalesce($1, ARRAY[E'empty']::text[]), NULL, wait => '1 ms')", [['empty']]);
    await busy.query("SELECT FROM queue_pop($1::text, 2, lease => '1 h')", [queue]);
    await gone.query("SELECT FROM queue_pop('jobs', lease => '1 h')");
    await sql('SELECT pg_terminate_backend($1, 100000)', gone.processID);
    await locker.query("BEGIN; SELECT FROM qlog_messages WHERE state = 'ready' FOR UPDATE");
    const page = await open('workers', {}, { clock: true, at: await startConsole(['--read-only']) });
    await shows(panel(page, 'Workers').locator('tbody tr'), containing(odd('a'), 'gone jobs 1 0', '/ qlog web-1:77', `on web-1 empty jobs ${odd('q')} 2 3 `));
    await comesToShow(panel(page, 'Locks').locator('tbody tr'), containing(odd('l'), `jobs The transaction of pid ${locker.processID}`, 'idle in transaction'));
  },

  async 'a running job is cancelled, a retry is corrected or made a dead letter, and a queue is purged'() {
    await fill(queue, 1, 5);
    const ids = (await sql('SELECT message_id FROM qlog_messages ORDER BY position')).split(' ');
    const [running, due] = [await lease(1), await lease(1)];
    await nack(await lease(2));
    await nack(due, '0');
    const rejection = { kind: 'reject', target: { filter: { queue, state: 'retrying' }, picked: [{ id: ids[2], group: '' }] } };
    const correction = { kind: 'correct', queue, id: ids[2], payload: { format: 'json', text: '0' }, also: [] };

    await sql('CREATE ROLE watcher LOGIN IN ROLE pg_monitor');
    for (const option of ['user=watcher', '--read-only']) {
      const at = await startConsole([option]);
      const looking = await open('message', { queue, id: ids[2] }, { at });
      await shows(panel(looking, 'State'), /retrying/);
      assert.equal(await looking.getByRole('button', { name: /Purge|Correct|dead letter/ }).count(), 0);
      for (const action of [rejection, correction, { kind: 'purge', queue }]) assert.match(JSON.stringify(await at.act(action, 9)), /lacks a privilege|is read-only/);
      await looking.close();
    }

    const page = await open('message', { queue, id: ids[0] });
    await button(page, 'Cancel job').click();
    await confirm(page, 'Cancel 1 message', /1 message was cancelled/);
    assert.equal(await sql('SELECT queue_ack($1::bigint)', running), '0');
    await go(page, 'message', { queue, id: ids[2] });
    await button(page, 'Make a dead letter').click();
    await confirm(page, 'Give up 1 message', /1 message was moved to the dead letters/);
    await go(page, 'message', { queue, id: ids[3] });
    await shows(page.getByLabel('Payload as text'), '4');
    await button(page, 'Correct and run').click();
    await page.getByRole('textbox', { name: 'Payload' }).fill('44');
    await confirm(page, 'Run the corrected message', /The corrected message was pushed/);
    assert.equal(await states(), '2|retrying 3|dead 44|ready 5|ready');
    assert.equal(await sql('SELECT attempt, last_error FROM qlog_messages WHERE last_error IS NOT NULL ORDER BY payload::text'), `1|${odd('e')} 1|${odd('e')}`);

    await button(page, 'Purge').click();
    await button(page, 'Delete 4 messages').waitFor();
    await fill(queue, 6, 6);
    await confirm(page, 'Delete 4 messages', /4 messages were deleted/);
    assert.equal(await states(), '6|ready');
  },

  async 'a router names its nodes, and no password'() {
    await sql('CREATE DATABASE router');
    await (await connect({ database: 'router' })).query(`CREATE EXTENSION qlog_router CASCADE;
      CREATE SERVER qlog FOREIGN DATA WRAPPER plproxy OPTIONS (p0 'host=a dbname=<b>shop</b> password=''x host=secret''', p1 'host=b port=5433')`);
    const page = await open('', {}, { at: await startConsole(['router']) });
    await shows(page.getByRole('alert'), /^This database is a router .* Node 0: host=a dbname=<b>shop<\/b> Node 1: host=b port=5433 Start a console/);
  },
});
