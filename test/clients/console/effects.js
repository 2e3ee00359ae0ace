// An action does exactly what its dialog says, or is refused. The database is the judge.
'use strict';

const assert = require('node:assert/strict');
const { atEnd, becomes, button, comesToShow, confirm, connect, dialogOf, fill, go, kill, link, open, panel, please, run, shows, sql, startConsole } = require('./support');

const queue = 'jobs';
const create = (options = {}) => sql('SELECT queue_create($1, $2::jsonb)', queue, JSON.stringify({ lease: '1 h', consumed_retention: '1 day', ...options }));
const idOf = (payload) => sql("SELECT message_id FROM qlog_messages WHERE queue = 'jobs' AND payload::text = $1 LIMIT 1", String(payload));
const nack = (group = '') => sql("SELECT queue_nack(lease_id, NULL, '10 min', 'declined') FROM queue_pop('jobs', 1, $1)", group);
const pop = (group = '') => sql("SELECT payload FROM queue_pop('jobs', 99, $1, max_partitions => 9, auto_ack => true)", group);

async function picture(page, name) {
  if (process.env.QLOG_SCREENSHOTS) await page.screenshot({ path: `${process.env.QLOG_SCREENSHOTS}/${name.replace(/\W+/g, '-')}.png` });
}

/** The messages in their order, each with its group, payload, state, steps, ttl and header of a flow. A retry that need not wait is `due`. */
const messages = () => sql(`
  SELECT concat_ws(':', nullif(consumer_group, ''), payload, CASE WHEN state = 'retrying' AND visible_at <= now() THEN 'due' ELSE state END,
    (SELECT string_agg(name, ':') FROM job_steps(queue, message_id, consumer_group)), CASE WHEN expires_at < now() + '30 min' THEN 'ttl' END,
    CASE WHEN headers->>'qlog_flow' IS NOT NULL THEN 'member' END)
  FROM qlog_messages WHERE queue = 'jobs' ORDER BY consumer_group, "position", payload::text`);

/** Each situation pushes the jobs 1 and 2. The actions are taken on job 1 of the default group. */
const SITUATIONS = {
  'member of a flow': "SELECT flow_push_batch(flow_open('after', on_failure => 'stop'), 'jobs', '{1, 2}')",
  'long job': `SELECT queue_push_batch('jobs', '{1, 2}'::text[]); COMMIT;
    CREATE TEMP TABLE held AS SELECT * FROM queue_pop('jobs'); COMMIT;
    SELECT job_step(lease_id, message_id, 'paid') FROM held; COMMIT;
    SELECT queue_release(lease_id) FROM held; DROP TABLE held`,
  'ordered key': "SELECT queue_push('jobs', n::text, 'ann') FROM generate_series(1, 2) AS n",
  'ttl': "SELECT queue_push('jobs', n::text, ttl => '30 min') FROM generate_series(1, 2) AS n",
  'two groups': "SELECT queue_subscribe('jobs', 'audit'); COMMIT; SELECT queue_push_batch('jobs', '{1, 2}'::text[])",
};

/** With `leased`, both jobs are in one lease. */
const STATES = {
  ready: () => undefined,
  retrying: () => nack(),
  leased: () => sql("SELECT FROM queue_pop('jobs', 2)"),
  dead: () => kill(queue, 1, 'declined'),
  finished: () => sql("SELECT job_ack(lease_id, message_id) FROM queue_pop('jobs')"),
};

const STOPS = /^1 message: A member of an open flow will count as (lost|failed)\. The flow then stops/;
const BEYOND_TTL = { refusal: /A message cannot wait beyond its time to live/ };
const HIDDEN_FLOW = { refusal: /This may stop a flow that this role does not see/ };
const correct = { says: /goes behind the messages that wait/, confirm: 'Run the corrected message' };

/**
 * For each action and state of job 1, what each situation leaves after the upkeep of flows. A cell may also have what the dialog must
 * warn of, and else it must warn of nothing. After a refusal, all must be as before.
 */
const TABLE = [
  ['Run now', 'retrying', { confirm: 'Run 1 message' }, {
    'member of a flow': '1:due:member 2:ready:member',
    'long job': '1:due:paid 2:ready',
    'ordered key': '1:due 2:ready',
    'ttl': '1:due:ttl 2:ready:ttl',
    'two groups': '1:due 2:ready audit:1:ready audit:2:ready',
  }],
  ['Reschedule', 'ready', { confirm: 'Reschedule 1 message' }, {
    'member of a flow': '2:ready:member 1:delayed:member',
    'long job': '1:delayed:paid 2:ready',
    'ordered key': ['2:ready 1:delayed', /is overtaken by the later ones, if no group has received it yet/],
    'ttl': BEYOND_TTL,
    'two groups': '1:delayed 2:ready audit:1:ready audit:2:ready',
  }],
  ['Reschedule', 'leased', { confirm: 'Reschedule 1 message' }, {
    'member of a flow': '1:delayed:member 2:leased:member',
    'long job': '1:delayed:paid 2:leased',
    'ordered key': ['1:delayed 2:ready', /holds up the later ones until then\. \/ 1 message: .*leave their lease too/],
    'ttl': BEYOND_TTL,
    'two groups': '1:delayed 2:leased audit:1:ready audit:2:ready',
  }],
  ['Delete', 'retrying', { confirm: 'Delete 1 message' }, {
    'member of a flow': ['', STOPS],
    'long job': '2:ready',
    'ordered key': '2:ready',
    'ttl': '2:ready:ttl',
    'two groups': '2:ready audit:1:ready audit:2:ready',
  }],
  ['Cancel job', 'leased', { confirm: 'Cancel 1 message' }, {
    'member of a flow': ['', STOPS],
    'long job': '2:leased',
    'ordered key': '2:leased',
    'ttl': '2:leased:ttl',
    'two groups': '2:leased audit:1:ready audit:2:ready',
  }],
  ['Make a dead letter', 'retrying', { confirm: 'Give up 1 message' }, {
    'member of a flow': ['1:dead:member', STOPS],
    'long job': '1:dead:paid 2:ready',
    'ordered key': '1:dead 2:ready',
    'ttl': '1:dead 2:ready:ttl',
    'two groups': '1:dead 2:ready audit:1:ready audit:2:ready',
  }],
  ['Make a dead letter', 'ready', { confirm: 'Give up 1 message' }, {
    'member of a flow': ['1:dead:member', STOPS],
    'ordered key': '1:dead 2:ready',
    'two groups': '1:dead 2:ready audit:1:ready audit:2:ready',
  }],
  ['Make a dead letter', 'leased', { confirm: 'Give up 1 message' }, {
    'long job': '1:dead:paid 2:leased',
    'ordered key': '1:dead 2:leased',
  }],
  ['Correct and run', 'retrying', correct, {
    'member of a flow': { refusal: /A member of an open flow cannot be corrected/ },
    'long job': ['2:ready 9:ready', /The steps would be repeated/],
    'ordered key': { refusal: /A correction would change the order of the partition/ },
    'ttl': '2:ready:ttl 9:ready:ttl',
    'two groups': ['2:ready 9:ready audit:1:ready audit:2:ready audit:9:ready', /Other groups would do this job twice/],
  }],
  ['Correct and run', 'dead', correct, {
    'member of a flow': { refusal: /A member of an open flow cannot be corrected/ },
    'ordered key': '2:ready 9:ready',
    'ttl': '2:ready:ttl 9:ready',
  }],
  ['Redrive', 'dead', { says: /behind the messages that wait/, confirm: 'Redrive 1 message' }, {
    'member of a flow': '2:ready:member 1:ready:member',
    'long job': '2:ready 1:ready:paid',
    'ordered key': '2:ready 1:ready',
    'ttl': '2:ready:ttl 1:ready',
    'two groups': '2:ready 1:ready audit:1:ready audit:2:ready',
  }],
  ['Run again', 'finished', { says: /no time to live, and is no member of a flow.*Every group gets the job/, confirm: 'Push it again' }, {
    'member of a flow': '2:ready:member 1:ready',
    'long job': '2:ready 1:ready',
    'ordered key': '2:ready 1:ready',
    'ttl': '2:ready:ttl 1:ready',
  }],
  ['Purge', 'leased', { says: /also running jobs/, confirm: /^Delete \d messages$/ }, {
    'member of a flow': ['', /^2 messages: A member of an open flow will count as lost/],
    'long job': '',
    'two groups': '',
  }],
  ['End lease', 'leased', { view: 'queue', confirm: 'Give back 2 messages' }, {
    'member of a flow': '1:ready:member 2:ready:member',
    'long job': '1:ready:paid 2:ready',
    'ordered key': '1:ready 2:ready',
    'ttl': '1:ready:ttl 2:ready:ttl',
    'two groups': '1:ready 2:ready audit:1:ready audit:2:ready',
  }],
];

/** Lets the page forget what it has read, so that it offers nothing of the last case. That costs less than loading it again. */
async function visit(page, view, params) {
  await go(page, 'server');
  await page.getByRole('heading', { name: 'Server', exact: true }).waitFor();
  await page.clock.fastForward(600_000);
  await page.clock.setSystemTime(Date.now());
  await go(page, view, params);
}

/** Takes the action of a row in the browser, and checks what its dialog says. */
async function inBrowser(page, [title, state, { view = 'message', says = /./, confirm: verb }], situation, id, { refusal, warning }) {
  await visit(page, view, view === 'message' ? { queue, id } : { queue });
  await button(page, title).first().click();
  const dialog = page.getByRole('dialog');
  if (title === 'Correct and run') {
    await dialog.getByRole('textbox').fill('9');
    if (situation === 'two groups') await dialog.getByLabel('Send it to them too').check();
  }
  if (refusal) {
    await shows(dialog.getByRole('alert'), refusal);
    await picture(page, `${title} ${state} ${situation}`);
    assert(await dialog.locator('[type=submit]').isDisabled());
    return page.keyboard.press('Escape');
  }
  await becomes(() => button(dialog, verb).isEnabled(), true);
  await shows(dialog, says);
  await shows(dialog.locator('.warning, [role=alert]'), warning ?? '');
  if (warning) await picture(page, `${title} ${state} ${situation}`);
  return confirm(page, verb, /^(?!.*Nothing was changed)/s);
}

/** Sends the requests that the page would send for that action, which costs much less. */
async function byRequests(at, [title, state], situation, id, { refusal, warning }) {
  const target = only(state, id);
  const dialog = await dialogOf(at, {
    'Run now': { kind: 'run', target, skip_unaffected: true },
    'Reschedule': { kind: 'reschedule', target, at: inAnHour(), skip_unaffected: true },
    'Delete': { kind: 'delete', target },
    'Cancel job': { kind: 'delete', target },
    'Make a dead letter': { kind: 'reject', target },
    'Correct and run': correctionOf(id, situation === 'two groups' ? ['audit'] : []),
    'Redrive': { kind: 'redrive', target },
    'Run again': { kind: 'run-again', queue, id },
    'Purge': { kind: 'purge', queue },
    'End lease': { kind: 'release', queue, lease: await sql('SELECT lease_id FROM qlog_leases') },
  }[title]);
  if (refusal) return assert.match(dialog.title ?? 'no refusal', refusal);
  const said = dialog.warnings?.map(({ messages: n, text }) => (n ? `${n} message${n > 1 ? 's' : ''}: ${text}` : text)).join(' / ') ?? dialog.title;

  // The page itself has the warnings of a correction.
  assert.match(said, title === 'Correct and run' ? /^$/ : warning ?? /^$/);
  const job = await dialog.confirm();
  return assert.deepEqual([job.state, job.problem], ['done', undefined]);
}

/** `setting` may have the `options` of the queue, a role to `grant` it to, and a function that gives the cell which `differs` from the table. */
async function tryTable(take, { options, grant, differs } = {}) {
  for (const row of TABLE) {
    const [title, state, , cells] = row;
    for (const [situation, usual] of Object.entries(cells)) {
      const cell = differs?.(title, state, situation, usual) ?? usual;
      const [after, warning] = cell.refusal ? [] : [cell].flat();
      try {
        await sql('SELECT count(queue_drop(queue)) FROM qlog_queues');
        await create(options);
        if (grant) await grantAll(grant);
        for (const statements of SITUATIONS[situation].split('COMMIT;')) await sql(statements);
        const id = await idOf(1);
        await STATES[state]();
        const before = await messages();
        await take(row, situation, id, { refusal: cell.refusal, warning });
        if (!cell.refusal) await sql('CALL job_upkeep()');
        await becomes(messages, after ?? before);
      } catch (error) {
        throw new Error(`${title}, ${state}, ${situation}: ${error.stack}`, { cause: error });
      }
    }
  }
}

/** Only a release run repeats the table in the browser. */
async function tryTableAgain(at, setting) {
  const page = process.env.QLOG_RELEASE_RUN && await open('server', {}, { at, clock: true });
  await tryTable((...cell) => (page ? inBrowser(page, ...cell) : byRequests(at, ...cell)), setting);
}

const grantAll = (role) => sql("SELECT count(queue_grant('jobs', $1::regrole, privilege)) FROM unnest('{push, pop, manage}'::text[]) AS privilege", role);

/** Returns a console of a new role without privileges. */
async function asOperator() {
  await sql('CREATE ROLE operator LOGIN');
  atEnd(() => sql('DROP OWNED BY operator; DROP ROLE operator'));
  return startConsole(['user=operator']);
}

const only = (state, id, group = '') => ({ filter: { queue, state }, picked: [{ id, group }] });
const correctionOf = (id, also = []) => ({ kind: 'correct', queue, id, payload: { format: 'json', text: '9' }, also });
const inAnHour = () => new Date(Date.now() + 3_600_000).toISOString();

/** Lets job 1 die in both groups, sends one letter back to all groups, and lets it die again. The group "audit" then has two letters. */
async function dieTwice() {
  await sql('SELECT count(queue_drop(queue)) FROM qlog_queues');
  await create();
  await sql("SELECT queue_subscribe('jobs', 'audit')");
  await fill(queue, 1, 1);
  for (const group of ['', 'audit']) await kill(queue, 1, 'down', group);
  await sql("SELECT queue_redrive('jobs', only_group => false)");
  for (const group of ['', 'audit']) await kill(queue, 1, 'down', group);
  assert.equal(await messages(), '1:dead audit:1:dead audit:1:dead');
}

run({
  async 'each action does what the table says'() {
    const page = await open('server', {}, { clock: true });
    await tryTable((...cell) => inBrowser(page, ...cell));
  },

  async 'a role that has one queue gets what the table says, and cannot harm a flow that it does not see'() {
    const ofMembers = {
      'Delete': HIDDEN_FLOW, 'Cancel job': HIDDEN_FLOW, 'Make a dead letter': HIDDEN_FLOW, 'Purge': HIDDEN_FLOW,
      'Correct and run': { refusal: /A member of a flow that this role does not see cannot be corrected/ },
    };
    await tryTableAgain(await asOperator(), {
      grant: 'operator',
      differs(title, state, situation, usual) {
        if (situation !== 'member of a flow') return undefined;
        return title === 'Reschedule' ? [usual, /if its flow has an earlier deadline\.$/] : ofMembers[title];
      },
    });
  },

  async 'a numbered queue gets what the table says, but counts a delivery that is rescheduled'(at) {
    await tryTableAgain(at, {
      options: { numbered: true },
      differs(title, state, situation, usual) {
        if (title !== 'Reschedule' || usual.refusal) return undefined;
        if (state === 'ready') return { 'member of a flow': '1:delayed:member 2:ready:member', 'ordered key': ['1:delayed 2:ready', /holds up the later ones until then\.$/] }[situation];
        return [situation === 'ordered key' ? '1:retrying 2:leased' : usual.replace('delayed', 'retrying'), /the running delivery counts as an attempt\.$/];
      },
    });
  },

  async 'in a numbered queue, a job on its last attempt is not rescheduled into the dead letters'(at) {
    const lease = () => sql("SELECT lease_id FROM queue_pop('jobs')");
    await create({ numbered: true });
    await fill(queue, 1, 1);
    const id = await idOf(1);
    const reschedule = { kind: 'reschedule', target: { filter: { queue, state: 'leased' } }, at: new Date().toISOString() };
    for (let attempt = 1; attempt <= 3; attempt++) {
      await lease();
      assert.equal((await (await dialogOf(at, reschedule)).confirm()).touched, 1);
    }
    const last = await lease();
    assert.equal((await dialogOf(at, reschedule)).detail, `${id} 1 has had attempt 4`);
    assert.match((await at.act(reschedule, 1)).problem.title, /does not run again after its last attempt/);
    assert.equal((await (await dialogOf(at, { kind: 'release', queue, lease: last })).confirm()).touched, 1);
    assert.notEqual(await lease(), '');

    // The step that the refusal advises works.
    await (await dialogOf(at, { kind: 'reject', target: only('leased', id) })).confirm();
    await (await dialogOf(at, { ...reschedule, target: only('dead', id) })).confirm();
    await becomes(pop, '1');
  },

  async 'a reschedule beyond a ttl names the one job that would expire'(at) {
    await create();
    await fill(queue, 1, 2);
    const id = await sql("SELECT queue_push('jobs', '3', ttl => '30 min')");
    const all = { kind: 'reschedule', target: { filter: { queue, state: 'ready' } } };
    assert.match((await dialogOf(at, { ...all, at: inAnHour() })).detail, new RegExp(`^${id} 3 expires at .*$`));
    assert.equal((await (await dialogOf(at, { ...all, at: new Date(Date.now() + 600_000).toISOString() })).confirm()).touched, 3);
  },

  async 'an option that refuses or loses messages says so, and only a resume of the pops ends a back-off'(at) {
    const change = (name, value) => dialogOf(at, { kind: 'options', queue, changes: [{ name, value }] });
    await create();
    await fill(queue, 1, 2);
    for (const [name, value, said] of [
      ['max_bytes', '0', /^Every push will fail\.$/], ['max_bytes', '1', /pushes will fail until/], ['max_bytes', '1 GB', /^$/], ['max_bytes', null, /^$/],
      ['dead_letters', 'false', /will be dropped for good/], ['dead_letters', 'true', /^$/], ['dedup_window', '0', /no longer count as a duplicate/],
      ['replication', 'none', /a failover loses them/], ['consumed_retention', '2 h', /will be removed/], ['consumed_retention', '25 h', /^$/],
    ]) assert.match((await change(name, value)).warnings.map(({ text }) => text).join(), said, `${name} ${value}`);

    await sql("SELECT queue_back_off(lease_id, retry_after => '1 h') FROM queue_pop('jobs')");
    assert.equal((await (await change('lease', '2 h')).confirm()).state, 'done');
    assert.equal((await (await dialogOf(at, { kind: 'pause', queue, side: 'push' })).confirm()).state, 'done');
    const ofPushes = await dialogOf(at, { kind: 'resume', queue, side: 'push' });
    assert.deepEqual([ofPushes.codes, (await ofPushes.confirm()).state, await pop()], [[], 'done', '']);
    assert.equal((await (await dialogOf(at, { kind: 'pause', queue, side: 'pop' })).confirm()).state, 'done');
    const resume = await dialogOf(at, { kind: 'resume', queue, side: 'pop' });
    assert.deepEqual(resume.codes, ['ends back-off']);
    await resume.confirm();
    assert.equal(await pop(), '2');
  },

  async 'the filter on a group holds for delayed messages'(at) {
    await create();
    await sql("SELECT queue_subscribe('jobs', 'audit')");
    await fill(queue, 1, 1);
    await sql("SELECT queue_release(lease_id, delay => '1 h') FROM queue_pop('jobs')");
    const page = await open('messages', { queue, group: 'audit' });
    await link(page, /^Delayed/).click();
    await shows(panel(page, 'Messages'), /No delayed message matches/);
    assert.equal(await panel(page, 'Messages').getByRole('combobox').inputValue(), '=audit');

    await sql("SELECT queue_release(lease_id, delay => '1 h') FROM queue_pop('jobs', 1, 'audit')");
    await sql("SELECT queue_push('jobs', '2', delay => '1 h')");
    const dialog = await dialogOf(at, { kind: 'delete', target: { filter: { queue, state: 'delayed', group: 'audit' } } });
    assert.deepEqual([dialog.count, (await dialog.confirm()).touched, await messages()], [2, 2, '1:delayed']);
  },

  async 'a correction whose dedup id another group still holds is refused before the edit'(at) {
    await create();
    await sql("SELECT queue_subscribe('jobs', 'audit')");
    const id = await sql("SELECT queue_push('jobs', '1', dedup_id => 'once')");
    await kill(queue, 1, 'declined');
    assert.equal((await dialogOf(at, correctionOf(id, ['audit']))).detail, 'The job is still ready in the group "audit".');
    await pop('audit');
    assert.equal((await (await dialogOf(at, correctionOf(id, ['audit']))).confirm()).touched, 1);
  },

  async 'a correction is allowed where neither an order nor a flow is at stake, and keeps the other headers'(at) {
    const correction = async (payload) => (await dialogOf(at, { kind: 'correct', queue, id: await idOf(payload), payload: { format: 'json', text: `${payload}0` }, also: [] })).confirm();
    await create();
    await fill(queue, 1, 1, 'alone');
    await nack();
    assert.equal((await correction(1)).touched, 1);
    await sql("SELECT queue_set('jobs', 'partition_concurrency', '5')");
    await fill(queue, 2, 2, 'alone');
    await nack();
    assert.equal((await correction(10)).touched, 1);
    assert.equal(await pop(), '2 100');

    const flow = await sql("SELECT flow FROM flow_open('after', on_failure => 'continue') AS flow, flow_push(flow, 'jobs', '3', headers => $1::json)", '{"n": 1.10, "odd": "\\u0000"}');
    await kill(queue, 1, 'bad');
    await sql('CALL job_upkeep()');
    assert.equal(await sql('SELECT state FROM job_flows WHERE flow_id = $1', flow), 'finished');
    assert.equal((await correction(3)).touched, 1);
    assert.equal(await sql("SELECT payload, headers FROM queue_pop('jobs')"), '30|{"n": 1.10, "odd": "\\u0000"}');

    await kill('after', 1, 'bad');
    const id = await sql("SELECT message_id FROM qlog_messages WHERE queue = 'after'");
    assert.deepEqual((await dialogOf(at, { kind: 'correct', queue: 'after', id, payload: { format: 'json', text: '1' }, also: [] })).codes, ['follow-up']);
  },

  async 'the correction of a job that is dead in one group and retrying in another names both, and has no ttl'() {
    await create();
    await sql("SELECT queue_subscribe('jobs', 'audit')");
    const id = await sql("SELECT queue_push('jobs', '1', ttl => '30 min')");
    await kill(queue, 1, 'declined');
    await nack('audit');
    assert.equal(await messages(), '1:dead audit:1:retrying:ttl');
    const page = await open('message', { queue, id });
    const dialog = page.getByRole('dialog');
    await button(page, 'Correct and run').first().click();
    await dialog.getByRole('textbox').fill('9');
    await shows(dialog, /2 failed messages will be replaced.* dead in the group default and retrying in the group audit\..* no time to live in any group.*'9'::json/);
    await confirm(page, 'Run the corrected message', /The corrected message was pushed/);
    assert.equal(await messages(), '9:ready audit:9:ready');
  },

  async 'a correction outlasts the last attempt of its job, and an edit takes the last error and its SQL away'() {
    await create({ retry_limit: 1 });
    await fill(queue, 1, 1);
    await nack();
    const page = await open('message', { queue, id: await idOf(1) });
    const dialog = page.getByRole('dialog');
    await button(page, 'Correct and run').click();
    await dialog.getByRole('textbox').fill('8');
    await shows(dialog.getByLabel('SQL', { exact: true }), /'8'::json/);
    await sql('UPDATE qlog_messages SET visible_at = now()');
    const lease = await sql("SELECT lease_id::text FROM queue_pop('jobs')");
    await button(dialog, 'Run the corrected message').click();
    await shows(dialog, /Nothing was changed, because the job is running/);
    assert.equal(await dialog.getByRole('textbox').inputValue(), '8');

    await sql("SELECT queue_nack($1::bigint), queue_pause('jobs', 'push')", lease);
    await becomes(messages, '1:dead');
    await button(dialog, 'Count again').click();
    await button(dialog, 'Run the corrected message').click();
    await shows(dialog, /The queue is paused.*'8'::json.*ROLLBACK/);
    await dialog.getByRole('textbox').press('Control+a');
    await page.keyboard.type('99');
    await shows(dialog, /^(?!.*(The queue is paused|ROLLBACK|'8')).*'99'::json/);
    await sql("SELECT queue_resume('jobs')");
    await confirm(page, 'Run the corrected message', /The corrected message was pushed/);
    assert.equal(await messages(), '99:ready');
  },

  async 'the end of a back-off runs the refused job, and no other retry'() {
    await create({ retry_limit: 1 });
    await fill(queue, 1, 3);
    for (let i = 0; i < 2; i++) await nack();
    await sql("SELECT queue_back_off(lease_id, retry_after => '1 h', reason => 'declined') FROM queue_pop('jobs')");
    const page = await open('message', { queue, id: await idOf(1) });
    await button(page, 'Run now').click();
    await shows(page.locator('.warning'), /A group of this queue backs off/);
    await button(page, 'Go back').click();
    await go(page, 'queue', { queue });
    await button(page, 'End the back-off').click();
    await shows(page.getByRole('dialog'), /The jobs that a service has refused, now 1, will be due at once/);
    await picture(page, 'end the back-off');
    assert.equal(await pop(), '');
    await confirm(page, 'End the back-off', /was ended, and 1 job made due/);
    assert.equal(await pop(), '3');
    assert.equal(await messages(), '1:retrying 2:retrying');
  },

  async 'an option is shown as the server reads it, with its warning, before the commit'({ api, act }) {
    await create();
    await fill(queue, 1, 2);
    const page = await open('options', { queue });
    await page.getByLabel('retention', { exact: true }).fill('30');
    await button(page, 'Save').click();
    await shows(page.getByRole('dialog'), /retention the default 30 s.*Up to 2 unfinished.*PostgreSQL warns: interval for "retention" has no unit, and is taken as seconds/);
    await picture(page, 'options');
    assert.equal(await sql("SELECT options ? 'retention' FROM qlog_queues"), 'f');
    await confirm(page, 'Change 1 option', /The options were changed/);
    assert.equal(await sql("SELECT options->>'retention' FROM qlog_queues"), '30 s');

    // A script that skips the preview gets the warning afterwards.
    assert.match((await act({ kind: 'options', queue, changes: [{ name: 'lease', value: '5' }] }, 0)).warnings[0].text, /has no unit/);
    assert.deepEqual((await api('preview', { kind: 'options', queue, changes: [{ name: 'lease', value: '5 s' }] })).answer.warnings, []);
  },

  async 'a warning that comes only with the action undoes it, until it is confirmed'() {
    await create();
    const page = await open('queue', { queue });
    const dialog = page.getByRole('dialog');
    await button(page, 'Push a message').click();
    await dialog.getByRole('textbox', { name: 'Delay' }).fill('3000');
    await shows(dialog, /'3000'/);
    await button(dialog, 'Push').click();
    await shows(dialog, /PostgreSQL warns: .*has no unit.*There is a new warning.*Nothing was changed/);
    await picture(page, 'new warning');
    assert.equal(await messages(), '');
    await confirm(page, 'Push', /The message was pushed/);
    assert.equal(await messages(), '{}:delayed');
  },

  async 'a key is paused and resumed with a warning of a running job, a ttl and a stale dialog'(at) {
    const key = (kind) => dialogOf(at, { kind, queue, key: 'ann' });
    await create();
    await sql("SELECT queue_push('jobs', '1', 'ann')");
    const stale = await key('pause-key');
    await sql("SELECT FROM queue_pop('jobs')");
    assert.deepEqual([stale.codes, (await stale.confirm()).warnings.map(({ code }) => code), await messages()], [[], ['taken'], '1:leased']);
    assert.equal((await (await key('pause-key')).confirm()).touched, 1);
    assert.equal(await messages(), '1:paused');

    await sql("SELECT queue_push('jobs', '2', 'ann', delay => '1 h', ttl => '2 h')");
    assert.deepEqual((await dialogOf(at, { kind: 'run', target: only('delayed', await idOf(2)) })).codes, ['paused key']);
    await sql("UPDATE qlog_messages SET visible_at = now() WHERE state = 'delayed'");
    await becomes(messages, '1:paused 2:ready');
    assert.deepEqual((await key('pause-key')).codes, ['ttl']);
    assert.equal((await (await key('resume-key')).confirm()).touched, 1);
    assert.equal(await pop(), '1 2');

    await sql("SELECT queue_push('jobs', '3', 'ann', ttl => '2 s')");
    await sql("SELECT queue_pause('jobs', partition => 'ann')");
    await becomes(async () => (await key('resume-key')).codes, ['expired']);
    await (await key('resume-key')).confirm();
    assert.equal(await pop(), '');
  },

  async 'the pause of a key on which a group has caught up is refused at once, with a step that works'(at) {
    await create();
    await sql("SELECT queue_subscribe('jobs', 'audit')");
    await fill(queue, 1, 2, 'ann');
    assert.equal(await pop('audit'), '1 2');
    assert.match((await dialogOf(at, { kind: 'pause-key', queue, key: 'ann', group: 'audit' })).detail, /in this group, so none could hold the pause/);

    const page = await open('queue', { queue });
    const dialog = page.getByRole('dialog');
    await button(panel(page, 'Busiest partitions'), 'Pause partition').click();
    await shows(dialog.getByRole('alert'), /The partition cannot be paused.* or leased in "audit"\. You can pause it in "default"\./);
    assert(await dialog.locator('[type=submit]').isDisabled());
    await button(dialog, 'Go back').click();
    await link(panel(page, 'Busiest partitions'), 'ann').click();
    await panel(page, 'Messages').getByRole('combobox').selectOption({ label: 'default' });
    await button(page, 'Pause partition').click();
    await shows(dialog, /No job of the partition ann in the group default will start/);
    await confirm(page, 'Pause the partition', /The partition was paused/);
    assert.equal(await messages(), '1:paused 2:ready');
  },

  async 'a reschedule warns of retention and of the deadline of a flow, and a delete of flows that the role cannot see'(at) {
    await create({ retention: '30 min' });
    await sql("SELECT flow_push(flow_set(flow_open('after'), deadline => now() + '30 min'), 'jobs', '1')");
    await nack();
    const target = only('retrying', await idOf(1));
    const soon = new Date(Date.now() + 60_000).toISOString();
    assert.deepEqual((await dialogOf(at, { kind: 'reschedule', target, at: inAnHour() })).codes, ['retention', 'deadline']);
    assert.deepEqual((await dialogOf(at, { kind: 'reschedule', target, at: soon })).codes, []);
    assert.deepEqual((await dialogOf(at, { kind: 'delete', target: { filter: target.filter } })).codes, ['flow hold']);

    // A dead letter has failed already, so its delete only gets a warning.
    await sql("SELECT flow_push(flow_open('after'), 'jobs', '2')");
    await kill(queue, 1, 'declined');
    const letter = only('dead', await idOf(2));
    const limited = await asOperator();
    for (const [privilege, refusal, code] of [['manage', /cannot see whether this would stop a flow/, 'unreadable'], ['pop', HIDDEN_FLOW.refusal, 'flow unknown']]) {
      await sql("SELECT queue_grant('jobs', 'operator', $1)", privilege);
      assert.match((await dialogOf(limited, { kind: 'delete', target })).title, refusal);
      assert.deepEqual((await dialogOf(limited, { kind: 'delete', target: letter })).codes, [code]);
    }
    await sql("SELECT queue_grant('after', 'operator', 'push')");
    assert.deepEqual((await dialogOf(limited, { kind: 'delete', target })).codes, ['flow hold']);
  },

  async 'a job that is dead twice in a group runs once there'(at) {
    const filter = { queue, state: 'dead' };
    for (const [actionOn, jobs, after] of [
      [() => ({ kind: 'retry-failures', error: 'down' }), 2, '1:ready audit:1:ready'],
      [() => ({ kind: 'redrive', target: { filter } }), 2, '1:ready audit:1:ready'],
      [(id) => ({ kind: 'reschedule', target: only('dead', id, 'audit'), at: inAnHour() }), 1, '1:dead audit:1:delayed'],
      [(id) => ({ kind: 'restart', queue, id, group: 'audit' }), 1, '1:dead audit:1:ready'],
    ]) {
      await dieTwice();
      const dialog = await dialogOf(at, actionOn(await idOf(1)));
      const { touched, problem } = await dialog.confirm();
      assert.deepEqual([dialog.codes, dialog.count, problem, touched, await messages()], [['twins'], jobs, undefined, jobs, after]);
    }
  },

  async 'the dialog of a retry counts a job that is dead twice in a group once, in its text, its table and its button'() {
    await dieTwice();
    const page = await open('failures', { since: 'ever', error: 'down' });
    const dialog = page.getByRole('dialog');
    await button(page, 'Retry all').click();
    await shows(dialog, /^(?!.*damaged).* 2 dead letters in 1 queue will go back/);
    await shows(dialog.locator('tbody tr'), 'jobs 2');
    await confirm(page, 'Retry 2 jobs', /2 jobs were retried/);
    assert.equal(await messages(), '1:ready audit:1:ready');
  },

  async 'a job that dies again after a seek has two times of death, and is retried for the later period'({ api }) {
    const clock = () => sql(`SELECT to_char(clock_timestamp() AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.MS"Z"') FROM pg_sleep(0.01)`);
    await create();
    await fill(queue, 1, 1);
    await kill(queue, 1, 'down');
    const since = await clock();
    await clock();
    await sql("SELECT queue_seek('jobs', '', partition => '', to_position => 0, force => true)");
    await kill(queue, 1, 'down');
    const { rows } = (await api('messages?queue=jobs&state=dead')).answer;
    assert.deepEqual(rows.sort((a, b) => (a.place < b.place ? -1 : 1)).map((row) => row.died_at > since), [false, true]);
    assert.deepEqual((await api(`message?queue=jobs&id=${rows[0].message_id}`)).answer.copies.map((copy) => copy.died_at > since).sort(), [false, true]);

    await sql("SELECT queue_subscribe('jobs', 'audit')");
    const merged = (await api('messages?queue=jobs&state=dead')).answer.rows;
    assert.deepEqual(merged.map((row) => row.died_at > since), [false, true]);
    await sql("SELECT queue_unsubscribe('jobs', 'audit', force => true)");

    const page = await open('failures', { since, error: 'down' });
    await button(page, 'Retry all').click();
    await shows(page.locator('.warning'), /runs once there, and its older dead letters are deleted/);
    await picture(page, 'retry all');
    await confirm(page, 'Retry 1 job', /1 job was retried/);
    assert.equal(await messages(), '1:ready');
  },

  async 'a purge takes a counted message that has fallen due meanwhile, but no later push'(at) {
    await create();
    await fill(queue, 1, 1);
    await sql("SELECT queue_push('jobs', '2', delay => '30 min')");
    const dialog = await dialogOf(at, { kind: 'purge', queue });
    await sql("SELECT queue_push('jobs', '3', delay => '30 min')");
    await sql("UPDATE qlog_messages SET visible_at = clock_timestamp() + '50 ms' WHERE state = 'delayed'");
    await becomes(messages, '1:ready 2:ready 3:ready');
    assert.deepEqual([dialog.count, (await dialog.confirm()).touched, await messages()], [2, 2, '3:ready']);
  },

  async 'the delete of a job that one group has postponed says that the others keep it, and Back closes the dialog'() {
    await create();
    await sql("SELECT queue_subscribe('jobs', 'audit')");
    await fill(queue, 1, 1);
    await sql("SELECT queue_release(lease_id, delay => '1 h') FROM queue_pop('jobs')");
    const page = await open('messages', { queue });
    await link(page, /^Delayed/).click();
    await shows(page.getByRole('group', { name: 'Actions' }), /All delayed messages/);
    await button(page, 'Delete').click();
    await page.getByRole('dialog').waitFor();
    await page.goBack();
    await page.getByRole('dialog').waitFor({ state: 'detached' });
    await page.goForward();
    await shows(page.getByRole('group', { name: 'Actions' }), /All delayed messages/);
    await button(page, 'Delete').click();
    await shows(page.getByRole('dialog'), /the groups in which it does not match keep it as it is/);
    await confirm(page, 'Delete 1 message', /1 message was deleted/);
    assert.equal(await messages(), 'audit:1:ready');
  },

  async 'a standby refuses each action'() {
    await create();
    await fill(queue, 1, 3, 'ann');
    await kill(queue, 1, 'down');
    const lease = await sql("SELECT lease_id::text FROM queue_pop('jobs')");
    const [id, before] = [await idOf(1), await messages()];
    await please('wait for the standby');
    const standby = await startConsole([`port=${process.env.STANDBY_PORT}`]);
    const [target, payload] = [only('dead', id), { format: 'json', text: '1' }];
    for (const action of [
      { kind: 'redrive', target }, { kind: 'delete', target: only('delayed', id) }, { kind: 'correct', queue, id, payload, also: [] },
      { kind: 'reject', target: only('retrying', id) }, { kind: 'retry-failures', error: 'down' }, { kind: 'purge', queue }, { kind: 'terminate', queue, lease },
      { kind: 'release', queue, lease }, { kind: 'pause-key', queue, key: 'ann' }, { kind: 'resume-key', queue, key: 'ann' }, { kind: 'end-back-off', queue },
    ]) {
      const { state, problem } = await standby.act(action, 9);
      assert.deepEqual([state, problem.title], ['failed', 'This server is a standby'], action.kind);
    }
    assert.equal((await standby.api('preview', { kind: 'end-back-off', queue })).answer.title, 'This server is a standby');
    const page = await open('message', { queue, id }, { at: standby });
    await shows(panel(page, 'State'), /cannot change it, because this server is a standby/);
    await picture(page, 'standby');
    assert.equal(await messages(), before);
  },

  async 'a standby says that it gets no WAL, and shows no counts of handlers and no holder of several leases'() {
    await create();
    await sql("CREATE FUNCTION public.idle(jsonb) RETURNS void LANGUAGE sql AS ''; SELECT queue_create('handled'), handler_set('handled', 'public.idle')");
    atEnd(() => sql('DROP FUNCTION public.idle'));
    await fill(queue, 1, 2);
    for (const client of [await connect(), await connect()]) await client.query("SELECT FROM queue_pop('jobs')");
    await sql('SELECT qlog_checkpoint(); CREATE ROLE onlooker LOGIN');
    await please('wait for the standby');
    const port = process.env.STANDBY_PORT;
    const [at, unprivileged] = await Promise.all([startConsole([`port=${port}`]), startConsole([`port=${port} user=onlooker`])]);
    const cause = async () => (await unprivileged.api('status')).answer.behind?.cause;
    assert.equal(await cause(), undefined);
    const page = await open('handlers', {}, { at, clock: true });
    await shows(panel(page, 'Handlers').locator('tbody tr'), /– of \d+ – –$/);
    await go(page, 'workers');
    await comesToShow(panel(page, 'Workers').locator('tbody tr'), 'Unknown holders of 2 leases jobs 2 not known');

    const standby = await connect({ port });
    const set = async (statement) => {
      await standby.query(`ALTER SYSTEM ${statement}`);
      await standby.query('SELECT pg_reload_conf()');
    };
    await set("SET primary_conninfo = ''");
    await go(page, 'server');
    await comesToShow(page.locator('main'), /^No WAL streams to this standby Its figures may be as old as .* ago, at \d.*This standby is disconnected/);
    await shows(page.locator('.refresh'), 'Behind');
    await becomes(cause, 'disconnected');
    await set('RESET primary_conninfo');
    await becomes(cause, undefined);
  },

  // The TAP script has taken the lease, so that the time in which a worker would ask has passed by now.
  async 'a lease whose holder is gone does not hide that no worker asks'() {
    const { api } = await startConsole(['deserted']);
    const details = async () => (await api('health')).answer.kinds.map(({ first }) => first[0].detail).join();
    await becomes(details, 'No worker asks for its messages, of which 2 are ready. The sessions that took its leases have ended.');
    await connect({ database: 'deserted', application_name: 'mailer' });
    assert.equal(await details(), '');
  },

  async 'a dialog whose click has met a stopped database works again once that is back'() {
    await create();
    const page = await open('queue', { queue });
    await button(page, 'Pause').click();
    await becomes(() => button(page, 'Pause pops').isEnabled(), true);
    await please('stop');
    await Promise.all([page.waitForResponse('**/api/preview'), button(page, 'Pause pops').click()]);
    await shows(page.getByRole('dialog'), /Nothing was changed.*Try again/);
    await picture(page, 'stopped');
    await please('start');
    await becomes(() => button(page, 'Pause pops').isEnabled(), true);
    await button(page, 'Pause pops').click();
    await shows(page.getByRole('dialog'), /The pops were paused/);
    assert.equal(await sql("SELECT paused FROM qlog_queues WHERE queue = 'jobs'"), 'pop');
  },
});
