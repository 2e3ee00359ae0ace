// An action changes exactly the rows that its list shows, and one that reports no change has made none.
// The first tests fill a queue at random, with jobs in every state in each of three groups, and run each action under each filter.
'use strict';

const assert = require('node:assert/strict');
const { atEnd, button, confirm, dialogOf, fill, go, kill, link, open, panel, run, shows, sql, startConsole } = require('./support');

const queue = 'jobs';
const GROUPS = ['', 'billing', 'search'];
const PARTITIONS = ['ann', 'bob', ''];
const ERRORS = ['no route to :6379', 'no route to :5432', 'declined'];
const LATER = '2100-01-01T00:00:00.000Z';

/** What becomes of a job in one group, and its state then. A `revived` job is a dead letter that was rescheduled. */
const FATES = { released: 'ready', leased: 'leased', retrying: 'retrying', postponed: 'delayed', revived: 'delayed', paused: 'paused', dead: 'dead', done: null };

/** The states for which each action is offered, and what it leaves of a row. */
const ACTIONS = {
  delete: { states: ['ready', 'leased', 'retrying', 'delayed', 'paused', 'dead'], leaves: undefined },
  reject: { states: ['ready', 'leased', 'retrying', 'delayed', 'paused'], leaves: 'dead', more: { skip_unaffected: true } },
  reschedule: { states: ['ready', 'leased', 'retrying', 'delayed', 'dead'], leaves: 'later', more: { at: LATER, skip_unaffected: true } },
  run: { states: ['retrying', 'delayed', 'paused'], leaves: 'ready', more: { skip_unaffected: true } },
  redrive: { states: ['dead'], leaves: 'ready' },
};

let seed = Number(process.env.QLOG_SEED);
function random() {
  seed = seed * 48271 % 2147483647;
  return seed / 2147483647;
}
const oneOf = (list) => list[Math.floor(random() * list.length)];
const shuffled = (list) => list.map((each) => [random(), each]).sort(([a], [b]) => a - b).map(([, each]) => each);
const query = (params) => new URLSearchParams(params).toString();
const rows = (page, name) => panel(page, name).locator('tbody tr');

const create = (name) => sql(`SELECT queue_drop('${name}', true); COMMIT;
  SELECT queue_create('${name}', '{"lease": "1 h", "partition_concurrency": 100}'); SELECT queue_subscribe('${name}', 'billing'), queue_subscribe('${name}', 'search')`);

/**
 * Makes the queue anew. Returns a line for each message that its lists must show, with the `groups` whose rows it stands for.
 * Each group gets each fate twice, and all groups share three delayed pushes.
 */
async function stage(name) {
  const fates = [...Object.keys(FATES), ...Object.keys(FATES)];
  const jobs = Array.from({ length: fates.length + 3 }, (_, n) => ({ n: 10 + n, partition: oneOf(PARTITIONS), is_shared: n >= fates.length }));
  await create(name);
  const ids = (await sql(`SELECT queue_push($1::text, n::text, partition, delay => CASE WHEN is_shared THEN interval '1 h' ELSE '0' END)
    FROM json_to_recordset($2) AS jobs (n int, partition text, is_shared boolean)`, name, JSON.stringify(jobs))).split(' ');
  jobs.forEach((job, i) => Object.assign(job, { queue: name, id: ids[i] }));

  const own = GROUPS.flatMap((group) => shuffled(fates).map((fate, i) => ({ ...jobs[i], group, groups: [group], fate, state: FATES[fate], error: oneOf(ERRORS) })));
  const plan = `json_to_recordset('${JSON.stringify(own)}') AS plan (id uuid, "group" text, fate text, error text)`;
  await sql(`CREATE TEMP TABLE held AS WITH popped AS MATERIALIZED (
      SELECT name AS "group", message_id AS id, lease_id FROM unnest('{"", billing, search}'::text[]) AS name, generate_series(1, ${fates.length}) AS n,
        queue_pop('${name}', 1 + 0 * n, name))
    SELECT * FROM popped JOIN ${plan} USING (id, "group"); COMMIT;
    SELECT CASE fate WHEN 'released' THEN queue_release(lease_id) WHEN 'postponed' THEN queue_release(lease_id, delay => '1 h')
      WHEN 'retrying' THEN queue_nack(lease_id, NULL, '1 h', error) WHEN 'done' THEN queue_ack(lease_id)
      ELSE queue_reject(lease_id, reason => error) END FROM held WHERE fate NOT IN ('leased', 'paused'); COMMIT;
    UPDATE qlog_messages SET visible_at = CASE state WHEN 'dead' THEN now() + '1 h' ELSE 'infinity' END
    WHERE queue = '${name}' AND concat(message_id, consumer_group) = ANY (ARRAY(SELECT concat(id, "group") FROM held WHERE fate IN ('revived', 'paused')));
    DROP TABLE held`);
  return [...own.filter((line) => line.state), ...jobs.filter((job) => job.is_shared).map((job) => ({ ...job, groups: GROUPS, state: 'delayed' }))];
}

const namesOf = (line) => line.groups.map((group) => `${line.queue}:${line.n}:${group}`);

/** The rows that these lines leave, if the `changed` ones come to the state `leaves`. */
const expected = (lines, changed = [], leaves = undefined) => lines.flatMap((line) => {
  const state = changed.includes(line) ? leaves : line.state;
  return state ? namesOf(line).map((name) => `${name}:${state}`) : [];
}).sort();

/** All rows of all queues. One that is due counts as ready, and one that was rescheduled by an action as `later`. */
const actual = async () => (await sql(`SELECT concat_ws(':', queue, payload, consumer_group,
  CASE WHEN visible_at = $1 THEN 'later' WHEN visible_at <= now() THEN 'ready' ELSE state END) FROM qlog_messages`, LATER)).split(' ').sort();

/** Each filter takes its values from a line, so that it matches something. It returns its fields, and the test for a line. */
const FILTERS = {
  all: () => [{}, () => true],
  group: ({ groups }, group = oneOf(groups)) => [{ group }, (line) => line.groups.includes(group)],
  partition: ({ partition }) => [{ key: partition }, (line) => line.partition === partition],
  id: ({ id }) => [{ id }, (line) => line.id === id],
  text: ({ n }) => [{ text: String(n % 10) }, (line) => String(line.n).includes(String(n % 10))],
  reason: ({ error }) => [{ reason: error.replace(/\d+/, '#') }, (line) => line.error.replace(/\d+/, '#') === error.replace(/\d+/, '#')],
};

/** `selection` stands for ticking some of the listed lines. */
const COMBINATIONS = ['all', 'group', 'partition', 'id', 'text', 'reason', 'group partition', 'group id', 'all selection', 'group selection'];

async function check(at, others, kind, state, combination) {
  const lines = await stage(queue);
  const model = oneOf(lines.filter((line) => line.state === state));
  const filters = combination.split(' ').flatMap((name) => (FILTERS[name] ? [FILTERS[name](model)] : []));
  const filter = Object.assign({ queue, state }, ...filters.map(([fields]) => fields));
  const listed = lines.filter((line) => line.state === state && filters.every(([, matches]) => matches(line)));
  const selected = combination.endsWith('selection') ? shuffled(listed).slice(0, Math.ceil(listed.length / 2)) : undefined;
  const groupOf = (line) => filter.group ?? line.groups[0];
  const what = `${kind} of ${JSON.stringify(filter)}${selected ? ' with a selection' : ''}, QLOG_SEED=${process.env.QLOG_SEED}`;

  // A message that has not entered its partition cannot become a dead letter.
  const chosen = selected ?? listed;
  const changed = chosen.filter((line) => kind !== 'reject' || !(line.is_shared || line.fate === 'revived'));
  const { leaves, more } = ACTIONS[kind];
  const shown = (await at.api(`messages?${query(filter)}`)).answer.rows;
  const dialog = await dialogOf(at, { kind, target: { filter, picked: selected?.map((line) => ({ id: line.id, group: groupOf(line) })) }, ...more });
  const job = await dialog.confirm();
  assert.deepEqual(await actual(), expected([...lines, ...others], changed, leaves), `the rows after ${what}: ${JSON.stringify(job.problem ?? job.state)}`);
  assert.deepEqual([dialog.count, job.touched, dialog.unaffected?.early ?? 0], [changed.length, changed.length, chosen.length - changed.length], `the counts of ${what}`);
  assert.equal(dialog.warnings.find(({ code }) => code === 'shared')?.messages ?? 0,
    filter.group === undefined ? 0 : changed.filter((line) => line.is_shared).length, `the warning of ${what}`);
  assert.deepEqual(shown.map((row) => `${row.excerpt} ${row.consumer_group} ${row.shared !== undefined}`).sort(),
    listed.flatMap((line) => (filter.group === undefined ? line.groups : [filter.group]).map((group) => `${line.n} ${group} ${line.is_shared}`)).sort(), `the list of ${what}`);
}

const underEachFilter = (kind, state) => async (at) => {
  const others = await stage('other');
  for (const combination of COMBINATIONS.filter((each) => each !== 'reason' || state === 'dead')) await check(at, others, kind, state, combination);
};

/** Lets billing reject the jobs 1 and 2, and search the job 2. They are then rescheduled, for one and for two hours. */
async function reviveLetters() {
  await create(queue);
  await fill(queue, 1, 2);
  await sql("SELECT FROM queue_pop('jobs', 2, auto_ack => true); SELECT FROM queue_pop('jobs', 1, 'search', auto_ack => true)");
  await kill(queue, 2, 'declined', 'billing');
  await kill(queue, 1, 'declined', 'search');
  await sql("UPDATE qlog_messages SET visible_at = now() + CASE consumer_group WHEN 'billing' THEN interval '3 h' ELSE '5 h' END");
}

const payloadsAndStates = () => sql('SELECT consumer_group, payload, state FROM qlog_messages ORDER BY 1, payload::text');

run({
  ...Object.fromEntries(Object.entries(ACTIONS).flatMap(([kind, { states }]) =>
    states.map((state) => [`${kind} changes exactly the listed ${state} messages, under each filter`, underEachFilter(kind, state)]))),

  async 'a retry of failures changes exactly the listed letters, under each filter'(at) {
    for (const names of [[], ['text'], ['queue'], ['text', 'queue']]) {
      const lines = [...await stage(queue), ...await stage('other')];
      const letters = lines.filter((line) => line.state === 'dead' && line.error.startsWith('no route'));
      const model = oneOf(letters);
      const filter = { error: 'no route to :#', ...Object.fromEntries(names.map((name) => [name, name === 'text' ? model.error.slice(-5) : model.queue])) };
      const listed = letters.filter((line) => line.error.includes(filter.text ?? '') && line.queue === (filter.queue ?? line.queue));
      const { newest } = (await at.api(`failed-jobs?${query(filter)}`)).answer;
      assert.deepEqual(newest?.map((row) => `${row.queue}:${row.excerpt}:${row.consumer_group}`).sort(), listed.flatMap(namesOf).sort(), query(filter));
      const dialog = await dialogOf(at, { kind: 'retry-failures', ...filter });
      assert.deepEqual([dialog.count, (await dialog.confirm()).touched, await actual()], [listed.length, listed.length, expected(lines, listed, 'ready')], query(filter));
    }
  },

  async 'a purge takes every row of its queue, and no other'(at) {
    const [lines, others] = [await stage(queue), await stage('other')];
    const dialog = await dialogOf(at, { kind: 'purge', queue });
    assert.deepEqual([dialog.count, (await dialog.confirm()).touched, await actual()], [expected(lines).length, expected(lines).length, expected(others)]);
  },

  async 'the page names the group of each delayed message, and deletes only those of the chosen group'() {
    await reviveLetters();
    await sql("SELECT queue_push('jobs', '3', delay => '7 h')");
    const page = await open('message', { queue, id: await sql("SELECT DISTINCT message_id FROM qlog_messages WHERE payload::text = '2'") });
    await shows(page.locator('.copy'), /^delayed in the group billing · 0 attempts · due in 3 h [^/]*\/ delayed in the group search · 0 attempts · due in 5 h [^/]*$/);
    await go(page, 'messages', { queue, state: 'delayed' });
    await shows(rows(page, 'Messages'), /^(. billing [^/]* in 3 h \/ |2 search [^/]* in 5 h \/ ){3}3 all groups [^/]* in 7 h$/);
    await shows(link(page, /^Delayed/), 'Delayed 4');

    await page.getByLabel('Group').selectOption({ label: 'search' });
    await shows(rows(page, 'Messages'), /^2 search [^/]*\/ 3 all groups [^/]*$/);
    await button(page, 'Delete').click();
    await shows(page.locator('.warning'), /^1 message: All groups share .* changes for the other groups too/);
    await confirm(page, 'Delete 2 messages', /2 messages were deleted/);
    assert.equal(await payloadsAndStates(), 'billing|1|delayed billing|2|delayed');
  },

  async 'a message that cannot become a dead letter lacks the button, or is left out'({ act }) {
    await reviveLetters();
    const page = await open('messages', { queue, state: 'delayed' });
    const actions = page.getByRole('group', { name: 'Actions' }).getByRole('button');
    await shows(panel(page, 'Messages'), /cannot become a dead letter before it is due/);
    await shows(actions, 'Run now / Reschedule / Delete');
    const { problem } = await act({ kind: 'reject', target: { filter: { queue, state: 'delayed' } } }, 3);
    assert.deepEqual([problem.kind, problem.title], ['failed', 'PostgreSQL refuses this']);

    await fill(queue, 3, 3);
    await sql("SELECT queue_release(lease_id, delay => '1 h') FROM queue_pop('jobs', 1, 'search')");
    await button(page, 'Refresh now').click();
    await button(page, 'Make a dead letter').click();
    await shows(page.getByRole('dialog'), /1 delayed message of jobs will be moved.* 3 messages are left out/);
    await confirm(page, 'Give up 1 message', /1 message was moved/);
    assert.equal(await sql("SELECT consumer_group, payload FROM qlog_messages WHERE state = 'dead'"), 'search|3');
  },

  async 'no button is offered that the kind of queue would refuse'(at) {
    await sql(`SELECT queue_create('archive'), queue_create('log', '{"numbered": true}'); SELECT queue_unsubscribe('archive', '')`);
    await fill('archive', 1, 1);
    await fill('log', 1, 1, 'ann');
    const page = await open('messages', { queue: 'archive' });
    await shows(panel(page, 'Messages'), /the queue has no consumer group\. All ready messages Reschedule Delete/);
    await go(page, 'queue', { queue: 'log' });
    await shows(rows(page, 'Busiest partitions'), /^ann 1 (?!.*Pause)/);
    assert.equal((await dialogOf(at, { kind: 'pause-key', queue: 'log', key: 'ann' })).detail, 'The queue is numbered.');
  },

  async 'a resume that comes second leaves a back-off alone'(at) {
    for (const [action, side] of [[{ kind: 'resume', side: 'both' }, "'both'"], [{ kind: 'resume-group', group: 'billing' }, "'pop', consumer_group => 'billing'"]]) {
      await create(queue);
      await fill(queue, 1, 2);
      await sql(`SELECT queue_pause('jobs', ${side})`);
      const dialog = await dialogOf(at, { ...action, queue, skip_unaffected: true });
      await sql(`SELECT queue_resume('jobs', ${side})`);
      await sql("SELECT queue_back_off(lease_id, retry_after => '1 h') FROM queue_pop('jobs', 1, 'billing')");
      const afresh = await dialogOf(at, { ...action, queue, skip_unaffected: true });
      for (const job of [await afresh.confirm(), await dialog.confirm()]) {
        assert.deepEqual([job.answer, await sql("SELECT count(*) FROM queue_pop('jobs', 1, 'billing')")], ['unchanged', '0'], action.kind);
        assert.match(job.sql, /ROLLBACK;$/);
      }
    }
  },

  async 'the cancel of a flow takes no member that its dialog has not counted'() {
    await sql('CREATE EXTENSION qlog_jobs');
    atEnd(() => sql('DROP EXTENSION qlog_jobs'));
    const at = await startConsole();
    const flow = await sql("SELECT flow FROM flow_open('after') AS flow, flow_push(flow, 'jobs', '1')");
    const dialog = await dialogOf(at, { kind: 'cancel-flow', flow });
    await sql("SELECT flow_push($1::uuid, 'jobs', '2')", flow);
    assert.deepEqual([(await dialog.confirm()).problem?.title, await payloadsAndStates()], ['More messages match than were counted', '|1|ready |2|ready']);
    assert.equal((await (await dialogOf(at, { kind: 'cancel-flow', flow })).confirm()).state, 'done');
    assert.equal(await sql('SELECT state FROM job_flows'), 'cancelled');
  },

  async 'the page of an error keeps the text and the queue, and so do its links and its retry'() {
    for (const [name, n, port] of [['mail', 1, 6379], ['mail', 2, 5432], ['sync', 3, 6379], ['sync', 4, 5432]]) {
      await fill(name, n, n);
      await kill(name, 1, `no route to :${port}`);
    }
    const page = await open('failures', { since: 'ever', text: ':6379' });
    await shows(rows(page, 'Errors'), /^2 no route to :# /);
    await link(page, 'no route to :#').click();
    await shows(panel(page, 'One error'), /2 dead letters in 2 queues, of any age, whose error contains :6379/);
    await link(page, 'sync').click();
    await button(page, 'Retry all in this queue').click();
    await shows(page.getByRole('dialog'), /Dead letters in sync, of any age, whose error contains :6379 1 dead letter in 1 queue/);
    await confirm(page, 'Retry 1 job', /1 job was retried/);
    assert.equal(await sql("SELECT payload FROM qlog_messages WHERE state = 'ready'"), '3');
    await link(page, 'Back to all errors').click();
    await shows(rows(page, 'Errors'), /^1 no route to :# in mail /);
  },

  async "a finding about one group leads to that group's messages"() {
    await create(queue);
    await fill(queue, 1, 1);
    for (const group of ['billing', 'search']) await kill(queue, 1, 'declined', group);
    const page = await open('queue', { queue });
    await page.getByText('1 more like this').click();
    await link(panel(page, 'Findings').locator('p', { hasText: /^billing: 1 dead/ }), 'See the dead letters').click();
    await shows(rows(page, 'Messages'), /^1 declined billing [^/]*$/);
  },
});
