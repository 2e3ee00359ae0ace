// Handlers and schedules: their page, their queue's page, and their names among the workers.
'use strict';

const assert = require('node:assert/strict');
const { atEnd, becomes, connect, go, link, open, panel, run, shows, sql } = require('./support');

const rows = (page, name) => panel(page, name).locator('tbody tr');
const tick = (queue, name, payload = '1') => sql('SELECT schedule_set($1::text, $2, $3, $4::json), schedule_run($1, $2)', queue, name, '1000 days', payload);

/** Makes a schedule of each kind. The job of the queue "slow" runs until the test ends. */
async function makeSchedules() {
  const gate = await connect();
  await sql(`CREATE FUNCTION public.divide(p jsonb) RETURNS int RETURN 1 / p::int;
    CREATE FUNCTION public.lost(p jsonb) RETURNS int RETURN 1;
    CREATE FUNCTION public.linger(p jsonb) RETURNS void LANGUAGE sql AS 'SELECT pg_advisory_xact_lock(1)'`);
  await gate.query('SELECT pg_advisory_lock(1)');
  atEnd(async () => {
    await gate.query('SELECT pg_advisory_unlock(1)');
    await sql('DROP FUNCTION public.divide, public.linger');
  });
  await sql(`SELECT queue_create('nightly', '{"retry_limit": 0}'), queue_create('flaky', '{"retry_delay": "1 h"}'), handler_set('nightly', 'divide'),
    handler_set('flaky', 'divide'), handler_set('orphans', 'lost'), handler_set('slow', 'linger'); DROP FUNCTION public.lost`);
  await tick('nightly', 'good');
  await tick('nightly', 'broken', '0');
  await tick('nightly', 'resting');
  await tick('flaky', 'again', '0');
  await tick('orphans', 'stuck');
  await tick('nowhere', 'forgotten');
  await tick('slow', 'long');
  await sql(`SELECT schedule_set('nightly', 'resting', paused => true), schedule_set('nightly', 'new', '0 6 29 2 *', time_zone => 'Europe/London');
    SELECT queue_create('shut'), queue_pause('shut', 'push'), schedule_set('shut', 'refused', '1 second')`);
  await becomes(() => sql('SELECT queue, state FROM qlog_messages ORDER BY 1'), 'flaky|retrying nightly|dead nowhere|ready orphans|ready slow|leased');
  await becomes(() => sql("SELECT queue FROM qlog_handlers WHERE state = 'held' UNION SELECT queue FROM qlog_schedules WHERE state = 'held' ORDER BY 1"), 'orphans shut');
}

run({
  async 'a schedule is green only if its work gets done'(at) {
    await makeSchedules();
    const { schedules } = (await at.api('tasks')).answer;
    const verdicts = schedules.map(({ name, verdict }) => `${name}: ${verdict}`);
    assert.deepEqual(verdicts.slice(0, 5).sort(), ['again: retrying', 'broken: dead', 'forgotten: no consumer', 'refused: held', 'stuck: handler held']);
    assert.deepEqual(verdicts.slice(5).sort(), ['good: healthy', 'long: running', 'new: active', 'resting: paused']);

    const page = await open('', {}, { at });
    await link(page, 'Handlers and schedules').click();
    await shows(rows(page, 'Schedules').filter({ hasText: 'broken' }), /^dead nightly broken .* has died: division by zero/);
    await shows(rows(page, 'Schedules').filter({ has: page.locator('.mantine-Badge-root[style*=teal]') }), /^healthy nightly good [^/]*$/);
    await shows(rows(page, 'Handlers').first(), /^held orphans .*lost/);
    await rows(page, 'Schedules').filter({ hasText: 'good' }).locator('a:has(time)').click();
    await shows(panel(page, 'State'), /A tick of the schedule good done No group waits/);

    await go(page, 'queue', { queue: 'nightly' });
    await shows(rows(page, 'Handlers'), /^idle default group public.divide\(jsonb\)[^/]*$/);
    await shows(panel(page, 'Schedules'), /^Schedules 4 schedules.* dead broken .* healthy good /);
    await shows(panel(page, 'Findings'), /The last tick of schedule "broken" is a dead letter/);

    await go(page, 'queue', { queue: 'slow' });
    await shows(rows(page, 'Leases'), /^handler public.linger\(jsonb\) /);
    await go(page, 'workers');
    await shows(rows(page, 'Workers'), /^handler public.linger\(jsonb\) \S+ slow 1 1 [^/]*$/);
  },
});
