// The console shows and changes the pause and the limits of one consumer group, and leaves the others alone.
'use strict';

const assert = require('node:assert/strict');
const { atEnd, becomes, button, confirm, fill, go, kill, open, panel, run, shows, sql, startConsole } = require('./support');

const queue = 'orders';

/** Creates the queue with the default group, billing and search. */
const create = (options = {}) => sql(`SELECT queue_create('orders', '${JSON.stringify({ lease: '1 h', ...options })}');
  SELECT queue_subscribe('orders', 'billing'), queue_subscribe('orders', 'search')`);
const setOwn = (name, value) => sql("SELECT queue_set('orders', $1::text, $2::text, consumer_group => 'billing')", name, value);
const pause = (group) => sql("SELECT queue_pause('orders', 'pop', consumer_group => $1::text)", group);
const pop = (group) => sql("SELECT count(*) FROM queue_pop('orders', 99, $1)", group);
const pausedGroups = () => sql("SELECT quote_literal(consumer_group) FROM qlog_stat_consumer_groups WHERE group_paused ORDER BY 1");
const stored = () => sql("SELECT options - 'lease', group_options, paused FROM qlog_queues");

const rows = (page, name) => panel(page, name).locator('tbody tr');
const rowOf = (page, group) => rows(page, 'Consumer groups').filter({ hasText: group });
const namesAndLimits = (page) => rows(page, 'Consumer groups').locator('td.main');

async function picture(page, name) {
  if (process.env.QLOG_SCREENSHOTS) await page.screenshot({ path: `${process.env.QLOG_SCREENSHOTS}/${name}.png`, fullPage: true });
}

run({
  async 'one group is paused and resumed, and the others go on'() {
    await create();
    await fill(queue, 1, 3, 'ann');
    const page = await open('queue', { queue });
    await button(rowOf(page, 'billing'), 'Pause group').click();
    await shows(page.getByRole('dialog'), /The group billing of orders will get no message until you resume this group/);
    await confirm(page, 'Pause the group', /The group was paused/);
    assert.deepEqual([await pausedGroups(), await pop('billing'), await pop('search')], ["'billing'", '0', '3']);
    assert.equal(await stored(), '{"retry_limit": 12}|{}|');
    await shows(namesAndLimits(page), 'default 12 retries / billing paused 12 retries / search 12 retries');
    await shows(panel(page, 'Findings'), /billing: The consumer group is paused\. .*click "Resume group"/);
    await shows(rows(page, 'Blocked partitions'), /^ann billing its group is paused 3/);
    await go(page, 'message', { queue, id: await sql('SELECT message_id FROM qlog_messages ORDER BY "position" LIMIT 1') });
    await shows(page.getByRole('note').filter({ hasText: 'no worker can take it' }), /In the group billing: The consumer group is paused\./);
    await go(page, '');
    await shows(page.locator('td.main'), /^orders 1 group paused/);

    await go(page, 'queue', { queue });
    await button(rowOf(page, 'default'), 'Pause group').click();
    await confirm(page, 'Pause the group', /The group was paused/);
    await button(rowOf(page, 'billing'), 'Resume group').click();
    await confirm(page, 'Resume the group', /The group was resumed\.\s+BEGIN/);
    assert.deepEqual([await pausedGroups(), await pop('billing'), await pop('')], ["''", '3', '0']);
  },

  async 'a resume names the pause that stays, and one that comes too late says so'() {
    await create();
    await pause('billing');
    await pause('search');
    await sql("SELECT queue_pause('orders', 'pop')");
    const page = await open('queue', { queue });
    await button(rowOf(page, 'search'), 'Resume group').click();
    await confirm(page, 'Resume the group', /The pops of the whole queue are paused too/);
    await shows(rowOf(page, 'search'), /Pause group$/);
    await button(page, 'Resume').click();
    await confirm(page, 'Resume pushes and pops', /were resumed\. A group with a pause of its own stays paused: billing\./);
    assert.equal(await pausedGroups(), "'billing'");

    await button(rowOf(page, 'search'), 'Pause group').click();
    await pause('search');
    await confirm(page, 'Pause the group', /Nothing was changed, because the group was paused already/);
  },

  async 'the limits of a group are shown, set and reset'() {
    await create({ concurrency_limit: 8, rate_limit: 100, rate_period: '1 min' });
    await sql("SELECT queue_pause('orders', 'pop', consumer_group => 'search')");
    const ofQueue = '{"rate_limit": 100, "rate_period": "60 s", "retry_limit": 12, "concurrency_limit": 8}';
    const page = await open('queue', { queue });
    const dialog = page.getByRole('dialog');
    const field = (name) => dialog.getByLabel(name, { exact: true });
    await shows(namesAndLimits(page).nth(1), 'billing 12 retries 100 deliveries in 1 min 8 jobs at once');

    await button(rowOf(page, 'billing'), 'Limits').click();
    await field('retry_limit').fill('many');
    await shows(dialog.getByRole('alert'), /retry_limit/);
    await field('retry_limit').fill('3');
    await field('concurrency_limit').fill('0');
    await shows(dialog.locator('tbody tr'), 'retry_limit 12, as the queue 3 / concurrency_limit 8, as the queue 0');
    assert.equal(await stored(), `${ofQueue}|{}|`);
    await picture(page, 'group-limits');
    await confirm(page, 'Change 2 limits', /The limits of the group were changed/);
    assert.equal(await stored(), `${ofQueue}|{"billing": {"retry_limit": 3, "concurrency_limit": 0}}|`);
    await shows(namesAndLimits(page),
      'default 12 retries 100 deliveries in 1 min 8 jobs at once / billing 3 retries (own) 100 deliveries in 1 min any number of jobs at once (own)'
      + ' / search paused 12 retries 100 deliveries in 1 min 8 jobs at once');
    await picture(page, 'groups');

    await go(page, 'options', { queue });
    await shows(panel(page, 'Failures').getByRole('note'), 'The group billing keeps its own retry_limit of 3.');
    await page.getByLabel('retry_limit', { exact: true }).fill('5');
    await button(page, 'Save').click();
    await shows(dialog.getByRole('note'), 'The group billing keeps its own retry_limit of 3.');
    await confirm(page, 'Change 1 option', /The options were changed/);

    await go(page, 'queue', { queue });
    await shows(namesAndLimits(page).first(), /^default 5 retries/);
    await button(rowOf(page, 'billing'), 'Limits').click();
    await field('retry_limit').fill('');
    await shows(dialog.locator('tbody tr'), 'retry_limit 3 5, as the queue');
    await confirm(page, 'Change 1 limit', /were changed/);
    assert.equal(await sql('SELECT group_options FROM qlog_queues'), '{"billing": {"concurrency_limit": 0}}');
  },

  async 'a group that can have no limits has no button, and bad orders change nothing'({ act }) {
    await create();
    await sql(`SELECT queue_create('log', '{"numbered": true}'); SELECT queue_reset('log', 'retry_limit'), queue_subscribe('log', 'reader')`);
    const page = await open('queue', { queue });
    await shows(panel(page, 'Consumer groups'), /The default group always has the limits of the queue/);
    assert.equal(await button(rowOf(page, 'default'), 'Limits').count(), 0);
    await go(page, 'queue', { queue: 'log' });
    await shows(panel(page, 'Consumer groups'), /In a numbered queue, each group has the limits of the queue.* reader 3 retries/);
    assert.equal(await button(page, 'Limits').count(), 0);
    await sql("SELECT queue_drop('log')");

    const limit = { name: 'retry_limit', value: '1' };
    for (const action of [
      { kind: 'pause-group', queue, group: 'biling' },
      { kind: 'options', queue, group: 'biling', changes: [limit] },
      { kind: 'options', queue, group: '', changes: [limit] },
      { kind: 'options', queue, group: 'billing', changes: [limit, { name: 'retention', value: '1 s' }] },
    ]) {
      assert.equal((await act(action, 0)).state, 'failed', JSON.stringify(action));
    }
    const reader = await startConsole(['--read-only']);
    assert.equal((await reader.act({ kind: 'pause-group', queue, group: 'billing' }, 0)).title, 'The console is read-only');
    assert.deepEqual([await stored(), await pausedGroups()], ['{"retry_limit": 12}|{}|', '']);
    const readOnly = await open('queue', { queue }, { at: reader });
    await shows(namesAndLimits(readOnly).nth(1), 'billing 12 retries');
    assert.equal(await panel(readOnly, 'Consumer groups').getByRole('button').count(), 0);
  },

  async "a group at its own limit lacks no worker, and its keys name that limit"({ api }) {
    await create({ partition_concurrency: 5, partition_rate_limit: 1000 });
    await setOwn('concurrency_limit', '1');
    await sql("SELECT queue_set('orders', 'rate_limit', '1', consumer_group => 'search'), queue_set('orders', 'rate_period', '1 day', consumer_group => 'search')");
    await pause('');
    await fill(queue, 1, 3, 'ann');
    assert.deepEqual([await pop('billing'), await sql("SELECT count(*) FROM queue_pop('orders', 9, 'search', auto_ack => true)")], ['1', '1']);
    const page = await open('queue', { queue });
    await shows(rows(page, 'Blocked partitions'),
      /^ann default its group is paused 3 .* billing the group's own concurrency_limit is reached 2 .* search the group's own rate_limit or partition_rate_limit is reached 2/);
    assert.deepEqual((await api('health?queue=orders')).answer.kinds.map(({ first: [{ finding, consumer_group }] }) => [finding, consumer_group]), [['paused', '']]);
  },

  async 'a redrive says that its group is paused, but not that another is'() {
    await create();
    await fill(queue, 1, 1);
    await kill(queue, 1, 'down', 'billing');
    await kill(queue, 1, 'wrong', 'search');
    await pause('billing');
    const page = await open('failures', { since: 'ever', error: 'down' });
    const dialog = page.getByRole('dialog');
    await button(page, 'Retry all').click();
    await shows(dialog.locator('tbody tr'), 'orders group paused 1');
    await button(dialog, 'Go back').click();
    await go(page, 'failures', { since: 'ever', error: 'wrong' });
    await shows(page.locator('main'), /wrong/);
    await button(page, 'Retry all').click();
    await shows(dialog.locator('tbody tr'), 'orders 1');
    await button(dialog, 'Go back').click();

    await go(page, 'messages', { queue, state: 'dead', group: 'search' });
    await button(page, 'Redrive').click();
    await confirm(page, 'Redrive 1 message', /1 message was redriven\.\s+BEGIN/);
    await go(page, 'messages', { queue, state: 'dead', group: 'billing' });
    await shows(page.locator('main tbody tr').last(), /down/);
    await button(page, 'Redrive').click();
    await confirm(page, 'Redrive 1 message', /The group "billing" is paused, so nothing runs in it until you resume it/);
  },

  async 'a schedule whose group is paused is neither healthy nor without a consumer'({ api }) {
    const verdict = async () => (await api('tasks')).answer.schedules[0].verdict;
    await sql('CREATE FUNCTION public.nothing(p jsonb) RETURNS int RETURN 1');
    atEnd(() => sql('DROP FUNCTION public.nothing'));
    await sql(`SELECT handler_set('orders', 'nothing'), handler_set('orders', 'nothing', consumer_group => 'billing');
      SELECT schedule_set('orders', 'nightly', '1000 days', '1'), schedule_run('orders', 'nightly')`);
    await becomes(verdict, 'healthy');
    await pause('billing');
    assert.equal(await verdict(), 'pops paused');
    await sql("SELECT schedule_run('orders', 'nightly')");
    const page = await open('handlers');
    await shows(rows(page, 'Handlers').first(), /^held orders billing .* Held: its consumer group is paused/);
    await shows(rows(page, 'Schedules'), /^pops paused orders nightly/);

    await sql("SELECT queue_resume('orders', 'pop', consumer_group => 'billing')");
    await becomes(verdict, 'healthy');

    // Nobody has ever asked for this group's messages.
    await sql("SELECT queue_subscribe('orders', 'search')");
    await pause('search');
    await sql("SELECT schedule_run('orders', 'nightly')");
    assert.equal(await verdict(), 'pops paused');
    await sql("SELECT queue_resume('orders', 'pop', consumer_group => 'search')");
    assert.equal(await verdict(), 'no consumer');
  },
});
