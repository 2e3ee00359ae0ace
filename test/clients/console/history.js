// The history of jobs: a job's attempts, how it has ended, a queue's finished jobs and plots, and what is missing from them.
'use strict';

const assert = require('node:assert/strict');
const { becomes, button, connect, fill, go, kill, link, open, panel, please, run, shows, sql, startConsole } = require('./support');

const MARKUP = '<img src=x onerror=alert(1)>';
const rows = (page, name) => panel(page, name).locator('tbody tr');
const entries = (page) => panel(page, 'History').locator('li > div');
const badges = (within) => within.locator('.mantine-Badge-root');
const push = (queue, options = '') => sql(`SELECT queue_push('${queue}', '1'${options})`);
const ack = (queue, n = 1) => sql('SELECT sum(queue_ack(lease_id)) FROM (SELECT DISTINCT lease_id FROM queue_pop($1::text, $2)) AS l', queue, n);
const nack = (queue, reason) => sql('SELECT queue_nack(lease_id, reason => $2) FROM queue_pop($1::text)', queue, reason);

async function asRole(role, setup) {
  await sql(`CREATE ROLE ${role} LOGIN; ${setup}`);
  return startConsole([], { PGUSER: role });
}

run({
  async 'a job shows each attempt with its worker and error, as text and only to those who may read it'() {
    await sql(`SELECT queue_create('jobs', '{"retry_delay": "0"}')`);
    const id = await push('jobs');
    const worker = await connect({ application_name: MARKUP });
    await worker.query("SELECT queue_nack(lease_id, reason => $1) FROM queue_pop('jobs')", [`secret ${MARKUP}`]);
    await kill('jobs', 1, 'secret again');
    await sql("SELECT queue_redrive('jobs'), queue_trace('jobs', $1, 'secret note')", id);
    await ack('jobs');

    const page = await open('message', { queue: 'jobs', id });
    await shows(badges(panel(page, 'State')), 'done');
    await shows(entries(page), /^pushed \/ failed attempt 1 · took \S+ \w+ · worker <img src=x onerror=alert\(1\)> · role \w+ secret <img.* \/ dead attempt 2 .*secret again \/ .* \/ acked attempt 1 /);
    await shows(entries(page).filter({ hasText: /^(note|redriven)/ }), /^(?=.*redriven).*secret note/);
    await link(page, 'Finished').click();
    await shows(rows(page, 'Finished jobs'), new RegExp(`^acked ${id} [^/]*/ dead ${id} secret again [^/]*$`));

    const watching = await open('message', { queue: 'jobs', id }, { at: await asRole('watcher', 'GRANT pg_monitor TO watcher') });
    await shows(panel(watching, 'History'), /^(?!.*(secret|no longer kept)).*may not read errors.*failed attempt 1.*acked/);
    await link(watching, 'Finished').click();
    await shows(rows(watching, 'Finished jobs'), /^(?!.*secret)acked .* \/ dead /);
    await go(watching, 'find', { text: id });
    await shows(rows(watching, 'Find a job'), /^done jobs /);

    const pushing = await open('finished', { queue: 'jobs' }, { at: await asRole('pusher', "SELECT queue_grant('jobs', 'pusher', 'push')") });
    await shows(panel(pushing, 'Finished jobs'), /may only push/);
  },

  async 'Find says how a job has ended, by its id and by its dedup id'() {
    await sql(`SELECT queue_create('jobs'), queue_create('lossy', '{"dead_letters": false}')`);
    const ids = {};
    const pushAs = async (end, queue, options = '') => { ids[end] = await push(queue, `, dedup_id => 'is ${end}'${options}`); };
    await pushAs('done', 'jobs');
    await ack('jobs');
    await pushAs('deleted', 'jobs');
    await sql("DELETE FROM qlog_messages WHERE queue = 'jobs'");
    await pushAs('failed', 'lossy');
    await kill('lossy', 1, 'bad');
    await pushAs('dead', 'jobs');
    await kill('jobs', 1, 'bad');

    const page = await open('find');
    for (const [end, id] of Object.entries(ids)) {
      for (const text of [id, `is ${end}`]) {
        await go(page, 'find', { text });
        await becomes(() => page.getByLabel('Id, msg_id or dedup id').inputValue(), text);
        await shows(badges(rows(page, 'Find a job')), end);
      }
    }
    await go(page, 'message', { queue: 'lossy', id: ids.failed });
    await shows(panel(page, 'State'), /failed The message has failed for good/);
  },

  async 'the pages of finished jobs have each job once, also if one ack has ended them all'({ api }) {
    await fill('jobs', 1, 53);
    await ack('jobs', 3);
    await ack('jobs', 45);
    await kill('jobs', 5, 'bad');
    const listed = [];
    for (let more = true; more;) {
      const { answer } = await api(`ended?${new URLSearchParams({ queue: 'jobs', ...listed.length > 0 && { before: listed.at(-1).place } })}`);
      listed.push(...answer.rows.slice(0, 20));
      more = answer.rows.length > 20;
    }
    assert.equal(listed.map((row) => row.message_id).reverse().join(' '), await sql("SELECT message_id FROM queue_history('jobs')"));
    assert.equal(listed.length, 53);

    const page = await open('finished', { queue: 'jobs' }, { viewport: { width: 360, height: 700 } });
    const jobs = rows(page, 'Finished jobs').getByRole('link');
    for (const from of [0, 20, 40]) {
      if (from > 0) await button(panel(page, 'Finished jobs'), 'Older').click();
      await shows(jobs, listed.slice(from, from + 20).map((row) => row.message_id).join(' / '));
    }
    await page.getByLabel('Outcome', { exact: true }).selectOption('dead');
    await shows(badges(rows(page, 'Finished jobs')), Array(5).fill('dead').join(' / '));
    assert.equal(await page.locator('html').evaluate((html) => html.scrollWidth), 360);
  },

  async 'the plots have the shares of one group, and a crash marks their step and the timeline'({ api }) {
    await sql(`SELECT queue_create('jobs', '{"retry_delay": "0"}'), queue_subscribe('jobs', 'audit')`);
    const id = await push('jobs');
    await fill('jobs', 2, 4);
    await nack('jobs', 'bad');
    await ack('jobs', 3);
    await kill('jobs', 1, 'bad');
    await kill('jobs', 4, 'bad', 'audit');

    // One step has all events, unless a new one has just begun.
    const figures = async (group) => (await api(`totals?queue=jobs&days=14&group=${group}`)).answer.rows.filter((row) => row.dead !== null)
      .map(({ failed, dead, held_p50, held_p95, incomplete }) => [failed, dead, held_p50 <= held_p95, incomplete]);
    assert.deepEqual([await figures(''), await figures('audit')], [[[0.25, 0.25, true, null]], [[null, 1, true, null]]]);
    const page = await open('finished', { queue: 'jobs', days: 14 });
    await shows(panel(page, 'Failure rate'), /failed ?25% ?dead ?25% ?incomplete ?no$/);
    assert.equal(await page.getByRole('note').count(), 0);
    await page.getByLabel('Group of the plots').selectOption('audit');
    await shows(panel(page, 'Failure rate'), /dead ?100%/);

    await please('crash');
    const later = await open('finished', { queue: 'jobs', days: 14 }, { at: await startConsole() });
    await shows(panel(later, 'Run time'), /incomplete ?yes$/);
    await go(later, 'message', { queue: 'jobs', id });
    await shows(panel(later, 'History').getByRole('note'), /^Events may be missing, because the server has crashed/);
    await button(later, 'List the gaps').click();
    await shows(later.locator('.gaps li'), /^From [-\d :]+ until [-\d :]+: the server has crashed\.$/);
  },

  async 'a queue without a history says so, and guesses no end'() {
    await sql(`SELECT queue_create('jobs', '{"history": false}')`);
    const id = await push('jobs');
    await ack('jobs');
    const page = await open('message', { queue: 'jobs', id }, { at: await startConsole() });
    await shows(badges(panel(page, 'State')), 'finished');
    await shows(panel(page, 'History'), /option history is off.*No event/);
    await link(page, 'Finished').click();
    await shows(panel(page, 'Finished jobs'), /option history is off/);
    await go(page, 'find', { text: id });
    await shows(panel(page, 'Find a job'), /No job was found.*may be missing, because the history was not recorded/);
  },

  async 'the extension 3.0 has all views, and is told what the history needs'() {
    const old = await connect({ database: 'old' });
    const { rows: [{ id }] } = await old.query("SELECT queue_push('jobs', '1', dedup_id => 'once') AS id");
    const page = await open('find', { text: 'once' }, { at: await startConsole(['dbname=old']) });
    await shows(rows(page, 'Find a job'), 'ready jobs 1');
    await old.query("SELECT queue_ack(lease_id) FROM queue_pop('jobs')");
    for (const [view, params, wanted] of [['message', { id }, /^(?!.*History).*finished No group waits/], ['finished', {}, /ALTER EXTENSION qlog UPDATE/],
      ['options', {}, /^(?!.*history).*trace_every/], ['find', { text: id }, /No job was found/]]) {
      await go(page, view, { queue: 'jobs', ...params });
      await shows(page.locator('main'), wanted);
      assert.deepEqual(await page.getByRole('alert').allInnerTexts(), []);
    }
  },

  // This comes last, because it moves qlog's clock.
  async 'an erased error is said to be gone'() {
    const id = await push('jobs');
    await nack('jobs', 'secret');
    await ack('jobs');
    await please('let two days pass');
    await becomes(() => sql("SELECT erased FROM queue_history('jobs', outcomes => '{failed}')"), 't');
    const page = await open('message', { queue: 'jobs', id }, { at: await startConsole() });
    await shows(entries(page), /^pushed \/ failed attempt 1 [^/]* Its text is no longer kept\. \/ acked /);
  },
});
