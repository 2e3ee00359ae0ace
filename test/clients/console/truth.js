// What the console says of work that was cancelled, keeps failing or is running.
// Each test brings jobs into such a state with SQL, and then reads the page. A job of linger() runs until its gate opens.
'use strict';

const assert = require('node:assert/strict');
const { atEnd, becomes, button, confirm, connect, fill, go, kill, open, panel, run, shows, sql, startConsole } = require('./support');

const rows = (page, name) => panel(page, name).locator('tbody tr');
const badges = (within, colour) => within.locator(`.mantine-Badge-root[style*=${colour}]`);
const refresh = (page) => button(page, 'Refresh now').click();
const tick = (queue) => sql("SELECT schedule_set($1::text, 'daily', '1000 days'), schedule_run($1, 'daily')", queue);
const ack = (queue) => sql('SELECT queue_ack(lease_id) FROM queue_pop($1::text)', queue);
const states = () => sql('SELECT state FROM qlog_messages');
const idOf = (payload) => sql('SELECT message_id FROM qlog_messages WHERE payload::text = $1 LIMIT 1', payload);

/** Makes the function linger(), and returns a function that opens its gate. */
async function closeGate() {
  const gate = await connect();
  const openGate = () => gate.query('SELECT pg_advisory_unlock_all()');
  await gate.query('SELECT pg_advisory_lock(1)');
  await sql("CREATE FUNCTION public.linger(p jsonb) RETURNS void LANGUAGE sql AS 'SELECT pg_advisory_xact_lock_shared(1)'");
  atEnd(async () => {
    await openGate();
    await sql('DROP FUNCTION public.linger');
  });
  return openGate;
}

/** Returns a new console, because an old one remembers for a moment that the extension is missing. */
async function withJobs() {
  await sql('CREATE EXTENSION qlog_jobs');
  atEnd(() => sql('DROP EXTENSION qlog_jobs'));
  return startConsole();
}

run({
  async 'a tick that is cancelled halfway is not green, and the next one is'() {
    const openGate = await closeGate();
    await sql("SELECT handler_set('nightly', 'linger')");
    await tick('nightly');
    await becomes(states, 'leased');
    const page = await open('handlers');
    await rows(page, 'Schedules').locator('a:has(time)').click();

    await button(page, 'Cancel job').click();
    await shows(page.getByRole('dialog').getByRole('button'), 'Go back / Cancel 1 message');
    await confirm(page, 'Cancel 1 message', /1 message was cancelled/);
    await shows(badges(panel(page, 'State'), 'yellow'), 'deleted');
    await go(page, 'handlers');
    await shows(rows(page, 'Schedules'), /^ended nightly daily .* may have been cancelled.* ended /);
    assert.equal(await badges(page, 'teal').count(), 0);

    await openGate();
    await tick('nightly');
    await becomes(states, '');
    await refresh(page);
    await shows(badges(page, 'teal'), 'healthy');
  },

  async 'a tick is in doubt after each way to leave without an ack, unless it has an outcome'() {
    const at = await withJobs();
    await sql(`SELECT queue_create('dropped', '{"dead_letters": false}')`);
    await fill('proven', 1, 1);
    await sql("DELETE FROM qlog_messages WHERE queue = 'proven'");
    for (const queue of ['acked', 'buried', 'deleted', 'dropped', 'proven', 'purged']) await tick(queue);

    await ack('acked');
    await kill('buried', 1, 'bad');
    await sql("DELETE FROM qlog_messages WHERE queue IN ('buried', 'deleted')");
    await kill('dropped', 1, 'bad');
    await sql("SELECT job_ack(lease_id, message_id) FROM queue_pop('proven')");
    await sql("SELECT queue_purge('purged')");

    const judged = async () => (await at.api('tasks')).answer.schedules.map((row) => `${row.queue} ${row.tick_state} ${row.tick_in_doubt}`).sort();
    await becomes(judged, ['acked done false', 'buried done true', 'deleted done true', 'dropped done true', 'proven done false', 'purged done true']);
  },

  async 'the history tells a cancelled job from one that was done'() {
    await fill('jobs', 1, 2);
    const [done, cancelled] = [await idOf('1'), await idOf('2')];
    await ack('jobs');
    await sql('DELETE FROM qlog_messages');

    const page = await open('message', { queue: 'jobs', id: done });
    await shows(badges(panel(page, 'State'), 'teal'), 'done');
    await go(page, 'message', { queue: 'jobs', id: cancelled });
    await shows(badges(panel(page, 'State'), 'yellow'), 'deleted');
  },

  async 'a flow is green only if all its members were done'() {
    const at = await withJobs();
    for (const queue of ['good', 'bad']) {
      await sql("SELECT flow_push(flow_open('after ' || $1, on_failure => 'continue'), $1::text, '1')", queue);
    }
    await sql("SELECT flow_push(flow_open('after open'), 'open', '1')");
    await sql("SELECT job_ack(lease_id, message_id) FROM queue_pop('good')");
    await kill('bad', 1, 'bad');
    await becomes(async () => {
      await sql('CALL job_upkeep()');
      return sql("SELECT count(*) FROM job_flows WHERE state = 'finished'");
    }, '2');

    const page = await open('flows', {}, { at });
    await shows(rows(page, 'Flows').filter({ has: badges(page, 'teal') }), /^finished after good [^/]*$/);
    await shows(rows(page, 'Flows').filter({ has: badges(page, 'yellow') }), /^finished after bad [^/]*$/);
    await button(page, 'Cancel flow').click();
    await shows(page.getByRole('dialog').getByRole('button'), 'Go back / Cancel the flow');
  },

  async 'a handler is failing until a job succeeds, and comes before the idle ones'() {
    await sql('CREATE FUNCTION public.divide(p jsonb) RETURNS int RETURN 1 / p::int');
    atEnd(() => sql('DROP FUNCTION public.divide'));

    // The payload 0 fails. The jobs of one key run in order.
    for (const [queue, payloads] of Object.entries({ fresh: [], healed: [0, 1], lately: [1, 0], never: [0, 0] })) {
      await sql(`SELECT queue_create($1::text, '{"retry_limit": 0}'), handler_set($1::text, 'divide')`, queue);
      for (const payload of payloads) await fill(queue, payload, payload, 'key');
    }
    await becomes(() => sql('SELECT state, done, failed FROM qlog_handlers ORDER BY queue'), 'idle|0|0 idle|1|1 idle|1|1 idle|0|2');

    const page = await open('handlers');
    await shows(rows(page, 'Handlers'), /^failing lately .* Its last attempt has failed.* failing never .* no job. Last error: .* idle fresh .* idle healed /);
    await shows(rows(page, 'Handlers').filter({ has: badges(page, 'red') }), /^failing never [^/]*$/);
  },

  async 'a held handler is not also reported as a missing worker'(at) {
    await sql("CREATE FUNCTION public.lost(p jsonb) RETURNS int RETURN 1; SELECT handler_set('orphans', 'lost')");
    await sql('DROP FUNCTION public.lost');
    await fill('orphans', 1, 1);
    await fill('deserted', 1, 1);

    const findings = async (queue) => (await at.api(`health?queue=${queue}`)).answer.kinds.map(({ first }) => first[0].finding);
    await becomes(() => findings('orphans'), ['handler_held']);
    assert.deepEqual(await findings('deserted'), ['no_worker']);
  },

  async "a handler's job names its process and its start, or all that may have it"() {
    await closeGate();
    await sql("SELECT handler_set('jobs', 'linger', workers => 2)");
    await fill('jobs', 1, 1);
    await becomes(states, 'leased');

    // The page's time zone is that of Tokyo.
    const holders = () => sql(`SELECT format('handler public.linger\\(jsonb\\) \\S+ · pid %s since %s .*', holder_pid,
      to_char(leased_at AT TIME ZONE 'Asia/Tokyo', 'YYYY-MM-DD HH24:MI:SS')) FROM qlog_leases ORDER BY leased_at`);
    const page = await open('message', { queue: 'jobs', id: await idOf('1') });
    await shows(panel(page, 'State'), new RegExp(`Run by ${await holders()}`));

    await fill('jobs', 2, 2);
    await becomes(states, 'leased leased');
    await refresh(page);
    await shows(panel(page, 'State'), new RegExp(`Run by one of 2 holders.*: ${await holders()}`));
  },

  async "a worker's job names that worker in each group"() {
    await sql("SELECT queue_create('jobs'); SELECT queue_subscribe('jobs', 'audit')");
    await fill('jobs', 1, 2);
    for (const [name, group, lease] of [['ann', '', '1 h'], ['bob', '', '2 h'], ['cy', 'audit', '3 h']]) {
      const worker = await connect({ application_name: name });
      await worker.query("SELECT FROM queue_pop('jobs', 1, $1, lease => $2::interval)", [group, lease]);
    }
    await sql("SELECT pg_terminate_backend(pid, 100000) FROM pg_stat_activity WHERE application_name = 'cy'");

    const page = await open('message', { queue: 'jobs', id: await idOf('1') }, { at: await startConsole() });
    await shows(panel(page, 'State'), /group default .* Run by ann [^)]*\) leased in the group audit .* Run by cy .* That session has ended/);
    await go(page, 'message', { queue: 'jobs', id: await idOf('2') });
    await shows(panel(page, 'State'), /group default .* Run by bob .* ready in the group audit (?!.*Run by)/);
  },
});
