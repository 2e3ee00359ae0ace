// What each view shows.
'use strict';

const assert = require('node:assert/strict');
const { readFileSync } = require('node:fs');
const { becomes, button, comesToShow, confirm, connect, excerpts, fill, go, kill, link, open, panel, run, shows, sql } = require('./support');

const numbers = (from, to) => Array.from({ length: Math.abs(to - from) + 1 }, (_, i) => from + Math.sign(to - from) * i).join(' / ');

async function downloaded(page, title) {
  const [download] = await Promise.all([page.waitForEvent('download'), button(panel(page, title), 'Download').click()]);
  return readFileSync(await download.path());
}

run({
  async 'a database without queues says how to begin'() {
    const page = await open();

    // The disk of this machine may be nearly full.
    await shows(page.locator('main'), /(Nothing needs attention|"disk").*No queues.*SELECT queue_push/);
    await go(page, 'queue', { queue: 'nowhere' });
    await shows(page.getByRole('alert'), /There is no such queue/);
  },

  async 'the poison message is found, read, corrected and run, and writes its row'() {
    await sql(`
      CREATE TABLE invoice (id bigint, amount numeric, customer text, source text);
      CREATE PROCEDURE work_off() LANGUAGE plpgsql AS $$
      DECLARE m record;
      BEGIN
        LOOP
          SELECT * INTO m FROM queue_pop('invoices');
          EXIT WHEN NOT FOUND;
          BEGIN
            INSERT INTO invoice VALUES ((m.payload->>'id')::bigint, (m.payload->>'amount')::numeric, m.partition, m.headers->>'source');
            PERFORM queue_ack(m.lease_id);
          EXCEPTION WHEN OTHERS THEN
            PERFORM queue_nack(m.lease_id, reason => SQLERRM);
          END;
          COMMIT;
        END LOOP;
      END $$;
      SELECT queue_create('invoices', '{"retry_limit": 1, "trace_every": 1, "consumed_retention": "1 h"}');
      SELECT queue_push('invoices', '{"id": 1, "amount": 5}', 'ann');
      SELECT queue_push('invoices', '{"id": 9007199254740993, "amount": "12,50"}', 'bob', dedup_id => 'once', headers => '{"source": "till"}')`);
    await sql('CALL work_off()');
    await becomes(() => sql('SELECT dead FROM qlog_stat_queues'), '1');
    await sql("SELECT queue_set('invoices', 'delay', '1 day')");

    const page = await open('', {}, { clock: true });
    await link(panel(page, 'Findings'), 'invoices').first().click();
    await shows(panel(page, 'Reasons').getByRole('button'), '1 invalid input syntax for type numeric: "12,50"');
    await excerpts(page).click();
    await shows(panel(page, 'State'), /dead 2 attempts.*Last error invalid input syntax for type numeric: "12,50"/);
    await shows(panel(page, 'Details'), /Partition bob.*Dedup id once/);
    await shows(page.getByLabel('Headers as text'), '{ "source": "till" }');
    await shows(panel(page, 'History'), /pushed.*failed attempt 1.*invalid input syntax.*failed attempt 2.*dead/);
    await comesToShow(panel(page, 'Trace'), /pushed.*delivered.*attempt 1.*nacked.*invalid input syntax.*delivered.*attempt 2.*dead/);

    await button(page, 'Correct and run').click();
    const field = page.getByRole('dialog').getByRole('textbox', { name: 'Payload' });
    const payload = await field.inputValue();
    await field.fill(payload.replace('"12,50"', '12,50'));
    await shows(page.getByRole('dialog'), /This is not JSON/);
    assert(await button(page, 'Run the corrected message').isDisabled());
    await field.fill(payload.replace('"12,50"', '12.50'));
    await button(page, 'Run the corrected message').click();
    await link(page, 'Follow it').click();
    await shows(panel(page, 'State'), /ready 0 attempts/);

    await sql('CALL work_off()');
    assert.equal(await sql('SELECT * FROM invoice ORDER BY id'), '1|5|ann| 9007199254740993|12.50|bob|till');
    assert.equal(await sql('SELECT depth, dead FROM qlog_stat_queues'), '0|0');
    await comesToShow(panel(page, 'State'), /done No group waits/);
  },

  async 'queues are sorted, searched and paged, and the address keeps all that'() {
    await sql("SELECT count(queue_create('q' || n)) FROM generate_series(1, 55) AS n");
    await fill('q7', 1, 1234);
    await fill('q20', 1, 5);
    await kill('q20', 2, 'bad');
    await sql("SELECT queue_pause('q3', 'both')");
    await becomes(() => sql("SELECT count(DISTINCT queue) FROM qlog_stat_history WHERE queue IN ('q7', 'q20')"), '2');

    const page = await open();
    const names = page.locator('td.main a');
    await shows(names, /^q1 \/ q2 \/ q3 .* q50$/);
    await shows(page.locator('main section').first(), /q20/);
    await shows(page.locator('.figures'), /^Depth 1,237 Oldest \d.* Dead letters 2$/);
    await shows(page.locator('tbody tr').nth(2), /^q3 paused/);
    await page.locator('tbody tr').nth(6).locator('canvas').waitFor();
    await button(page, '2').click();
    await shows(names, 'q51 / q52 / q53 / q54 / q55');
    await button(page, 'Depth').click();
    await shows(names, /^q7 \/ q20 \/ q1 /);
    await page.getByLabel('Search queues').fill('Q2');
    await button(page, 'Depth').click();
    await page.reload();
    await shows(names, /^q29 \/ .* q2 \/ q20$/);
    await page.getByLabel('Search queues').fill('other');
    await shows(panel(page, '0 of 55 queues'), /No queue has this in its name/);
  },

  async 'a blocked key and its message name their limit'() {
    const limits = {
      concurrency_limit: { concurrency_limit: 1, partition_concurrency: 5 },
      partition_concurrency: { concurrency_limit: 5, partition_concurrency: 1 },
      partition_rate_limit: { partition_rate_limit: 1, partition_rate_period: '1 min', partition_concurrency: 5 },
    };
    for (const [queue, options] of Object.entries(limits)) {
      await sql(`SELECT queue_create('${queue}', '${JSON.stringify(options)}')`);
      await fill(queue, 1, 2, 'ann');
      await sql(`SELECT FROM queue_pop('${queue}', lease => '1 h')`);
      await shows(panel(await open('queue', { queue }), 'Blocked partitions').locator('tbody tr'), new RegExp(`^ann ${queue} is reached 1`));
    }
    const id = await sql("SELECT message_id FROM qlog_messages WHERE queue = 'concurrency_limit' AND state = 'ready'");
    await shows((await open('message', { queue: 'concurrency_limit', id })).getByRole('note'), /It waits because concurrency_limit is reached/);
  },

  async 'a queue shows its plots, groups, keys and leases, and its rates follow the traffic'() {
    await sql("SELECT queue_create('orders'); SELECT queue_subscribe('orders', 'audit')");
    await fill('orders', 1, 7, 'ann');
    await fill('orders', 8, 9, 'bob');
    await (await connect({ application_name: 'packer' })).query("SELECT FROM queue_pop('orders', 2, partition => 'ann', lease => '1 h')");
    await becomes(() => sql('SELECT count(*) > 1 AND count(wait_p50) > 0 FROM qlog_stat_history WHERE depth = 9'), 't');

    const page = await open('queue', { queue: 'orders' }, { clock: true });
    await shows(panel(page, 'Consumer groups').locator('tbody tr'), /^default 12 retries 9 \S+ \S+ 5 2 0 (now|.* ago) .* \/ audit 12 retries 9 \S+ \S+ 0 0 0 never/);
    await shows(panel(page, 'Busiest partitions').locator('tbody tr'), /^ann 12 .* \/ bob 4 /);
    await shows(panel(page, 'Blocked partitions').locator('tbody tr'), /^ann default an earlier message is leased 5 in /);
    await shows(panel(page, 'Leases').locator('tbody tr'), new RegExp(`^packer ${process.env.PGUSER} · pid \\d+ default ann 2 `));
    await comesToShow(panel(page, 'Depth'), /depth ?9 ?dead ?0$/);
    await becomes(() => page.locator('canvas').count(), 3);
    await fill('orders', 10, 99);
    await comesToShow(page.locator('.figures'), /^Depth 99 /);

    // A rate forgets old pushes, so these go on until it shows.
    await comesToShow(page.locator('.figures'), /Pushed\/s (0\.\d|[1-9])/, () => fill('orders', 1, 1));

    await link(panel(page, 'Blocked partitions'), 'ann').click();
    await shows(excerpts(page), '1 / 2');
  },

  async 'messages are listed by state, in pages and with filters'() {
    await sql(`SELECT queue_create('jobs', '{"retry_delay": "1 h", "lease": "1 h"}')`);
    await fill('jobs', 1, 182);
    await kill('jobs', 50, 'no customer 10001');
    await kill('jobs', 5, 'no customer 10002');
    await kill('jobs', 5, 'HTTP 503');
    await sql("SELECT queue_nack(lease_id, reason => 'busy') FROM queue_pop('jobs')");
    await sql("SELECT FROM queue_pop('jobs'); SELECT queue_push('jobs', '\"later\"', delay => '1 day')");
    const id = await sql(`SELECT queue_push('jobs', '{"to": "100% Ann"}', 'ann')`);

    const page = await open('messages', { queue: 'jobs' });
    const states = page.getByRole('navigation', { name: 'State' });
    await shows(states, 'Ready 121 Leased 1 Retrying 1 Delayed 1 Dead 60');
    await shows(excerpts(page), numbers(63, 112));
    for (const [to, wanted] of [['Next', numbers(113, 162)], ['Next', /^163 .* 182 \/ \{/], ['Previous', numbers(113, 162)], ['Last', /^134 .* 182 \/ \{/], ['First', numbers(63, 112)]]) {
      await button(page, to).click();
      await shows(excerpts(page), wanted);
    }
    for (const [label, value] of [['Payload contains', '0% a'], ['Partition', 'ann'], ['Id', id]]) {
      await page.getByRole('searchbox', { name: label }).fill(value);
      await button(page, 'Filter').click();
      await shows(excerpts(page), '{"to": "100% Ann"}');
      await page.goBack();
      await shows(excerpts(page), numbers(63, 112));
    }
    for (const [state, wanted] of [[/Leased/, '62'], [/Retrying/, '61 busy'], [/Delayed/, '"later"']]) {
      await link(states, state).click();
      await shows(page.locator('.excerpt'), wanted);
    }
    await link(states, /Dead/).click();
    await shows(excerpts(page), numbers(60, 11));
    await button(page, 'Next').click();
    await shows(excerpts(page), numbers(10, 1));
    await shows(panel(page, 'Reasons').getByRole('button'), '55 no customer # / 5 HTTP 503');
    await page.getByRole('button', { name: /no customer/ }).click();
    await shows(excerpts(page), numbers(55, 6));
    await page.getByRole('button', { name: /HTTP 503/ }).click();
    await page.reload();
    await shows(excerpts(page), numbers(60, 56));
  },

  async 'a long search goes on by itself, and can be stopped'() {
    await sql("SELECT count(*) FROM queue_push_batch('big', ARRAY(SELECT CASE WHEN n IN (3, 20000, 20001, 45000) THEN -n ELSE n END::text FROM generate_series(1, 45000) AS n))");
    const page = await open('messages', { queue: 'big', text: '-' });
    await shows(excerpts(page), '-3 / -20000 / -20001 / -45000');

    let goOn;
    const held = new Promise((resolve) => { goOn = resolve; });
    await page.route(/from=/, (route) => held.then(() => route.continue()));
    await page.reload();
    await shows(page.getByRole('status'), /Searched 20,000 messages/);
    await button(page, 'Stop').click();
    goOn();
    await shows(panel(page, 'Messages'), /-20001 .* The search was stopped after 40,000 messages/);
    await button(page, 'Next').click();
    await shows(excerpts(page), '-45000');

    await kill('big', 10000, 'first');
    await kill('big', 2000, 'second');
    await link(page, /Dead letters/).click();
    await shows(panel(page, 'Reasons'), /Among the newest 10,000 dead letters.* 8,000 first 2,000 second/);
    await button(page, 'Count all').click();
    await shows(panel(page, 'Reasons'), 'Reasons 10,000 first 2,000 second');
  },

  async 'a refresh keeps the selection and what is being typed'() {
    await fill('jobs', 1, 3);
    const page = await open('messages', { queue: 'jobs' }, { clock: true });
    await page.locator('tbody').getByRole('checkbox').nth(1).check();
    await page.getByRole('searchbox', { name: 'Partition' }).fill('unsent');
    await sql("SELECT FROM queue_pop('jobs', auto_ack => true); SELECT queue_push('jobs', '4')");
    await comesToShow(excerpts(page), '2 / 3 / 4');
    await shows(page.locator('tr:has(input:checked) .excerpt'), '2');
    assert.equal(await page.locator('input:focus').inputValue(), 'unsent');
  },

  async 'bytes are shown in hex, and a large payload is cut and can be downloaded'() {
    const binary = await sql("SELECT queue_push('files', '\\x00ff416e6e'::bytea)");
    const large = await sql("SELECT queue_push('files', to_json(repeat('é', 300000)))");
    const page = await open('message', { queue: 'files', id: binary });
    await shows(page.getByLabel('Payload as text'), '000000 00 ff 41 6e 6e ..Ann');
    assert.deepEqual(await downloaded(page, 'Payload'), Buffer.from('00ff416e6e', 'hex'));

    await go(page, 'message', { queue: 'files', id: large });
    await shows(panel(page, 'Payload').locator('p'), '586 kB of JSON. Only the beginning is shown.');
    assert.equal((await page.getByLabel('Payload as text').textContent()).length, 50001);
    assert.equal((await downloaded(page, 'Payload')).toString(), `"${'é'.repeat(300000)}"`);
    await link(page, 'Messages').click();
    await shows(excerpts(page), `\\x00ff416e6e / "${'é'.repeat(299)}`);
  },

  async 'markup and SQL in every text stay text'() {
    const odd = (what) => `${what}<img src=x onerror=alert(1)>'"\\;--$1%41&#/..`;
    const [queue, group, key, error] = ['q', 'g', 'k', 'e'].map(odd);
    await sql(`CREATE ROLE "${odd('r').replace('"', '""')}" SUPERUSER LOGIN`);
    const worker = await connect({ application_name: odd('a'), user: odd('r') });
    await worker.query(`SELECT queue_create($1::text, '{"trace_every": 1}')`, [queue]);
    await sql('SELECT queue_subscribe($1::text, $2)', queue, group);
    await sql('SELECT queue_push($1::text, to_json($2::text), $3::text, $4::text || n, to_json($5::text)) FROM generate_series(1, 3) AS n', queue, odd('p'), key, odd('d'), odd('h'));
    await kill(queue, 1, error, group);
    await worker.query("SELECT FROM queue_pop($1::text, 1, $2, lease => '1 day')", [queue, group]);

    const page = await open('', {}, { clock: true });
    const has = async (locator, ...texts) => {
      for (const text of texts) await comesToShow(locator, new RegExp(text.replace(/[$.\\()]/g, '\\$&')));
      assert.equal(await page.locator('img').count(), 0);
    };
    await has(panel(page, 'Findings'), queue, group);
    await link(page.locator('table'), queue).click();
    await has(page.locator('h1'), queue);
    await has(panel(page, 'Consumer groups'), group);
    await has(panel(page, 'Busiest partitions'), key);
    await has(panel(page, 'Blocked partitions'), key, group);
    await has(panel(page, 'Leases'), odd('a'), odd('r').replace('"', '""'), group, key);
    assert.equal(await page.title(), `${queue} · Overview · qlog`);

    await link(page, /^Dead letters/).click();
    await panel(page, 'Reasons').getByRole('button').click();
    await page.getByLabel('Group').selectOption({ label: group });
    await page.getByRole('searchbox', { name: 'Partition' }).fill(key);
    await page.getByRole('searchbox', { name: 'Payload contains' }).fill("(1)>'");
    await button(page, 'Filter').click();
    await has(page.locator('tbody'), JSON.stringify(odd('p')), error, key, group);
    await excerpts(page).click();
    await has(page.locator('main'), JSON.stringify(odd('p')), JSON.stringify(odd('h')), odd('d'));
    await has(panel(page, 'History'), error, group);
    await has(panel(page, 'Trace'), error, group);
    await page.goBack();

    // The statement that the dialog shows does the same when it is pasted into another client.
    await button(page, 'Delete').click();
    const shown = await page.getByLabel('SQL').innerText();
    await sql('BEGIN');
    assert.equal(await sql(shown), await sql('ROLLBACK; SELECT message_id FROM qlog_dead_letters'));
    await confirm(page, 'Delete 1 message', /1 message was deleted/);
    assert.equal(await sql('SELECT dead, depth FROM qlog_stat_queues'), '0|3');
  },

  async 'a dead letter is found and redriven with the keyboard alone'() {
    await fill('other', 1, 1);
    await fill('jobs', 1, 2);
    await kill('jobs', 2, 'bad');
    const page = await open();
    async function press(target, key = 'Enter') {
      await target.waitFor();
      for (let tabs = 0; !await target.evaluate((element) => element.matches(':focus')); tabs++) {
        assert(tabs < 60, `Tab does not reach ${target}`);
        await page.keyboard.press('Tab');
      }
      await page.keyboard.press(key);
    }
    await page.getByLabel('Search queues').waitFor();
    await page.keyboard.type('/jo');
    await shows(page.locator('td.main a'), 'jobs');
    await press(link(page.locator('table'), 'jobs'));
    await press(link(page, /^Dead letters/));
    await press(page.locator('tbody').getByRole('checkbox').first(), 'Space');
    await press(button(page, 'Delete'));
    await button(page, 'Delete 1 message').waitFor();
    await page.keyboard.press('Escape');
    await shows(page.locator(':focus'), 'Delete');
    await press(button(page, 'Redrive'));
    await press(button(page, 'Redrive 1 message'));
    await press(button(page, 'Close'));
    assert.equal(await sql("SELECT payload, state FROM qlog_messages WHERE queue = 'jobs' ORDER BY payload::text"), '1|dead 2|ready');
  },

  async 'each view fits a dark phone, and the server shows its limits and workers'() {
    const queue = 'q'.repeat(100);
    await sql(`SELECT queue_create($1::text, '{"max_bytes": "1 kB"}')`, queue);
    const id = await sql("SELECT queue_push($1::text, to_json(repeat('p', 500)), repeat('k', 100))", queue);
    await sql("SELECT queue_set($1::text, 'max_bytes', '1')", queue);
    await kill(queue, 1, 'e'.repeat(500));
    const page = await open('', {}, { viewport: { width: 360, height: 700 }, colorScheme: 'dark' });
    await panel(page, '1 queue').waitFor();
    for (const [view, params, last] of [['', {}, '1 queue'], ['queue', { queue }, 'Busiest partitions'], ['messages', { queue, state: 'dead' }, 'Reasons'],
      ['message', { queue, id }, 'Payload'], ['options', { queue }, 'Other'], ['server', {}, 'Workers']]) {
      await go(page, view, params);
      await panel(page, last).waitFor();
      await becomes(() => page.locator('[aria-busy]').count(), 0);
      assert.deepEqual(await page.locator('html').evaluate((html) => [html.scrollWidth, html.dataset.mantineColorScheme]), [360, 'dark'], view);
      assert.doesNotMatch(await page.locator('main').innerText(), /NaN|undefined|\[object/);
    }
    await shows(page.locator('.figures'), /^State ready Pushes accepted Disk free \d/);
    await shows(panel(page, 'Limits'), /state_memory \d+% .*max_bytes of q+ 100%/);
    await shows(panel(page, 'Workers'), /checkpointer/);
    await shows(panel(page, 'Replication'), /No standby/);
  },
});
