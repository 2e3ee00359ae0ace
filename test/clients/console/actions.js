// What each action does, and what it leaves alone.
'use strict';

const assert = require('node:assert/strict');
const { randomUUID } = require('node:crypto');
const { becomes, button, confirm, connect, excerpts, fill, go, kill, link, open, panel, run, shows, sql } = require('./support');

const queue = 'jobs';
const states = (where = 'true') => sql(`
  SELECT string_agg(concat_ws(':', nullif(consumer_group, ''), payload, state), ' ' ORDER BY consumer_group, payload::text) FROM qlog_messages WHERE ${where}`);
const select = (page, n) => page.locator('tbody').getByRole('checkbox').nth(n).check();
const twoGroups = () => sql(`SELECT queue_create('jobs', '{"retry_delay": "1 h", "lease": "1 h"}'); SELECT queue_subscribe('jobs', 'audit')`);
const BLOCKED = "FROM pg_stat_activity WHERE application_name = 'qlog-console at row 1000' AND wait_event_type IN ('Lock', 'Extension')";

run({
  async 'delete takes one message, a selection, or all that match'() {
    await fill(queue, 1, 6);
    await fill(queue, 7, 9, 'ann');
    await fill('other', 7, 7, 'ann');
    const page = await open('messages', { queue });
    await excerpts(page).first().click();
    await button(panel(page, 'State'), 'Delete').click();
    await shows(page.getByRole('dialog'), /1 ready message of jobs will be deleted for good/);
    assert.match(await confirm(page, 'Delete 1 message', /1 message was deleted/), /^BEGIN;\nDELETE FROM "Odd \$1 schema".qlog_messages\nWHERE queue = 'jobs' .*COMMIT;$/s);

    await link(page, 'Messages').click();
    await shows(excerpts(page), /^2 /);
    await select(page, 0);
    await select(page, 2);
    await button(page, 'Delete').click();
    await button(page, 'Go back').click();
    await button(page, 'Delete').click();
    await confirm(page, 'Delete 2 messages', /2 messages were deleted/);
    await shows(excerpts(page), '3 / 5 / 6 / 7 / 8 / 9');

    // A message that is pushed after the count was not agreed to.
    await page.getByRole('searchbox', { name: 'Partition' }).fill('ann');
    await button(page, 'Filter').click();
    await shows(excerpts(page), '7 / 8 / 9');
    await button(page, 'Delete').click();
    await shows(page.getByRole('dialog'), /3 ready messages .* applies to all that match the filter/);
    await sql("SELECT pg_sleep(0.01), count(*) FROM queue_pop('jobs', partition => 'ann', auto_ack => true)");
    await fill(queue, 10, 10, 'ann');
    await Promise.all([page.waitForResponse('**/api/preview'), button(page, 'Delete 3 messages').click()]);
    await shows(page.getByRole('dialog'), /The messages have changed since they were counted.*Nothing was changed/);
    assert.equal(await states("queue = 'jobs' AND partition = 'ann'"), '10:ready 8:ready 9:ready');
    await becomes(() => button(page, 'Delete 3 messages').isEnabled(), true);
    await fill(queue, 11, 11, 'ann');
    await confirm(page, 'Delete 3 messages', /3 messages were deleted/);
    assert.equal(await sql('SELECT queue, payload FROM qlog_messages ORDER BY 1, payload::text'), 'jobs|11 jobs|3 jobs|5 jobs|6 other|7');
  },

  async 'a selection, or all that match, become dead letters of their group, with their payloads and errors'({ act }) {
    await twoGroups();
    await fill(queue, 1, 6);
    await sql("SELECT queue_back_off(min(lease_id), NULL, '1 h', 'HTTP 503', true) FROM queue_pop('jobs', 3)");
    const page = await open('messages', { queue, state: 'retrying' });
    await select(page, 1);
    await button(page, 'Make a dead letter').click();
    await shows(page.getByRole('dialog'), /1 retrying message of jobs will be moved to the dead letters/);
    assert.match(await confirm(page, 'Give up 1 message', /1 message was moved/), /^BEGIN;\nUPDATE "Odd \$1 schema".qlog_messages SET state = 'dead'\nWHERE queue = 'jobs' .*COMMIT;$/s);
    await shows(excerpts(page), '1 / 3');
    await button(page, 'Make a dead letter').click();
    await confirm(page, 'Give up 2 messages', /2 messages were moved to the dead letters/);
    assert.equal(await sql("SELECT payload, last_error FROM qlog_messages WHERE state = 'dead' ORDER BY payload::text"), '1|HTTP 503 2|HTTP 503 3|HTTP 503');

    const reject = (filter) => act({ kind: 'reject', target: { filter: { queue, group: '', ...filter } } }, 9);
    await sql("UPDATE qlog_messages SET visible_at = 'infinity' WHERE consumer_group = '' AND payload::text = '4'");
    await sql("SELECT queue_release(lease_id, delay => '1 h') FROM queue_pop('jobs')");
    for (const state of ['paused', 'delayed']) assert.equal((await reject({ state })).touched, 1, state);
    assert.equal((await reject({ state: 'dead' })).state, 'failed');
    assert.equal(await states("consumer_group = ''"), '1:dead 2:dead 3:dead 4:dead 5:dead 6:ready');
    assert.equal(await sql("SELECT count(*) FROM qlog_messages WHERE consumer_group = 'audit' AND state = 'ready'"), '6');
  },

  async 'the finding about a job that never ends leads to the action that ends it'() {
    await sql(`SELECT queue_create('jobs'); SELECT queue_import('jobs',
      json_populate_record(NULL::qlog_export_row, json_build_object('payload', 1, 'pushed_at', now() - interval '2 days')), NULL)`);
    for (let refusals = 0; refusals < 8; refusals++) {
      await sql("UPDATE qlog_messages SET visible_at = now() WHERE state = 'retrying'");
      await sql("SELECT queue_back_off(lease_id, NULL, '1 h', 'HTTP 503', true) FROM queue_pop('jobs', wait => '1 min')");
    }
    const page = await open('queue', { queue });
    await shows(panel(page, 'Findings'), /keeps failing.* give it up with "Make a dead letter"/);
    await link(panel(page, 'Findings').locator('p', { hasText: 'keeps failing' }), 'See the errors').click();
    await button(page, 'Make a dead letter').click();
    await confirm(page, 'Give up 1 message', /1 message was moved/);
    assert.equal(await states(), '1:dead');
  },

  async 'a push that is not due cannot become a dead letter, nor can a message of a queue that keeps none'({ act }) {
    const id = await sql("SELECT queue_push('jobs', '1', delay => '1 h')");
    const page = await open('message', { queue, id });
    await shows(panel(page, 'State'), /Reschedule Delete It cannot become a dead letter before it is due/);
    const { state, problem } = await act({ kind: 'reject', target: { filter: { queue, state: 'delayed' } } }, 1);
    assert.deepEqual([state, Boolean(problem.hint), await states()], ['failed', true, '1:delayed']);

    await sql(`SELECT queue_create('other', '{"dead_letters": false}'), queue_push('other', '2')`);
    await go(page, 'messages', { queue: 'other' });
    await shows(panel(page, 'Messages'), /No message can become a dead letter, because the queue keeps none.* Reschedule Delete/);
    assert.equal((await act({ kind: 'reject', target: { filter: { queue: 'other', state: 'ready' } } }, 1)).state, 'failed');
    assert.equal(await states("queue = 'other'"), '2:ready');
  },

  async 'a filter that matches nothing touches nothing, and no action exceeds its count'({ act }) {
    await fill(queue, 1, 3);
    const page = await open('messages', { queue, text: '_' });
    await shows(panel(page, 'Messages'), /No ready message matches/);
    assert(await button(page, 'Delete').isDisabled());

    const filter = { queue, state: 'ready' };
    const all = (await sql('SELECT message_id FROM qlog_messages')).split(' ').map((id) => ({ id, group: '' }));
    for (const target of [{ filter: { ...filter, text: '%' } }, { filter: { ...filter, key: 'none' } }, { filter: { ...filter, reason: '' } },
      { filter: { ...filter, group: 'none' } }, { filter: { ...filter, queue: '' } }, { filter, picked: [] }, { filter: { ...filter, state: 'dead' }, picked: all }]) {
      const { state, touched } = await act({ kind: 'delete', target }, 100);
      assert.deepEqual([state, touched], ['done', 0], JSON.stringify(target));
    }
    assert.equal((await act({ kind: 'delete', target: { filter: { ...filter, partition: 'none' } } }, 100)).title, 'The request is invalid');
    assert.equal((await act({ kind: 'redrive', target: { filter } }, 100)).state, 'failed');
    assert.equal((await act({ kind: 'delete', target: { filter, picked: all } }, 2)).problem.title, 'More messages match than were counted');
    assert.equal(await states(), '1:ready 2:ready 3:ready');
    assert.equal((await act({ kind: 'delete', target: { filter } }, 2)).touched, 2);
    assert.equal(await states(), '3:ready');
  },

  async 'reschedule and run now work on ready, retrying and delayed messages of two groups'() {
    await twoGroups();
    await fill(queue, 1, 1);
    await sql("SELECT queue_nack(lease_id) FROM queue_pop('jobs'); SELECT queue_push('jobs', n::text, delay => '1 day') FROM generate_series(2, 4) AS n");
    const page = await open('messages', { queue, state: 'delayed', group: 'audit' });
    await shows(excerpts(page), '2 / 3 / 4');
    await select(page, 0);
    await button(page, 'Reschedule').click();
    await page.getByLabel('Due at').fill('2040-01-01T09:00:30');
    await confirm(page, 'Reschedule 1 message', /1 message was rescheduled/);
    assert.equal(await states("visible_at = '2040-01-01 00:00:30 UTC'"), '2:delayed audit:2:delayed');

    await button(page, 'Run now').click();
    await confirm(page, 'Run 3 messages', /3 messages were made due/);
    await link(page, /^Retrying/).click();
    await page.getByLabel('Group').selectOption({ label: 'default' });
    await button(page, 'Run now').click();
    await confirm(page, 'Run 1 message', /1 message was made due/);
    await becomes(() => sql("SELECT ready FROM qlog_stat_consumer_groups WHERE consumer_group = ''"), '4');
    assert.equal(await sql("SELECT payload FROM queue_pop('jobs', 9, auto_ack => true) ORDER BY payload::text"), '1 2 3 4');

    await link(page, /^Ready/).click();
    await page.getByLabel('Group').selectOption({ label: 'audit' });
    await button(page, 'Reschedule').click();
    await button(page, 'in 1 day').click();
    await confirm(page, 'Reschedule 4 messages', /4 messages were rescheduled/);
    assert.equal(await sql("SELECT count(*) FROM qlog_messages WHERE visible_at - now() BETWEEN '23 h' AND '25 h'"), '4');
  },

  async 'a delayed message counts once, and its rows in three groups stay together'({ act }) {
    await twoGroups();
    await sql("SELECT queue_subscribe('jobs', 'third')");
    await sql("SELECT count(*) FROM queue_push_batch('jobs', ARRAY(SELECT n::text FROM generate_series(1, 2000) AS n), delay => '1 day')");
    const target = { filter: { queue, state: 'delayed' } };
    assert.equal((await act({ kind: 'reschedule', target, at: '2040-01-01T00:00:00.000Z' }, 2000)).touched, 2000);
    assert.equal((await act({ kind: 'delete', target }, 1999)).touched, 1999);
    assert.equal(await sql("SELECT count(*), bool_and(visible_at = '2040-01-01 UTC') FROM qlog_messages"), '3|t');
  },

  async 'a redrive goes only to the group that failed'() {
    await twoGroups();
    await fill(queue, 1, 3);
    await kill(queue, 2, 'full', 'audit');
    await kill(queue, 1, 'wrong', 'audit');
    await kill(queue, 1, 'wrong');
    await sql("SELECT FROM queue_pop('jobs', 9, auto_ack => true)");
    const page = await open('messages', { queue, state: 'dead' });
    await page.getByRole('button', { name: /wrong/ }).click();
    await button(page, 'Redrive').click();
    await confirm(page, 'Redrive 2 messages', /2 messages were redriven/);
    assert.equal(await states(), '1:ready audit:1:dead audit:2:dead audit:3:ready');
    assert.equal(await sql("SELECT payload, attempt FROM queue_pop('jobs', 9)"), '1|1');
    assert.equal(await sql("SELECT payload, attempt FROM queue_pop('jobs', 9, 'audit')"), '3|1');
  },

  async 'a redrive of many keeps their order'({ act }) {
    await sql("SELECT count(*) FROM queue_push_batch('jobs', ARRAY(SELECT n::text FROM generate_series(1, 1500) AS n), array_fill('ann'::text, '{1500}'))");
    await kill(queue, 1500, 'bad');
    assert.equal((await act({ kind: 'redrive', target: { filter: { queue, state: 'dead' } } }, 1200)).touched, 1200);
    assert.equal(await sql("SELECT payload FROM queue_pop('jobs', 9999)"), await sql('SELECT generate_series(1, 1200)'));
  },

  async 'a correction of bytes reaches other groups only by consent, and one that fails keeps the dead letter'() {
    await twoGroups();
    const id = await sql("SELECT queue_push('jobs', '\\x0102'::bytea)");
    await kill(queue, 1, 'wrong');
    await sql("SELECT FROM queue_pop('jobs', 1, 'audit', auto_ack => true); SELECT queue_pause('jobs', 'push')");
    const page = await open('message', { queue, id });
    await button(page, 'Correct and run').click();
    const field = page.getByRole('textbox', { name: 'Payload in hex' });
    assert.equal(await field.inputValue(), '01 02');
    await field.fill('01 ff');
    await shows(page.getByRole('dialog'), /do this job twice.*did not fail: audit\..*1 failed message will be replaced.*'01 ff'/);
    assert(await button(page, 'Run the corrected message').isDisabled());
    await page.getByLabel('Send it to them too').check();
    await button(page, 'Run the corrected message').click();
    await shows(page.getByRole('dialog'), /The queue is paused.*Nothing was changed.*ROLLBACK;/);
    assert.equal(await sql('SELECT state, payload_bytes FROM qlog_messages'), 'dead|\\x0102');
    await sql("SELECT queue_resume('jobs')");
    await confirm(page, 'Run the corrected message', /The corrected message was pushed/);
    assert.equal(await sql('SELECT state, payload_bytes FROM qlog_messages'), 'ready|\\x01ff ready|\\x01ff');
  },

  async 'a correction replaces the dead letters of all groups by one message, or changes nothing'({ act }) {
    await twoGroups();
    const id = await sql("SELECT queue_push('jobs', '1', dedup_id => 'once')");
    const correct = (count, ...also) => act({ kind: 'correct', queue, id, payload: { format: 'json', text: '2' }, also }, count);
    await kill(queue, 1, 'wrong');
    assert.equal((await correct(1, 'audit')).problem.title, 'The dedup id is taken');
    await kill(queue, 1, 'wrong', 'audit');
    assert.equal((await correct(1)).problem.title, 'More messages match than were counted');
    await sql("SELECT queue_subscribe('jobs', 'late'); SELECT FROM queue_pop('jobs', 1, 'late', auto_ack => true)");
    assert.equal((await correct(2)).problem.detail, 'It is the group "late".');
    assert.equal(await states(), '1:dead audit:1:dead');
    assert.equal((await correct(2, 'late')).touched, 2);
    assert.equal((await correct(2, 'late')).touched, 0);
    assert.equal(await states("dedup_id = 'once'"), '2:ready audit:2:ready late:2:ready');
    assert.equal(await sql('SELECT count(*) FROM qlog_messages'), '3');
  },

  async 'a correction keeps the dedup id of a job that another group has finished'({ act }) {
    await twoGroups();
    const id = await sql("SELECT queue_push('jobs', '1', dedup_id => 'once')");
    await kill(queue, 1, 'wrong');
    await sql("SELECT FROM queue_pop('jobs', 1, 'audit', auto_ack => true)");
    assert.equal((await act({ kind: 'correct', queue, id, payload: { format: 'json', text: '2' }, also: ['audit'] }, 1)).touched, 1);
    assert.equal(await states("dedup_id = 'once'"), '2:ready audit:2:ready');
  },

  async 'a message is pushed with its key, headers and delay, but not into a queue that is gone'() {
    await sql("SELECT queue_create('jobs')");
    const page = await open('queue', { queue });
    const field = (name) => page.getByRole('dialog').getByRole('textbox', { name });
    await button(page, 'Push a message').click();
    for (const [name, value] of [['Payload', '{"n":  12345678901234567890}'], ['Partition', 'ann'], ['Delay', 'soon'], ['Headers', '{"a": 1}']]) await field(name).fill(value);
    await button(page, 'Push').click();
    await shows(page.getByRole('alert'), /invalid input syntax for type interval: "soon"/);
    await field('Delay').fill('5 h');
    await confirm(page, 'Push', /The message was pushed/);
    assert.equal(await sql("SELECT payload, partition, headers, visible_at > now() + '4 h' FROM qlog_messages"), '{"n":  12345678901234567890}|ann|{"a": 1}|t');

    await button(page, 'Push a message').click();
    await page.getByText('Bytes', { exact: true }).click();
    await field('Payload in hex').fill('00 FF');
    await confirm(page, 'Push', /The message was pushed/);
    assert.equal(await sql("SELECT payload_bytes FROM queue_pop('jobs')"), '\\x00ff');

    await button(page, 'Push a message').click();
    await sql("SELECT queue_drop('jobs')");
    await confirm(page, 'Push', /Nothing was changed, because the message or its queue is gone/);
    assert.equal(await sql('SELECT count(*) FROM qlog_queues'), '0');
  },

  async 'a stuck lease is ended, also inside its transaction'() {
    await fill(queue, 1, 3);
    await (await connect({ application_name: 'gone' })).query("SELECT FROM queue_pop('jobs', 2, lease => '1 h')");
    const stuck = await connect({ application_name: 'stuck' });
    await stuck.query("BEGIN; SELECT FROM queue_pop('jobs')");
    const page = await open('queue', { queue });
    await button(page.getByRole('row', { name: /gone/ }), 'End lease').click();
    await confirm(page, 'Give back 2 messages', /2 messages were given back/);
    assert.equal(await sql('SELECT holder_application FROM qlog_leases'), 'stuck');
    await button(page.getByRole('row', { name: /stuck/ }), 'End lease').click();
    await confirm(page, 'End the session', /1 message was given back/);
    await becomes(() => sql('SELECT ready, leased, nacked FROM qlog_stat_queues'), '3|0|0');
    await assert.rejects(stuck.query('COMMIT'));
  },

  async 'a queue is paused and resumed'() {
    await sql("SELECT queue_create('jobs')");
    const page = await open('queue', { queue });
    for (const [title, side, verb, paused] of [['Pause', /^Pops/, 'Pause pops', 'pop'], ['Pause', /^Pushes/, 'Pause pushes', 'both'],
      ['Resume', 'Only pops', 'Resume pops', 'push'], ['Resume', 'Both', 'Resume pushes and pops', '']]) {
      await button(page, title).click();
      await page.getByRole('radio', { name: side }).check();
      await confirm(page, verb, /were (paused|resumed)/);
      assert.equal(await sql('SELECT paused FROM qlog_queues'), paused);
    }
  },

  async 'a key is paused and resumed, for all groups or for one'({ act }) {
    await twoGroups();
    await fill(queue, 1, 2, 'ann');
    const change = async (kind, count, more) => {
      const { touched, problem } = await act({ kind, queue, key: 'ann', ...more }, count);
      return problem?.title ?? touched;
    };
    assert.deepEqual([await change('pause-key', 2, { group: 'audit' }), await change('pause-key', 4), await change('pause-key', 4)], [1, 1, 0]);
    assert.equal(await states(), '1:paused 2:ready audit:1:paused audit:2:ready');
    assert.equal(await change('pause-key', 0, { key: 'nobody' }), 'The partition cannot be paused');
    assert.equal(await change('resume-key', 1), 'More messages match than were counted');
    assert.equal(await change('resume-key', 1, { group: '' }), 1);
    assert.equal(await sql("SELECT payload FROM queue_pop('jobs', 9)"), '1 2');
    assert.equal(await states("consumer_group = 'audit'"), 'audit:1:paused audit:2:ready');
  },

  async 'options are changed and reset together, and retention says what it may remove'() {
    await sql(`SELECT queue_create('jobs', '{"lease": "5 min"}')`);
    await fill(queue, 1, 4);
    const page = await open('options', { queue });
    const field = (name) => page.getByLabel(name, { exact: true });
    const valid = await sql(`SELECT queue_create('x', '{"no such": 1}')`).catch(({ hint }) => hint.match(/Valid options are: (.*)\./)[1].split(', '));
    await becomes(async () => (await page.locator('.option .mono').allInnerTexts()).sort(), valid.sort());

    await field('lease').fill('');
    await field('ordered').selectOption('true');
    await field('retry_limit').fill('many');
    await button(page, 'Save').click();
    await shows(page.getByRole('alert'), /retry_limit/);
    await button(page, 'Go back').click();
    assert.equal(await sql('SELECT options FROM qlog_queues'), '{"lease": "300 s", "retry_limit": 12}');

    await field('retry_limit').fill('7');
    await field('retention').fill('1 day');
    await button(page, 'Save').click();
    await shows(page.getByRole('dialog'), /Up to 4 unfinished messages may go/);
    await confirm(page, 'Change 4 options', /The options were changed/);
    assert.equal(await sql("SELECT options - 'retention', (options->>'retention')::interval = '1 day' FROM qlog_queues"), '{"ordered": true, "retry_limit": 7}|t');
    await becomes(() => field('retry_limit').inputValue(), '7');
  },

  async 'long work shows its progress, and a cancel or a lost connection undoes all of it'() {
    await sql("SELECT count(*) FROM queue_push_batch('jobs', ARRAY(SELECT n::text FROM generate_series(1, 1200) AS n))");
    const other = await connect();
    await other.query("BEGIN; SELECT FROM qlog_messages WHERE payload::text = '1100' FOR UPDATE");
    const page = await open('messages', { queue });
    const dialog = page.getByRole('dialog');
    await button(page, 'Delete').click();

    await button(dialog, 'Delete 1,200 messages').click();
    await shows(dialog.getByRole('status'), '1,000 of 1,200');
    await becomes(() => sql(`SELECT count(*) ${BLOCKED}`), '1');
    await button(dialog, 'Stop').click();
    await shows(dialog, /Stopped. Nothing was changed.*ROLLBACK;/);
    assert.equal(await sql('SELECT count(*) FROM qlog_messages'), '1200');

    await button(dialog, 'Delete 1,200 messages').click();
    await becomes(() => sql(`SELECT count(pg_terminate_backend(pid)) ${BLOCKED}`), '1');
    await shows(dialog, /No connection to PostgreSQL.*Nothing was changed/);
    assert.equal(await sql('SELECT count(*) FROM qlog_messages'), '1200');

    await other.query('ROLLBACK');
    assert.match(await confirm(page, 'Delete 1,200 messages', /1,200 messages were deleted/), /^BEGIN;\nWITH changed AS \(DELETE.*COMMIT;$/s);
    assert.equal(await sql('SELECT count(*) FROM qlog_messages'), '0');
  },

  async 'an action runs once although its request is repeated, and a lost answer is no failure'({ act }) {
    await sql("SELECT queue_create('jobs')");
    const [id, push] = [randomUUID(), { kind: 'push', queue, payload: { format: 'json', text: '1' }, key: null, headers: null, delay: null }];
    assert.equal((await act(push, 1, id)).pushed, (await act(push, 1, id)).pushed);
    assert.equal(await states(), '1:ready');

    const page = await open('queue', { queue });
    await page.route('**/api/start', (route) => route.fetch().then(() => route.abort()), { times: 1 });
    await button(page, 'Pause').click();
    await confirm(page, 'Pause pops', /The pops were paused/);

    await page.route('**/api/start', (route) => route.abort());
    await button(page, 'Resume').click();
    await confirm(page, 'Resume pushes and pops', /It is unknown whether the change was made/);
    assert.equal(await sql('SELECT paused FROM qlog_queues'), 'pop');
  },
});
