// The report: findings, figures, plots and tables from the embedded data.

const COLOURS = 5;    // queues with a line of their own
const ROWS = 50;      // of a table
const POINTS = 360;   // of a plot; more samples are merged
const ALIKE = 3;      // findings of one kind that are shown

function seconds(interval) {
  const sizes = {D: 86400, H: 3600, M: 60, S: 1};
  return interval == null ? null : total([...interval.matchAll(/([\d.]+)([DHMS])/g)].map(([, n, unit]) => n * sizes[unit]));
}

const data = JSON.parse(document.getElementById('data').textContent);
const {samples = [], queues = [], groups = [], history: rows = [], log} = data;
const now = Date.parse(data.now);

// Merge neighbouring samples into points. Rates are averaged, and levels keep their peak.
const width = Math.ceil(samples.length / POINTS) || 1;
const points = Array.from({length: Math.ceil(samples.length / width)}, (_, i) => samples.slice(i * width, (i + 1) * width));
const times = points.map(point => Date.parse(point.at(-1).at));
const ofServer = (value, merge = largest) => points.map(point => merge(point.map(value)));
const periods = ofServer(sample => seconds(sample.period), total);
const perSecond = values => values.map((value, i) => value / periods[i]);
const pointAt = new Map(samples.map((sample, i) => [sample.at, Math.floor(i / width)]));
const byName = new Map(queues.map(queue => [queue.queue, Object.assign(queue, {points: []})]));

for (const [name, at, pushed, acked, failed, depth, size, ...intervals] of rows) {
  if (!byName.has(name) || !pointAt.has(at)) continue;
  const point = byName.get(name).points[pointAt.get(at)] ??= {};
  const [age, p50, p99] = intervals.map(seconds);
  for (const [key, value] of Object.entries({pushed, acked, failed})) point[key] = total([point[key], value]);
  for (const [key, value] of Object.entries({depth, size, age, p50, p99})) point[key] = largest([point[key], value]);
}
const overall = (list, key, merge = total) => merge(list.flatMap(queue => queue.points.map(point => point[key])));
for (const queue of queues) queue.weight = queue.depth + queue.dead + overall([queue], 'pushed');
queues.sort((a, b) => b.weight - a.weight).forEach((queue, i) => queue.colour = i < COLOURS ? `c${i}` : 'rest');

function ofQueues(list, key, merge = total) {
  const active = list.filter(queue => queue.points.length);
  return times.map((_, i) => merge(active.map(queue => queue.points[i]?.[key])));
}
const line = (name, colour, values) => ({name, colour, values});
const plural = (n, noun) => `${exact(n)} ${noun}${n === 1 ? '' : 's'}`;
const groupName = group => group.consumer_group ? `${group.queue} / ${group.consumer_group}` : group.queue;

function linePerQueue(list, key, merge) {
  const rest = list.slice(COLOURS);
  const lines = list.slice(0, COLOURS).map(queue => line(queue.queue, queue.colour, ofQueues([queue], key, merge)));
  return rest.length ? [...lines, line(plural(rest.length, 'other'), 'rest', ofQueues(rest, key, merge))] : lines;
}

let plots = [];   // of the page as it is shown

const card = (title, note, ...content) => html('section', {class: 'card'}, html('h3', {}, title), html('p', {}, note), content);
const grid = (kind, ...cards) => html('div', {class: `grid ${kind}`}, cards);
const badge = (level, text) => html('span', {class: `badge ${level}`}, text);
const bar = (text, share, colour) =>
  [text, html('span', {class: 'bar'}, html('i', {style: `width: ${100 * (share || 0)}%; ${tint(colour)}`}))];

function plot(title, note, format, lines, logarithmic) {
  if (times.length < 2 || largest(lines.flatMap(each => each.values)) == null)
    return card(title, note, html('div', {class: 'plot empty'}, times.length < 2 ? 'Not enough history yet' : 'Nothing in this period'));
  const [box, legend] = [html('div', {class: 'plot'}), html('div', {class: 'legend'})];
  plots.push({title, times, lines, format, logarithmic, box, legend});
  return card(title, note, box, legend);
}

// Show the values of one point in all legends, or those of the last point if i is null.
function pointTo(i) {
  for (const {lines, format, legend, moveCursor} of plots) {
    moveCursor(i);
    legend.replaceChildren(...lines.map(({name, colour, values}) =>
      html('div', {}, dot(colour), html('span', {}, name), html('b', {}, format(values.at(i ?? -1))))));
  }
}

function drawPlots() {
  for (const each of plots) each.moveCursor = drawPlot(each.box, each, pointTo);
  pointTo(null);
}

function table(title, note, list, columns) {
  const cell = content => html('td', content === '0' || content === '–' ? {class: 'nothing'} : {}, content);
  return card(title, note, html('div', {class: 'scroll'}, html('table', {},
    html('tr', {}, Object.keys(columns).map(name => html('th', {}, name))),
    list.slice(0, ROWS).map(row => html('tr', {}, Object.values(columns).map(column => cell(column(row))))))),
    list.length > ROWS && html('p', {}, `and ${exact(list.length - ROWS)} more`));
}

// Show the rows of qlog_health, which has the worst first. Many of one kind are cut short.
function findings() {
  const {health} = data;
  const kinds = new Map(health.map(row => [row.severity + row.finding, []]));
  for (const row of health) kinds.get(row.severity + row.finding).push(row);
  const found = [...kinds.values()].map(alike => [
    alike[0].severity,
    alike.slice(0, ALIKE).map(row => row.queue == null ? row.detail : `${groupName(row)}: ${row.detail}`).join(' ') +
      (alike.length > ALIKE ? ` And ${exact(alike.length - ALIKE)} more in qlog_health.` : ''),
    alike[0].hint]);
  if (!found.length) found.push(['good', 'Nothing needs attention.', data.state === 'standby' ? 'This is a standby. The primary has the history.' : '']);
  return html('section', {class: 'card findings'}, found.map(([level, fact, advice]) => [
    badge(level, {good: 'Healthy', info: 'Note', warning: 'Warning', critical: 'Critical'}[level]),
    html('div', {}, html('b', {}, fact), ' ', html('p', {}, advice))]));
}

function figures(list, ownGroups) {
  const figure = (title, value, note) => html('section', {class: 'card'}, html('h3', {}, title), html('strong', {}, value), html('p', {}, note));
  const flow = (title, key) => figure(title, count(overall(list, key)), `${count(overall(list, key) / total(periods) || 0)} per second`);
  const sum = key => total(list.map(queue => queue[key]));
  return grid('figures',
    figure('Depth now', count(sum('depth')), `in ${plural(list.length, 'queue')}`),
    figure('Oldest message', duration(largest(ownGroups.map(group => seconds(group.oldest_unacked_age)))), 'not yet finished'),
    times.length > 0 && [flow('Pushed', 'pushed'), flow('Acknowledged', 'acked')],
    figure('Dead letters', count(sum('dead')), `${count(overall(list, 'failed'))} failed attempts`),
    figure('Disk free', bytes(log.disk_free), `${bytes(total(data.files.map(files => files.bytes)))} in log files`));
}

function queuePlots(list) {
  const waits = list.length === 1 ? ['p50', 'p99'].map((key, i) => line(key, `c${2 * i}`, ofQueues(list, key, largest))) : linePerQueue(list, 'p99', largest);
  return grid('',
    plot('Depth', 'Unfinished messages', count, linePerQueue(list, 'depth')),
    plot('Rates', 'Messages per second; each consumer group acknowledges separately', count,
      [['pushed', 'c0'], ['acked', 'c1'], ['failed', 'critical']].map(([key, colour]) => line(key, colour, perSecond(ofQueues(list, key))))),
    plot('Latency', `From push to first delivery${list.length === 1 ? '' : ', 99th percentile'}`, duration, waits, true),
    plot('Lag', 'Age of the oldest message in the slowest consumer group', duration, linePerQueue(list, 'age', ages => largest(ages) ?? 0)));
}

function queueTables(list, ownGroups) {
  return [
    grid('', table('Queues', 'The busiest first. Choose one to see it alone.', list, {
      'Queue': queue => [dot(queue.colour), html('button', {onclick: () => show(queue.queue)}, queue.queue)],
      'Depth over time': queue => sparkline(line('', queue.colour, ofQueues([queue], 'depth'))),
      'Depth': queue => exact(queue.depth),
      'Leased': queue => exact(queue.leased),
      'Delayed': queue => exact(queue.delayed),
      'Dead': queue => queue.dead ? badge('warning', exact(queue.dead)) : '0',
      'Pushed': queue => exact(overall([queue], 'pushed')),
      'Failed': queue => exact(overall([queue], 'failed')),
      'Worst p99': queue => duration(overall([queue], 'p99', largest)),
      'Size': queue => bytes(queue.live_bytes)})),
    grid('', table('Consumer groups', 'The furthest behind first', ownGroups, {
      'Queue / group': groupName,
      'Lag': group => bar(exact(group.lag), group.lag / ownGroups[0].lag, byName.get(group.queue)?.colour),
      'Oldest message': group => duration(seconds(group.oldest_unacked_age)),
      'Redelivered': group => exact(group.redelivered),
      'Last pop': group => group.last_pop ? `${duration(Math.max(now - Date.parse(group.last_pop), 1) / 1000)} ago` : 'never'}))];
}

function serverPlots() {
  const rate = key => perSecond(ofServer(sample => sample[key], total));
  return grid('thirds',
    plot('Sync time', 'Writing and syncing one group commit', duration,
      ['p50', 'p99'].map((key, i) => line(key, `c${2 * i}`, ofServer(sample => seconds(sample[`sync_${key}`])))), true),
    plot('Group commit', 'Log entries and syncs per second', count, [line('entries', 'c0', rate('entries')), line('syncs', 'c1', rate('fsyncs'))]),
    plot('Log writes', 'Bytes per second', bytes, [line('written', 'c0', rate('bytes'))]),
    plot('Backlog on disk', 'Unfinished messages and dead letters', bytes, [line('this database', 'c3', ofQueues(queues, 'size'))]),
    plot('Disk free', 'On the fullest file system of qlog', bytes, [line('free', 'c1', ofServer(sample => sample.disk_free, values => values.at(-1)))]),
    plot('State memory', `Live objects, of ${bytes(log.state_memory_limit)}`, bytes, [line('used', 'c0', ofServer(sample => sample.state_memory_used))]));
}

function serverTables() {
  return grid('',
    table('Background duties', 'From qlog_stat_workers', data.workers, {
      'Duty': worker => [dot(worker.last_error ? 'warning' : worker.pid ? 'good' : 'rest'), worker.role],
      'State': worker => worker.state || '–',
      'Passes': worker => exact(worker.passes),
      'Last pass': worker => duration(worker.last_pass_time && worker.last_pass_time / 1000),
      'Restarts': worker => exact(worker.restarts)}),
    grid('stacked', log && fileTable(), replicationTables()));
}

function fileTable() {
  const kinds = [...data.files, {...data.traces, held_by: 'traces'}];
  return table('Files', 'Why they are still on disk', kinds, {
    'Held by': files => files.held_by,
    'Files': files => exact(files.files),
    'Size': files => bar(bytes(files.bytes), files.bytes / largest(kinds.map(kind => kind.bytes)), 'c3')});
}

function replicationTables() {
  const own = data.follower && table('This standby', 'How far its queues are behind the replayed WAL', [data.follower], {
    'State': follower => follower.state,
    'Entries': follower => exact(follower.lag_entries),
    'Time': follower => duration(seconds(follower.lag)),
    'Stash': follower => bytes(follower.stash_bytes)});
  if (!data.standbys.length) return own || card('Standbys', 'None is connected to this server.');
  return [own, table('Standbys', 'A failover loses the WAL that is not flushed', data.standbys, {
    'Standby': standby => [dot(standby.state === 'streaming' ? 'good' : 'warning'), standby.slot_name ?? standby.application_name],
    'State': standby => standby.state,
    'Not flushed': standby => bytes(standby.flush_lag_bytes),
    'Not replayed': standby => bytes(standby.replay_lag_bytes),
    'WAL held': standby => bytes(standby.held_bytes)})];
}

function heading(chosen) {
  const moment = time => `${day(time)} ${clock(time)}`;
  const period = `${times.length ? `${moment(times[0])} – ` : ''}${moment(now)} ${Intl.DateTimeFormat().resolvedOptions().timeZone}`;
  return html('header', {},
    html('div', {}, html('h1', {}, html('span', {}, 'Queues of '), data.database), html('p', {}, `${data.cluster} · ${period}`)),
    queues.length > 1 && html('select', {'aria-label': 'Queue', onchange: event => show(event.target.value)},
      new Option('All queues', ''), queues.slice(0, 1000).map(({queue}) => new Option(queue, queue, false, queue === chosen))),
    html('button', {onclick: () => document.documentElement.classList.toggle('dark')}, 'Light / dark'));
}

// Build the page for one queue, or for all if the name is empty.
function show(chosen) {
  const [list, ownGroups] = [queues, groups].map(all => all.filter(({queue}) => !chosen || queue === chosen));
  const charted = data.state === 'ready';
  plots = [];
  document.querySelector('main').replaceWith(html('main', {},
    heading(chosen), findings(),
    log && [figures(list, ownGroups), html('h2', {}, chosen ? `Messages of ${chosen}` : 'Messages'), charted && queuePlots(list), queueTables(list, ownGroups)],
    html('h2', {}, 'Server'), charted && serverPlots(), serverTables(),
    html('footer', {}, `qlog ${data.version} for PostgreSQL ${data.postgres} · ${plural(samples.length, 'sample')} · This page contains no payloads.`)));
  drawPlots();
  scrollTo(0, 0);
}

document.title = `Queues of ${data.database} · qlog`;
document.documentElement.classList.toggle('dark', matchMedia('(prefers-color-scheme: dark)').matches);
addEventListener('resize', drawPlots);
show('');
