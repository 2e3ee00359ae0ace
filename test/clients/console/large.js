// The day of a large application. The console's role may write no temporary file, so any that it needs is an error.
'use strict';

const assert = require('node:assert/strict');
const { button, confirm, connect, go, link, open, panel, run, shows, sql, startConsole } = require('./support');

const [DEAD, FINISHED] = [Number(process.env.DEAD_LETTERS), Number(process.env.FINISHED_JOBS)];
const count = (n) => n.toLocaleString('en');
const rows = (page, name) => panel(page, name).locator('tbody tr');

async function picture(page, name) {
  if (process.env.QLOG_SCREENSHOTS) await page.screenshot({ path: `${process.env.QLOG_SCREENSHOTS}/${name}.png` });
}

/** Two fifths of the finished jobs are mails in 2,000 keys. The dead letters are in 100 queues, and half of their errors are unique. */
async function fillDay() {
  await sql(`CREATE EXTENSION qlog_jobs;
    SELECT count(queue_create(name, '{"consumed_retention": "7 days", "partition_concurrency": 100}'))
    FROM (SELECT 'mail.send' UNION ALL SELECT 'app.jobs.type_' || generate_series(1, 299)) AS names (name)`);
  const push = (from, to, queue, key) => sql(`
    SELECT count(queue_push(${queue}, json_build_object('order', i, 'to', 'user' || i || '@example.org', 'note', repeat(md5(i::text), 6)),
      partition => ${key})) FROM generate_series(${from}, ${to}) AS i`);
  await push(1, 0.4 * FINISHED, "'mail.send'", "'customer ' || i % 2000");
  await push(0.4 * FINISHED + 1, FINISHED, "'app.jobs.type_' || 1 + i % 299", 'NULL::text');
  await sql(`DO $$ DECLARE name text; BEGIN
    FOR name IN SELECT queue FROM qlog_queues LOOP LOOP
      PERFORM job_ack_batch(name, min(lease_id), array_agg(message_id), array_agg('{"sent": true}'::text), array_agg(attempt),
        array_agg(partition), array_agg(CASE name WHEN 'app.jobs.type_217' THEN 9 ELSE 0.2 END::float8))
      FROM queue_pop(name, 1000) HAVING count(*) > 0;
      EXIT WHEN NOT FOUND;
      COMMIT;
    END LOOP; END LOOP; END $$`);
  await push(FINISHED + 1, FINISHED + DEAD, "'app.jobs.type_' || 1 + i / 4 % 100", 'NULL::text');
  await sql(`SELECT count(queue_reject(lease_id, ARRAY[message_id], CASE (payload->>'order')::int % 4
      WHEN 0 THEN 'LookupError: no order ' || (payload->>'order') WHEN 1 THEN 'ConnectionError: crm.example.org timed out'
      ELSE 'ValueError: cannot parse ' || translate(payload->>'note', '0123456789', 'ghijklmnop') END || E'\\n  File "jobs.py", line 12'))
    FROM qlog_queues AS q, queue_pop(q.queue, 10000)`);
}

run({
  async 'failures, a search and a retry with 300 queues'() {
    await fillDay();
    await sql(`CREATE ROLE frugal SUPERUSER LOGIN; ALTER ROLE frugal SET temp_file_limit = 0;
      ALTER ROLE frugal SET work_mem = '${process.env.WORK_MEM}'`);
    const at = await startConsole([], { PGUSER: 'frugal' });

    const page = await open('failures', {}, { at });
    await button(page, 'Last 12 hours').click();
    await shows(rows(page, 'Errors').nth(1), new RegExp(`^${count(DEAD / 4)} LookupError: no order # in .* and 97 more 100 `));
    await shows(panel(page, 'Errors'), new RegExp(`^Errors ${count(DEAD)} dead letters since .* with ${count(DEAD / 2 + 2)} errors\\.`));
    await picture(page, 'failures');
    await link(page, 'LookupError: no order #').click();
    await shows(panel(page, 'Newest dead letters'), new RegExp(`^Newest dead letters 50 of ${count(DEAD / 4)} jobs`));
    await picture(page, 'one-error');
    await button(page, 'Retry all').click();
    await shows(page.getByRole('dialog'), new RegExp(`${count(DEAD / 4)} dead letters in 100 queues will go back`));
    await picture(page, 'retry');
    await confirm(page, `Retry ${count(DEAD / 4)} jobs`, new RegExp(`${count(DEAD / 4)} jobs were retried`));
    assert.equal(await sql('SELECT sum(ready), sum(dead) FROM qlog_stat_queues'), `${DEAD / 4}|${0.75 * DEAD}`);

    await go(page, 'search', { text: '"order": 17,' });
    await shows(page.getByRole('status'), /^The search has read all that is kept: [\d,]+ messages in 300 queues, and [\d,]+ unfinished jobs or dead letters, counted for each group.$/);
    await shows(rows(page, 'Search by payload'), /^done {"order" : 17, [^/]* mail.send customer 17 [^/]*$/);
    await picture(page, 'search');
    await rows(page, 'Search by payload').getByRole('link').click();
    await button(page, 'Run again').click();
    await page.getByRole('dialog').getByLabel('SQL', { exact: true }).waitFor();
    await picture(page, 'run-again');
    await confirm(page, 'Push it again', /was pushed again/);
    await picture(page, 'job');
    await go(page, 'finished', { queue: 'mail.send', text: '"order" : 1' });
    await shows(page.getByRole('status'), /not covered everything/);
    await picture(page, 'search-cut');
    await page.setViewportSize({ width: 390, height: 800 });
    for (const [view, params, last] of [['search', { text: 'user17@' }, 'Search by payload'], ['failures', { since: 'ever' }, 'Errors']]) {
      await go(page, view, params);
      await rows(page, last).first().waitFor();
      assert.equal(await page.evaluate(() => globalThis.document.documentElement.scrollWidth), 390);
      await picture(page, `phone-${view}`);
    }

    // The other pages go by the server's work_mem.
    const usual = await open('', { sort: 'runs' });
    await shows(rows(usual, '300 queues').first(), /^app.jobs.type_217 .* 9 s 0$/);
    await picture(usual, 'queues');
    await go(usual, 'messages', { queue: 'app.jobs.type_7', state: 'dead' });
    await panel(usual, 'Messages').locator('td:last-child time').first().waitFor();
    await picture(usual, 'dead-letters');

    await sql("SELECT queue_back_off(lease_id, NULL, '4 min', 'HTTP 503 from crm.example.org') FROM queue_pop('app.jobs.type_7')");
    await go(usual, 'queue', { queue: 'app.jobs.type_7' });
    await shows(panel(usual, 'Back-off'), /HTTP 503/);
    await picture(usual, 'back-off');
    await sql("INSERT INTO qlog_ticks VALUES (current_user, 'mail.send', 'digest', now())");
    await go(usual, 'handlers');
    await shows(rows(usual, 'Schedules of runners'), /^done mail.send digest pushed as /);
    await picture(usual, 'schedules');

    const names = await sql("SELECT array_agg(queue)::text FROM qlog_queues");
    const [cut, whole] = await Promise.all(['qlog web-1:77', 'qlog web-2:78'].map((application_name) => connect({ application_name })));
    await cut.query(`CALL queue_wait(E'${names}'::text[], '1 ms')`);
    await whole.query(`CALL queue_wait(E'${names.split(',').slice(0, 30).join(',')}}'::text[], '1 ms')`);
    await go(usual, 'workers');
    await shows(rows(usual, 'Workers'), /qlog web-1:77 .* not known .* qlog web-2:78 .* 22 more 0 1/);
    await picture(usual, 'workers');
  },
});
