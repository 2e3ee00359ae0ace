// Consoles, a browser and a connection for the tests. test/perl/QlogConsole.pm starts the server and reads the results.
'use strict';

const assert = require('node:assert/strict');
const { execFileSync, spawn } = require('node:child_process');
const { randomUUID } = require('node:crypto');
const { once } = require('node:events');
const { createInterface } = require('node:readline');
const { setTimeout: sleep } = require('node:timers/promises');
const { isDeepStrictEqual } = require('node:util');
const { Client } = require('pg');
const { chromium } = require('playwright-core');

const TIMEOUT = 1000 * (process.env.QLOG_CONSOLE_WAIT ?? process.env.PG_TEST_TIMEOUT_DEFAULT);

let browser, db, usual;
let pages = [];
let cleanups = [];
const atEnd = (cleanup) => cleanups.push(cleanup);

async function connect(config = {}) {
  const client = new Client(config);
  client.on('error', () => {});
  await client.connect();
  atEnd(() => client.end());
  await client.query("SELECT set_config('search_path', 'public, ' || extnamespace::regnamespace, false) FROM pg_extension WHERE extname = 'qlog'");
  return client;
}

/** Returns the values of the last statement's rows, joined by | and by spaces. */
async function sql(text, ...values) {
  db ??= await connect();
  const result = [await db.query({ text, values, rowMode: 'array', types: { getTypeParser: () => String } })].flat().at(-1);
  return result.rows.map((row) => row.join('|')).join(' ');
}

/** Has the Perl side do something to the servers. */
async function please(what) {
  const lines = createInterface({ input: process.stdin });
  console.log(`please ${what}`);
  await once(lines, 'line');
  lines.close();
  db = undefined;
}

/** Waits until `get` gives the wanted value, or one that matches the wanted pattern. */
async function becomes(get, wanted) {
  for (const end = Date.now() + TIMEOUT; ; await sleep(100)) {
    const value = await get();
    if (wanted instanceof RegExp ? wanted.test(value) : isDeepStrictEqual(value, wanted)) return;
    if (Date.now() > end) assert.fail(`${JSON.stringify(value)} is not ${wanted}`);
  }
}

const textsOf = async (locator) => (await locator.allInnerTexts()).map((text) => text.replace(/\s+/g, ' ').trim());
const shows = (locator, wanted) => becomes(async () => (await textsOf(locator)).join(' / '), wanted);

/** As `shows`, while the page's clock jumps ahead, so that the refreshes which a slow machine has put off fall due. */
const comesToShow = (locator, wanted, meanwhile) => becomes(async () => {
  await meanwhile?.();
  await locator.page().clock.fastForward(60_000);
  await sleep(100);
  return (await textsOf(locator)).join(' / ');
}, wanted);

/** Goes to a view as a link does, which costs much less than loading the page. */
const go = (page, view, params = {}) => page.evaluate((address) => globalThis.history.pushState(null, '', address), `./${view}?${new URLSearchParams(params)}`);

async function startConsole(options = [], env = {}) {
  const child = spawn(process.execPath, [process.env.CONSOLE, '--port=0', `--timeout=${TIMEOUT / 1000}`, ...options],
    { env: { ...process.env, ...env }, stdio: ['ignore', 'pipe', 'inherit'] });
  const ended = once(child, 'exit');
  const stop = () => child.kill() && ended;
  atEnd(stop);
  const printed = [];
  const [line] = await Promise.race([once(createInterface({ input: child.stdout }).on('line', (each) => printed.push(each)), 'line'), ended]);
  const [, address, token] = /^Open (\S+)#token=(\S+)$/.exec(line);

  /** Asks as the page does. */
  async function api(route, body) {
    const response = await fetch(`${address}api/${route}`, { headers: { 'X-Qlog-Token': token, 'Connection': 'close' }, ...body && { method: 'POST', body: JSON.stringify(body) } });
    return { status: response.status, answer: await response.json() };
  }

  /** Runs an action without a preview, and returns the job or the refusal. */
  async function act(action, count, id = randomUUID()) {
    let { answer } = await api('start', { id, action, count, counted_at: '2100-01-01T00:00:00.000Z' });
    while (['running', 'committing'].includes(answer.state)) ({ answer } = await api(`job?id=${answer.id}`));
    return answer;
  }
  return { address, token, stop, api, act, logged: () => printed.slice(1).map((each) => JSON.parse(each)) };
}

/** Opens a view in a new browser profile. The test fails if the page throws, opens an alert or asks another address. */
async function open(view = '', params = {}, { at = usual, token = at.token, clock, ...options } = {}) {
  const context = await browser.newContext({ viewport: { width: 1200, height: 800 }, timezoneId: 'Asia/Tokyo', reducedMotion: 'reduce', ...options });
  atEnd(() => context.close());
  context.setDefaultTimeout(TIMEOUT);
  if (clock) await context.clock.install();
  const page = await context.newPage();
  const faults = [];
  pages.push({ page, faults });
  page.on('pageerror', (error) => faults.push(error.stack));
  page.on('dialog', (dialog) => faults.push(`an alert: ${dialog.message()}`));
  page.on('request', (request) => /^(data|blob):/.test(request.url()) || request.url().startsWith(at.address) || faults.push(request.url()));
  const search = new URLSearchParams(params).toString();
  await page.goto(`${at.address}${view}${search && `?${search}`}${token ? `#token=${token}` : ''}`);
  return page;
}

const button = (within, name) => within.getByRole('button', { name, exact: true });
const link = (within, name) => within.getByRole('link', { name, exact: typeof name === 'string' });
const panel = (page, name) => page.getByRole('region', { name, exact: typeof name === 'string' });
const excerpts = (page) => page.locator('.excerpt a');

/** Confirms the open dialog with this button, checks its report, closes it, and returns the SQL that it showed. */
async function confirm(page, verb, report) {
  const dialog = page.getByRole('dialog');
  await button(dialog, verb).click();
  await button(dialog, 'Close').waitFor();
  assert.match(await dialog.innerText(), report);
  const statements = await dialog.getByLabel('SQL', { exact: true }).innerText();
  await button(dialog, 'Close').click();
  return statements;
}

/** Previews an action as the page does. Its `confirm` accepts the warnings, and returns the job. */
async function dialogOf({ api }, action) {
  const { answer: shown } = await api('preview', action);
  const codes = shown.warnings?.map(({ code }) => code);
  async function carryOut() {
    let { answer } = await api('start', { id: shown.id, action, count: shown.count, counted_at: shown.counted_at, previewed: true, accepted: codes });
    while (['running', 'committing'].includes(answer.state)) ({ answer } = await api(`job?id=${shown.id}`));
    return answer;
  }
  return { ...shown, codes, confirm: carryOut };
}

/** Makes dead letters of the next messages. */
const kill = (queue, n, reason, group = '') =>
  sql('SELECT sum(queue_reject(lease_id, reason => $3)) FROM (SELECT DISTINCT lease_id FROM queue_pop($1::text, $2, $4)) AS l', queue, n, reason, group);

const fill = (queue, from, to, key = null) =>
  sql('SELECT count(queue_push($1::text, n::text, partition => $4::text)) FROM generate_series($2::int, $3) AS n', queue, from, to, key);

async function cleanUp() {
  for (const cleanup of cleanups.reverse()) await cleanup();
  [cleanups, pages, db] = [[], [], undefined];
}

/** Runs the tests in order. Each begins without queues, and gets the console that `open` uses by default. */
async function run(tests) {
  usual = await startConsole();
  cleanups = [];
  try {
    browser = await chromium.launch({
      executablePath: execFileSync('sh', ['-c', 'command -v chromium-headless-shell'], { encoding: 'utf8' }).trim(),
      args: ['--disable-gpu', '--disable-quic', '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost'],
      timeout: TIMEOUT,
    });
    for (const [name, test] of Object.entries(tests).filter(([each]) => each.match(process.env.QLOG_CASES ?? ''))) {
      try {
        await sql('SELECT count(queue_drop(queue)) FROM qlog_queues');
        await test(usual);
        assert.deepEqual(pages.flatMap(({ faults }) => faults), []);
        console.log(`ok ${name}`);
      } catch (error) {
        const shown = await pages.at(-1)?.page.locator('body').innerText().catch(String);
        console.log(`not ok ${name}\n${error.stack}\nThe page shows: ${shown?.replace(/\s+/g, ' ').slice(-1500)}`);
      }
      await cleanUp();
    }
  } finally {
    await browser?.close();
    await usual.stop();
    process.stdin.destroy();
  }
}

module.exports = { atEnd, becomes, button, comesToShow, confirm, connect, dialogOf, excerpts, fill, go, kill, link, open, panel, please, run, shows, sql, startConsole };
