// An operator who uses the console: each kind of action, and the reads of its pages. The arguments are the console's command.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import pg from 'pg';
import { takePart, until } from './rounds.mjs';

const server = spawn(process.execPath, process.argv.slice(2), { stdio: ['ignore', 'pipe', 'inherit'] });
process.on('exit', () => server.kill()).on('SIGTERM', () => process.exit(1));
const [line] = await once(createInterface({ input: server.stdout }), 'line');
const [, address, token] = /^Open (\S+)#token=(\S+)$/.exec(line);
const pool = new pg.Pool().on('error', () => {});

const ask = (route, body) => fetch(`${address}api/${route}`, {
  headers: { 'X-Qlog-Token': token, 'Connection': 'close' }, ...body && { method: 'POST', body: JSON.stringify(body) },
});

async function api(route, body) {
  const response = await ask(route, body);
  const answer = await response.json();
  assert.equal(response.status, 200, `${route} ${JSON.stringify([body, answer])}`);
  return answer;
}

/** Confirms the preview of an action, as the page does, and checks how many messages it has touched. */
async function act(touched, kind, fields) {
  const action = { kind, ...fields };
  const { id, count, counted_at } = await api('preview', action);
  let job = await api('start', { id, action, count, counted_at, previewed: true });
  while (['running', 'committing'].includes(job.state)) job = await api(`job?id=${id}`);
  assert.deepEqual([job.state, job.touched], ['done', touched], `${kind} ${JSON.stringify(job)}`);
  return job;
}

/** Runs a statement whose $1 is the queue, and returns its first value. */
const sql = async (text, queue) => (await pool.query({ text, values: [queue], rowMode: 'array' })).rows[0]?.[0];
const queueOf = (round) => `console ${round}`;
const json = (text) => ({ format: 'json', text });
const all = (queue, state) => ({ target: { filter: { queue, state } } });
const push = async (queue, text, delay = null) => (await act(1, 'push', { queue, payload: json(text), key: null, headers: null, delay })).pushed;
const pop = (queue, call) => sql(`SELECT ${call} FROM queue_pop($1::text, lease => '1 h')`, queue);
const kill = (queue) => pop(queue, "queue_reject(lease_id, reason => 'planned in ' || $1)");
const contents = (queue) => sql("SELECT string_agg(state || ' ' || payload, ', ' ORDER BY payload::text) FROM qlog_messages WHERE queue = $1", queue);
const becomes = (queue, wanted) => until(async () => await contents(queue) === wanted);

async function readPages(queue, id) {
  const ofQueue = `queue=${encodeURIComponent(queue)}`;
  const routes = [
    ...'status health queues trends failures run-times long-jobs stages flow-list workers tasks duties resources server-history'.split(' '),
    ...'queue keys back-off leases counts reasons outcomes'.split(' ').map((name) => `${name}?${ofQueue}`),
    ...'message trace timelines blockers holders'.split(' ').map((name) => `${name}?${ofQueue}&id=${id}`),
    ...'ready leased retrying delayed dead'.split(' ').map((state) => `messages?${ofQueue}&state=${state}`),
    `history?${ofQueue}&seconds=3600`, `find?text=${id}`, `kept?${ofQueue}&text=1`, 'failed-jobs?error=planned',
  ];
  for (const route of routes) await api(route);
}

async function steerMessages(queue) {
  const id = await push(queue, '3');
  await kill(queue);
  await act(1, 'retry-failures', { error: (await api('failures')).groups.find(({ error }) => error.includes('planned in console')).error });
  await pop(queue, "queue_nack(lease_id, retry_after => '1 h')");
  await act(1, 'reject', { target: { filter: { queue, state: 'retrying', group: '', id } } });
  await becomes(queue, 'dead 3');
  const { pushed } = await act(1, 'correct', { queue, id, payload: json('4'), also: [] });
  await act(1, 'release', { queue, lease: await pop(queue, 'lease_id') });
  await pop(queue, "queue_back_off(lease_id, NULL, '1 h')");
  await act(1, 'end-back-off', { queue });
  await until(() => pop(queue, 'queue_ack(lease_id)'));
  await act(1, 'run-again', { queue, id: pushed });
  assert.equal(await contents(queue), 'ready 4');
  await act(1, 'delete', all(queue, 'ready'));
}

async function steerJobs(queue) {
  const id = await push(queue, '5');
  await act(1, 'send', { queue, id, group: '', name: 'go', payload: '1' });
  await kill(queue);
  await act(1, 'restart', { queue, id, group: '' });

  const flow = await sql("SELECT flow FROM flow_open($1, '7') AS flow, flow_push(flow, $1, '6')", queue);
  await act(1, 'cancel-flow', { flow });

  await sql("SELECT schedule_set($1, 'yearly', '0 0 1 1 *', payload => '8', paused => true)", queue);
  await act(1, 'run-schedule', { queue, name: 'yearly' });
  await act(0, 'resume-schedule', { queue, name: 'yearly' });
  await act(0, 'pause-schedule', { queue, name: 'yearly' });
  assert.equal(await contents(queue), 'ready 5, ready 8');
  await act(2, 'purge', { queue });
}

async function begin(round) {
  const queue = queueOf(round);
  await sql('SELECT queue_create($1)', queue);
  await act(0, 'options', { queue, changes: [{ name: 'consumed_retention', value: '1 h' }] });
  const id = await push(queue, '1');
  await kill(queue);
  await push(queue, '2', '1 h');
  await act(1, 'reschedule', { ...all(queue, 'delayed'), at: '2100-01-01T00:00:00.000Z' });
  await act(0, 'pause', { queue, side: 'pop' });
  await readPages(queue, id);
}

async function finish(round) {
  const queue = queueOf(round);
  await until(async () => (await ask('status')).ok);
  assert.equal(await contents(queue), 'dead 1, delayed 2');
  await act(0, 'resume', { queue, side: 'pop' });
  await act(1, 'redrive', all(queue, 'dead'));
  await act(1, 'run', all(queue, 'delayed'));
  await becomes(queue, 'ready 1, ready 2');
  await act(2, 'purge', { queue });
  await steerMessages(queue);
  await steerJobs(queue);
}

await takePart('console', begin, finish);
process.exit();
