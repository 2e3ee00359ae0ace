// For console.py: loads each view of the console in Chromium, and prints as JSON what that has taken.
'use strict';

const { execFileSync, spawn } = require('node:child_process');
const { once } = require('node:events');
const { readFileSync } = require('node:fs');
const { createInterface } = require('node:readline');
const { setTimeout: sleep } = require('node:timers/promises');
const { chromium } = require('playwright-core');

const REPS = Number(process.env.REPS ?? 3);
const OPEN_SECONDS = 120;

const output = (...command) => execFileSync(command[0], command.slice(1), { encoding: 'utf8' }).trim();
const psql = (text) => output('psql', '-XAtc', text);

/** The CPU time of each process of the console and of its backends, in seconds. */
function cpuTimes(child) {
  const backends = psql("SELECT pid FROM pg_stat_activity WHERE application_name = 'qlog-console'").split('\n');
  return new Map([child.pid, ...backends].map((pid) => {
    const [user, system] = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ').at(-1).split(' ').slice(11, 13);
    return [pid, (Number(user) + Number(system)) / 100];
  }));
}

const spentSince = (before, after) => [...after].reduce((sum, [pid, time]) => sum + time - (before.get(pid) ?? 0), 0);

/** In the page: waits until it has drawn this element, and no part is still loading. Polling would slow it down. */
const painted = (selector) => new Promise((resolve) => {
  const { document, MutationObserver, requestAnimationFrame } = globalThis;
  const check = () => document.querySelector(selector) && !document.querySelector('[aria-busy]') && requestAnimationFrame(() => setTimeout(resolve));
  new MutationObserver(check).observe(document, { childList: true, subtree: true });
  check();
});

async function main(child) {
  const [line] = await once(createInterface({ input: child.stdout }), 'line');
  const browser = await chromium.launch({ executablePath: output('sh', '-c', 'command -v chromium-headless-shell'), args: ['--disable-gpu', '--disable-quic'] });
  const session = await browser.newBrowserCDPSession();
  const browserTimes = async () => new Map((await session.send('SystemInfo.getProcessInfo')).processInfo.map((each) => [each.id, each.cpuTime]));
  const page = await browser.newPage();
  page.setDefaultTimeout(300_000);
  await page.goto(line.split(' ')[1]);

  // Each view has its address, what it must show, and whether its CPU is measured.
  const id = psql("SELECT message_id FROM qlog_messages WHERE queue = 'failures' AND state = 'dead' ORDER BY place DESC LIMIT 1");
  const views = {
    'all queues': ['', '.trend canvas', true],
    'one queue': ['queue?queue=backlog', 'canvas', true],
    'messages': ['messages?queue=backlog', '.excerpt', true],
    'their last page': ['messages?queue=backlog&before=end', '.excerpt'],
    'leased messages': ['messages?queue=backlog&state=leased', '.excerpt'],
    'retrying messages': ['messages?queue=backlog&state=retrying', '.toolbar'],
    'messages of one key': ['messages?queue=backlog&key=customer+77', '.excerpt'],
    'dead letters': ['messages?queue=failures&state=dead', '.reasons button', true],
    'those of one reason': ['messages?queue=failures&state=dead&reason=HTTP+500+from+the+bank', '.excerpt'],
    'those of an old key': ['messages?queue=failures&state=dead&key=customer+77', '.excerpt'],
    'one of them by its id': [`messages?queue=failures&state=dead&id=${id}`, '.excerpt'],
    'one message': [`message?queue=failures&id=${id}`, '.listing', true],
    'finished jobs': ['finished?queue=results', '.excerpt', true],
    'a job found by its id': [`find?text=${psql('SELECT message_id FROM job_outcomes LIMIT 1')}`, '.excerpt'],
    'flows': ['flows', 'tbody', true],
    'workers': ['workers', 'tbody', true],
    'options': ['options?queue=backlog', '.option'],
    'server': ['server', '.gauge', true],
  };

  async function load(view, shown) {
    const start = performance.now();
    await page.goto(new URL(`./${view}`, page.url()).href, { waitUntil: 'commit' });
    await page.evaluate(painted, `${shown}, [role=alert]`);
    const ms = performance.now() - start;
    if (await page.getByRole('alert').count() > 0) throw new Error(await page.locator('main').innerText());
    return ms;
  }

  const results = {};
  for (const [name, [view, shown]] of Object.entries(views)) {
    const times = [];
    const before = [cpuTimes(child), await browserTimes()];
    for (let i = 0; i < REPS; i++) times.push(await load(view, shown));
    const [server_ms, browser_ms] = [cpuTimes(child), await browserTimes()].map((after, i) => 1000 * spentSince(before[i], after) / REPS);
    results[name] = { ms: times.sort((a, b) => a - b)[REPS >> 1], server_ms, browser_ms };
  }

  // The page's clock skips the waits between its requests, so that minutes pass in seconds.
  let underWay = 0;
  page.on('request', () => underWay++).on('requestfinished', () => underWay--).on('requestfailed', () => underWay--);
  await page.clock.install();
  for (const [name, [view, shown]] of Object.entries(views).filter(([, each]) => each[2])) {
    await load(view, shown);
    await page.clock.pauseAt(await page.evaluate('Date.now()') + 2000);
    const before = cpuTimes(child);
    for (let second = 0; second < OPEN_SECONDS; second++) {
      await page.clock.runFor(1000);
      do await sleep(3); while (underWay > 0);
    }
    results[name].cpu = 100 * spentSince(before, cpuTimes(child)) / OPEN_SECONDS;
    await page.clock.resume();
  }
  await browser.close();
  console.log(JSON.stringify(results));
}

const child = spawn(process.execPath, [`${__dirname}/package/dist/qlog-console.cjs`, '--port=0', '--timeout=100'], { stdio: ['ignore', 'pipe', 'inherit'] });
main(child).catch((error) => {
  console.error(error);
  process.exitCode = 1;
}).finally(() => {
  child.kill();
  process.exit();
});
