// What a person on call sees of long jobs and flows, and can do about them.
'use strict';

const assert = require('node:assert/strict');
const { atEnd, becomes, button, comesToShow, confirm, connect, fill, go, kill, link, open, panel, run, shows, sql, startConsole } = require('./support');

const queue = 'jobs';
const odd = (what) => `${what}<img src=x onerror=alert(1)>'`;
const containing = (...texts) => new RegExp(texts.map((text) => text.replace(/[()]/g, '\\$&')).join('.*'));
const entries = (page) => panel(page, 'Steps').getByRole('listitem');
const rows = (page) => panel(page, 'Long jobs').locator('tbody tr');
const due = () => sql("SELECT payload FROM qlog_messages WHERE state = 'ready' OR visible_at <= now() ORDER BY payload::text");

/** A console remembers the extensions for a moment, so each test starts its own after this. */
async function withJobs() {
  await sql(`CREATE SCHEMA "Odd jobs"; GRANT USAGE ON SCHEMA "Odd jobs" TO PUBLIC; CREATE EXTENSION qlog_jobs SCHEMA "Odd jobs";
    SET search_path = public, "Odd jobs"; SELECT queue_create('jobs', '{"lease": "1 h"}')`);
  atEnd(() => sql('DROP SCHEMA "Odd jobs" CASCADE'));
  return startConsole();
}

async function withRole(name, privilege) {
  await sql(`CREATE ROLE ${name} LOGIN`);
  atEnd(() => sql(`DROP OWNED BY ${name}; DROP ROLE ${name}`));
  if (privilege) await sql('SELECT count(queue_grant(queue, $1, $2)) FROM qlog_queues', name, privilege);
  return startConsole([`user=${name}`]);
}

/** Pushes a job and takes it, as a worker in SQL does. `call` runs a function of qlog_jobs for it, and `take` pops it again. */
async function begin(payload) {
  const id = await sql("SELECT queue_push('jobs', $1::text)", String(payload));
  let lease;
  const take = () => becomes(async () => Boolean(lease = await sql("SELECT lease_id::text FROM queue_pop('jobs')")), true);
  const call = (text, ...values) => sql(`SELECT * FROM ${text.replace('(', '($1::bigint, $2::uuid, ').replace(', )', ')')}`, lease, id, ...values);
  await take();
  return { id, take, call, lease: () => lease };
}

/** Makes a job that has done a step, if one is named, and is suspended in the record that `wait` makes. */
async function suspended(payload, step, wait, name) {
  const job = await begin(payload);
  if (step) await job.call('job_step($3)', step);
  const made = await job.call(wait, name);
  await job.call('job_suspend($3)', Array.isArray(name) ? made.split('|').at(-1) : name);
  return job;
}

const EVENT = 'job_wait_for($3)';
const ANY = 'job_wait_for_any($3::text[])';
const SLEEP = "job_sleep($3, interval '3 days')";
const RETRY = "job_fail_step($3, 'Timeout', 'no <b>answer</b>', 5, '1 h'::interval)";

run({
  async 'long jobs are counted, listed in pages, and filtered by their last step and their wait'() {
    const at = await withJobs();
    await suspended(1, odd('s'), EVENT, odd('w'));
    await suspended(2, 'charge', ANY, ['lost', 'delivered']);
    await suspended(3, 'charge', RETRY, 'ship');
    await suspended(4, null, SLEEP, 'nap');
    await fill(queue, 101, 152);
    await sql("SELECT count(job_step(lease_id, message_id, 'begin')) FROM queue_pop('jobs', 52)");
    await fill(queue, 5, 5);

    const page = await open('', {}, { at });
    await link(page, 'Long jobs').click();
    const stages = panel(page, 'Where they stand');
    await shows(stages, containing('56 long jobs', '1 jobs after charge next try of ship 52 jobs after begin no wait'));
    await becomes(() => rows(page).count(), 50);
    const ids = () => rows(page).getByRole('link').evaluateAll((links) => links.map((each) => new URL(each.href).searchParams.get('id')));
    const first = await ids();
    await button(page, 'Next').click();
    await becomes(() => rows(page).count(), 6);
    assert.equal([...first, ...await ids()].join(' '), await sql("SELECT message_id FROM qlog_messages WHERE payload::text <> '5' ORDER BY 1"));

    await page.getByLabel('Last step').fill('charge');
    await button(page, 'Filter').click();
    await becomes(() => rows(page).count(), 2);
    await page.getByLabel('Name of the wait').fill('lost');
    await button(page, 'Filter').click();
    await shows(rows(page), /^waiting 2 jobs charge .* event delivered or lost no timeout$/);
    await stages.getByRole('button', { name: /ship/ }).click();
    await shows(rows(page), /^retrying 3 jobs Try 1: Timeout: no <b>answer<\/b> charge .* next try of ship in [^/]*$/);
    await stages.getByRole('button', { name: /no step yet/ }).click();
    await shows(rows(page), /^waiting 4 jobs – – sleep nap in 3 d$/);

    const found = async (filter) => (await at.api(`long-jobs?${new URLSearchParams(filter)}`)).answer.map((job) => job.excerpt).sort().join(' ');
    assert.deepEqual([await found({ kind: 'event' }), await found({ step: odd('s'), wait: odd('w') }), await found({ step: '' }), await found({ step: 'charge', wait: 'nap' })],
      ['1', '1', '4', '']);
    const { answer: idle } = await at.api('long-jobs?kind=none');
    const { answer: rest } = await at.api(`long-jobs?kind=none&after=${idle[49].message_id}`);
    assert.deepEqual([idle.length, rest.length, rest[0].message_id], [51, 2, idle[50].message_id]);
    for (const bad of ['kind=odd', 'after=1', 'stp=charge']) assert.equal((await at.api(`long-jobs?${bad}`)).answer.title, 'The request is invalid');

    const pusher = await withRole('pusher', 'push');
    assert.deepEqual([(await pusher.api('long-jobs')).answer, (await pusher.api('stages')).answer], [[], []]);
    assert.equal((await pusher.api(`timelines?queue=jobs&id=${first[0]}`)).answer, null);

    await page.setViewportSize({ width: 360, height: 700 });
    await go(page, 'long-jobs', { step: odd('s') });
    await shows(rows(page), `waiting 1 jobs after ${odd('s')}, event ${odd('w')}`);
    assert.equal(await page.locator('html').evaluate((html) => html.scrollWidth), 360);
  },

  async 'a time line has tries and errors, through a retry and an event, and after the end'() {
    const at = await withJobs();
    const job = await suspended(1, 'charge', RETRY, 'ship');
    const page = await open('message', { queue, id: job.id }, { at, clock: true });
    await shows(entries(page), /step charge \/ .* step ship retrying 1 try · next try in .* Timeout: no <b>answer<\/b>$/);
    await button(page, 'Run now').click();
    await confirm(page, 'Run 1 message', /1 message was made due/);

    await job.take();
    await job.call("job_step('ship', '7')");
    await job.call("job_fail_step('insure', 'Refused', $3, 0)", odd('e'));
    await job.call('job_suspend($3)', (await job.call(ANY, ['lost', 'delivered'])).split('|').at(-1));
    await comesToShow(panel(page, 'Steps'), containing('It waits for the event delivered or lost, without a timeout', 'step ship 2 tries', 'Timeout', ' 7 ',
      'step insure failed 1 try', `Refused: ${odd('e')}`, 'event delivered or lost waiting'));
    await comesToShow(panel(page, 'State'), /cannot be run now, because it waits for an event/);
    assert.equal(await button(page, 'Run now').count(), 0);

    await button(page, 'Send an event').click();
    await page.getByLabel('Name', { exact: true }).fill('other');
    await shows(page.getByRole('dialog'), /does not wait for this event now/);
    await button(page, 'lost').click();
    await confirm(page, 'Send', /The event was sent\.\n/);
    await job.take();
    assert.match(await job.call(ANY, ['lost', 'delivered']), /^done\|lost\|true/);
    await button(page, 'Send an event').click();
    await page.getByLabel('Name', { exact: true }).fill('lost');
    await confirm(page, 'Send', /Nothing was changed, because the job already has an event of this name/);

    await sql("SELECT job_ack($1::bigint, $2::uuid, '1'), job_keep_steps($1, $2)", job.lease(), job.id);
    await comesToShow(panel(page, 'State'), /done No group waits/);
    await comesToShow(panel(page, 'Steps'), /^Steps 5 records, the oldest first [\d:]+ .*step ship 2 tries.*Refused.*lost came first/);
  },

  async 'many records are shown in pages'() {
    const at = await withJobs();
    const job = await begin(1);
    await sql("SELECT count(job_step($1, $2, 'part ' || n)) FROM generate_series(1, 60) AS n", job.lease(), job.id);
    const page = await open('message', { queue, id: job.id }, { at });
    await shows(panel(page, 'Steps'), /11 to 60 of 60 records.* step part 11 .* step part 60$/);
    await button(page, 'Older').click();
    await shows(panel(page, 'Steps'), /1 to 50 of 60 records.* step part 1 .* step part 50$/);
  },

  async 'jobs that would go on waiting are left out'() {
    const at = await withJobs();
    const waiter = await suspended(1, 'ask', EVENT, 'approval');
    const sleeper = await suspended(2, 'ask', SLEEP, 'nap');
    await sql("SELECT queue_push('jobs', '3', delay => '1 day')");
    const page = await open('message', { queue, id: sleeper.id }, { at });
    const dialog = page.getByRole('dialog');
    await shows(panel(page, 'State'), /Reschedule Make a dead letter Delete It cannot be run now, because it sleeps/);
    await shows(entries(page), /step ask \/ .* sleep nap waiting ends in 3 d$/);
    assert.equal(await button(page, 'Run now').count(), 0);

    // Only a time after the end of the sleep has an effect.
    await button(page, 'Reschedule').click();
    await shows(dialog, /There is nothing to do.*1 long job is left out/);
    await page.getByLabel('Due at').fill('2099-01-01T09:00:30');
    await confirm(page, 'Reschedule 1 message', /1 message was rescheduled/);

    await go(page, 'messages', { queue, state: 'delayed' });
    await button(page, 'Run now').click();
    await shows(dialog, /1 delayed message of jobs will be due at once.*2 long jobs are left out/);
    await confirm(page, 'Run 1 message', /1 message was made due/);
    assert.equal(await due(), '3');
    await becomes(() => sql("SELECT payload FROM queue_pop('jobs', auto_ack => true)"), '3');

    // A request without the option wakes a job, and its answers have no further field.
    const action = { kind: 'run', target: { filter: { queue, state: 'delayed' }, picked: [{ id: waiter.id, group: '' }] } };
    assert.deepEqual(Object.keys((await at.api('preview', action)).answer), ['id', 'count', 'counted_at', 'sql', 'warnings']);
    assert.equal((await at.act({ ...action, skip_unaffected: true }, 1)).touched, 0);
    const manager = await withRole('manager', 'manage');
    assert.deepEqual((await manager.api('preview', { ...action, skip_unaffected: true })).answer.unaffected, { waiting: null, due: 0 });
    assert.equal((await at.act(action, 1)).touched, 1);
    await waiter.take();

    await button(page, 'Run now').click();
    await button(page, 'Include 1 anyway').click();
    await confirm(page, 'Run 1 message', /waits again unless the handler has changed/);
    assert.equal(await due(), '2');
    await sleeper.take();

    // Among many messages the waits are found in another way.
    await waiter.call("job_suspend('approval')");
    await sql("SELECT count(*) FROM queue_push_batch('jobs', array_fill('0'::text, '{2000}'), delay => '1 day')");
    const all = { kind: 'run', target: { filter: action.target.filter }, skip_unaffected: true };
    const { count, unaffected } = (await at.api('preview', all)).answer;
    assert.deepEqual([count, unaffected.waiting, (await at.act(all, count)).touched], [2000, 1, 2000]);
    await link(page, 'Long jobs').click();
    await shows(panel(page, 'Long jobs'), /event approval/);
  },

  async 'a job names the session whose lock blocks its worker or its message'(at) {
    await sql('CREATE TABLE stock AS SELECT 1 AS n');
    await fill(queue, 1, 3, 'ann');
    await fill(queue, 4, 5);
    const idOf = (n) => sql('SELECT message_id FROM qlog_messages WHERE payload::text = $1', String(n));
    const blockers = async (n, by = at) => {
      const { sessions, keys } = (await by.api(`blockers?queue=jobs&id=${await idOf(n)}`)).answer;
      return [...sessions.map(({ pid, lock, certain }) => `${pid} ${lock} ${certain}`), ...keys.map((key) => key.reason)];
    };
    const [locker, between, popper, worker, other] = await Promise.all([odd('l'), 'report', 'qlog web-1:77', 'qlog web-1:77', 'qlog web-2:77']
      .map((application_name) => connect({ application_name })));
    await popper.query("SELECT FROM queue_pop('jobs', partition => 'ann', lease => '1 h')");
    await other.query("SELECT FROM queue_pop('jobs', partition => '', lease => '1 h')");
    assert.deepEqual([await blockers(1), await blockers(2)], [[], ['lease']]);

    // The worker queues behind another waiter, which is not the cause.
    await locker.query('BEGIN; UPDATE stock SET n = 2');
    const waiting = [];
    for (const session of [between, worker]) {
      waiting.push(session.query('UPDATE stock SET n = 3').catch(String));
      await becomes(() => sql('SELECT count(*) FROM pg_locks WHERE NOT granted'), String(waiting.length));
    }
    const page = await open('message', { queue, id: await idOf(1) });
    await shows(page.getByRole('note', { name: /Blocked by/ }),
      containing(`^Blocked by the session with pid ${locker.processID}`, odd('l'), 'idle in transaction', 'SET n = 2', 'It holds up UPDATE stock SET n = 3'));
    assert.deepEqual(await blockers(4), []);

    // With a second job, the wait may be that one's. Another role learns the pid, but no statement.
    await popper.query("SELECT FROM queue_pop('jobs', partition => '', lease => '2 h')");
    const reader = await withRole('reader', 'pop');
    assert.deepEqual(await blockers(1, reader), [`${locker.processID} statement false`]);
    assert.doesNotMatch(JSON.stringify(await reader.api(`blockers?queue=jobs&id=${await idOf(1)}`)), /stock/);
    await locker.query('ROLLBACK');
    await Promise.all(waiting);

    // A worker in SQL pops inside its transaction.
    await fill(queue, 7, 7, 'cy');
    await locker.query('BEGIN; UPDATE stock SET n = 2');
    await between.query("BEGIN; SELECT FROM queue_pop('jobs', partition => 'cy')");
    const update = between.query('UPDATE stock SET n = 3; ROLLBACK').catch(String);
    await becomes(() => blockers(7), [`${locker.processID} statement true`]);
    await locker.query('ROLLBACK');
    await update;

    await fill(queue, 6, 6, 'bob');
    await locker.query("BEGIN; SELECT FROM qlog_messages WHERE partition = 'bob' FOR UPDATE");
    assert.deepEqual([await blockers(1), await blockers(6)], [[], [`${locker.processID} message true`]]);
    await becomes(() => blockers(2), [`${locker.processID} message false`, 'lease']);
    await locker.query('ROLLBACK; DROP TABLE stock');
  },

  async 'a held flow is continued or cancelled, by those who may'() {
    const at = await withJobs();
    await sql("SELECT queue_create('after')");
    const flows = [];
    for (const n of [1, 2]) {
      flows.push(await sql("SELECT flow FROM flow_open('after', $1::text::json) AS flow, flow_push(flow, 'jobs', $1::text::json)", String(n)));
      await kill(queue, 1, 'bad');
    }
    await sql("SELECT flow_push(flow_open('after'), 'jobs', '3')");
    await sql('CALL job_upkeep()');
    const state = (flow) => sql('SELECT state, on_failure FROM job_flows WHERE flow_id = $1', flow);

    for (const [other, reason, refusal] of [[await startConsole(['--read-only']), /the console is read-only/, /is read-only/],
      [await withRole('pusher', 'push'), /this role lacks the privilege pop or manage/, /lacks a privilege/]]) {
      const looking = await open('flows', {}, { at: other });
      await shows(looking.locator('tbody'), reason);
      assert.equal(await looking.locator('main').getByRole('button').count(), 0);
      for (const kind of ['continue-flow', 'cancel-flow']) assert.match(JSON.stringify(await other.act({ kind, flow: flows[0] }, 1)), refusal);
      await looking.close();
    }
    assert.equal(await state(flows[0]), 'open|hold');

    const page = await open('flows', {}, { at });
    await shows(page.locator('tbody tr'), /^held [^/]* Continue Cancel flow [^/]*\/ held [^/]*\/ open [^/]* is ready Cancel flow /);
    await button(page.getByRole('row', { name: flows[0] }), 'Continue').click();
    await shows(page.getByRole('dialog'), /without its 1 failed member/);
    await confirm(page, 'Continue', /The flow continues/);
    assert.equal((await at.act({ kind: 'continue-flow', flow: flows[0] }, 1)).answer, 'unchanged');
    await becomes(async () => {
      await sql('CALL job_upkeep()');
      return sql("SELECT payload FROM qlog_messages WHERE queue = 'after'");
    }, '1');

    await go(page, 'message', { queue, id: await sql("SELECT message_id FROM qlog_messages WHERE payload::text = '2'") });
    await button(panel(page, 'Its flow'), 'Cancel flow').click();
    await shows(page.getByRole('dialog'), /Its 1 unfinished member will be deleted/);
    await confirm(page, 'Cancel the flow', /The flow was cancelled/);
    assert.deepEqual([await state(flows[1]), await sql("SELECT payload FROM qlog_messages WHERE queue = 'jobs' ORDER BY payload::text")], ['cancelled|hold', '1 3']);
    await becomes(() => at.logged().map((line) => `${line.action} ${line.count}`), ['continue-flow 1', 'continue-flow 0', 'cancel-flow 1']);
    for (const kind of ['continue-flow', 'cancel-flow']) {
      const job = await at.act({ kind, flow: flows[1] }, 1);
      assert.deepEqual([job.state, job.touched], ['done', 0]);
    }
  },

  async 'an action without effect says so, also without qlog_jobs'() {
    const at = await startConsole();
    await fill(queue, 1, 1);
    await sql("SELECT queue_nack(lease_id, retry_after => '0') FROM queue_pop('jobs')");
    const page = await open('messages', { queue, state: 'retrying' }, { at });
    const dialog = page.getByRole('dialog');
    await button(page, 'Pause').click();
    await button(page, 'Pause pops').waitFor();
    await sql("SELECT queue_pause('jobs', 'pop')");
    await confirm(page, 'Pause pops', /Nothing was changed, because the pops were paused already/);
    await button(page, 'Resume').click();
    assert(await page.getByRole('radio', { name: 'Only pushes' }).isDisabled());
    await button(dialog, 'Go back').click();
    await button(page, 'Run now').click();
    await shows(dialog, /Pops are paused, so nothing runs.*1 message is due already/);
    await button(dialog, 'Go back').click();

    await page.getByLabel('Select this page').check();
    await button(page, 'Delete').click();
    await button(page, 'Delete 1 message').waitFor();
    await sql('DELETE FROM qlog_messages');
    await confirm(page, 'Delete 1 message', /Nothing was changed, because no message matches any more/);

    await sql("SELECT schedule_set('jobs', 'tick', '1000 days')");
    const answers = [];
    for (const action of [{ kind: 'resume', side: 'push' }, { kind: 'resume', side: 'both' }, { kind: 'resume', side: 'both' },
      { kind: 'resume-schedule', name: 'tick' }, { kind: 'pause-schedule', name: 'tick' }, { kind: 'pause-schedule', name: 'tick' }]) {
      const { state, answer } = await at.act({ ...action, queue, skip_unaffected: true }, 0);
      answers.push(answer ?? state);
    }
    assert.deepEqual(answers, ['unchanged', 'done', 'unchanged', 'unchanged', 'done', 'unchanged']);
    assert.equal((await at.act({ kind: 'resume', queue, side: 'both' }, 0)).answer, undefined);
    assert.equal((await at.act({ kind: 'cancel-flow', flow: await sql('SELECT gen_random_uuid()') }, 0)).problem.title, 'This database has no flows');
    await link(page, 'Long jobs').click();
    await shows(panel(page, 'Long jobs'), /CREATE EXTENSION qlog_jobs/);
  },
});
