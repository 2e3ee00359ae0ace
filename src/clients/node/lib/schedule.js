// Periodic jobs. Every worker pushes every tick, by the server's clock, and a dedup id keeps one message of them.
// Times are seconds since 1970. The Python package pushes the same ticks with the same ids.
'use strict';

const { setTimeout: sleep } = require('node:timers/promises');
const { milliseconds } = require('./durations');
const { isPermanent } = require('./errors');
const { checkNames } = require('./options');
const { json } = require('./producer');

// With dedup_until = done, an id is free again once its job is done. So such a tick is pushed between these many seconds before its time.
const EARLIEST = 10;
const LATEST = 1;

// The window is NULL with dedup_until = done.
const WINDOWS = `SELECT extract(epoch FROM clock_timestamp()) AS now, json_object_agg(queue, CASE WHEN options->>'dedup_until' IS DISTINCT FROM 'done'
                          THEN extract(epoch FROM coalesce(options->>'dedup_window', '1 h')::interval) END) AS windows
                 FROM qlog.qlog_queues WHERE queue = ANY ($1)`;
const PUSH = `SELECT qlog.queue_push($1::text, payload => $2::text, partition => $3::text, dedup_id => $4::text, headers => $5::json, deliver_at => to_timestamp($6))
              WHERE clock_timestamp() <= to_timestamp($7)`;

/** @returns {typeof import('croner').Cron} */
function loadCron() {
  try {
    return require('croner').Cron;
  } catch (cause) {
    throw new Error('schedules need the package croner: npm install croner', { cause });
  }
}

class Schedule {
  #cron;
  #runsHourly;
  #clock;
  /** @type {Map<number, number>} By the quarter of an hour. */
  #offsets = new Map();

  /** @param {import('..').Schedule} options */
  constructor(options) {
    const { name, cron, queue, payload = null, timeZone = 'UTC', partition, catchUp = '5 min' } = options;
    checkNames(`schedule '${name}'`, options, ['name', 'cron', 'queue', 'payload', 'timeZone', 'partition', 'catchUp']);
    if (![name, cron, queue].every((text) => typeof text === 'string' && text !== '')) throw new TypeError('a schedule needs the strings name, cron and queue');
    this.name = name;
    this.queue = queue;
    this.partition = partition;
    this.payload = json(payload);
    this.catchUp = (milliseconds('catchUp', catchUp) ?? Infinity) / 1000;
    this.#runsHourly = cron === '@hourly' || Boolean(cron.trim().split(/\s+/).at(-4)?.startsWith('*'));
    this.#clock = new Intl.DateTimeFormat('en-US', { timeZone, timeZoneName: 'longOffset' });
    const Cron = loadCron();
    try {
      this.#cron = new Cron(cron, { utcOffset: 0 });
      if (this.tickAfter(Date.now() / 1000) === Infinity) throw new Error('it never ticks');
    } catch (cause) {
      throw new TypeError(`schedule '${name}' cannot use the cron expression '${cron}': ${Object(cause).message}`, { cause });
    }
  }

  /**
   * The library sees only the wall clock. Across a change of summer time, its own ticks depend on the moment from which it looks.
   * A time that the clock skips comes that much later. A time that the clock repeats comes once, unless the schedule runs every hour.
   * @param {number} moment
   */
  tickAfter(moment) {
    let best = Infinity;
    let date = new Date(1000 * (Math.floor(moment) + Math.min(this.#offset(moment - 7200), this.#offset(moment + 7200))));
    for (let next; (next = this.#cron.nextRun(date)); date = next) {
      const wall = next.getTime() / 1000;
      const readings = [wall - this.#offset(wall - 86400), wall - this.#offset(wall + 86400)];
      const real = readings.filter((reading) => reading + this.#offset(reading) === wall);
      const ticks = real.length === 0 ? [readings[0]] : real.slice(0, this.#runsHourly ? 2 : 1);
      best = Math.min(best, ...ticks.filter((tick) => tick > moment));
      if (Math.min(...(real.length === 0 ? readings : real)) >= best) break; // No later time on the wall can come earlier.
    }
    return best;
  }

  /**
   * How far the wall clock is ahead of UTC.
   * @param {number} moment
   */
  #offset(moment) {
    const quarter = Math.floor(moment / 900);
    if (!this.#offsets.has(quarter)) {
      const [, sign, hours = 0, minutes = 0] = /GMT(?:([+-])(\d+):(\d+))?/.exec(this.#clock.format(quarter * 900e3)) ?? [];
      if (this.#offsets.size > 100) this.#offsets.clear();
      this.#offsets.set(quarter, (sign === '-' ? -60 : 60) * (60 * Number(hours) + Number(minutes)));
    }
    return /** @type {number} */ (this.#offsets.get(quarter));
  }
}

/** @param {readonly import('..').Schedule[]} list */
function toSchedules(list) {
  const schedules = list.map((options) => new Schedule(options));
  const twice = schedules.find(({ name }, index) => schedules.findIndex((other) => other.name === name) < index);
  if (twice) throw new TypeError(`two schedules have the name '${twice.name}'`);
  return schedules;
}

/**
 * Pushes the ticks of a schedule that are due, and returns when the next one will be.
 * @param {import('./link').Link} link
 * @param {Schedule} schedule
 * @param {number} now
 * @param {number | null} window
 * @param {Map<Schedule, number>} pushed The last tick of each schedule.
 */
async function pushDue(link, schedule, now, window, pushed) {
  const { name, queue, payload, partition, catchUp } = schedule;
  if (window === 0) throw Object.assign(new Error(`schedule '${name}' needs dedup ids, but the dedup_window of queue '${queue}' is 0`), { code: '22023' });

  // The first push of a tick is remembered for the window. Half of it leaves time for a slow push.
  const [early, late] = window === null ? [EARLIEST, -LATEST] : [0, Math.min(Math.max(catchUp, 1), window / 2)];
  let tick = schedule.tickAfter(Math.max(now - late, pushed.get(schedule) ?? 0));

  // Of the ticks that have passed, only the latest is pushed.
  for (let back = 1; tick <= now - back; back *= 2) {
    const later = schedule.tickAfter(now - back);
    if (later <= now) tick = later;
  }
  for (let next; tick <= now + early; tick = next) {
    next = schedule.tickAfter(tick);
    if (next <= now) continue;
    const headers = { schedule: name, tick: new Date(1000 * tick).toISOString().replace('.000', '') };
    await link.query(PUSH, [queue, payload, partition, `schedule:${name}:${tick}`, json(headers), early ? tick : null, tick + late]);
    pushed.set(schedule, tick);
  }
  return tick - early;
}

/**
 * Ends when the worker stops, and throws permanent errors.
 * @param {import('./run').Settings} settings
 * @param {import('./link').Link} link
 * @param {AbortSignal} stop
 */
async function keepSchedules({ schedules, log }, link, stop) {
  const pushed = new Map();
  const pauseAfter = (/** @type {unknown} */ error) => {
    if (isPermanent(error)) throw error;
    if (!stop.aborted) log('could not push a tick, trying again:', error);
    return 1;
  };
  while (schedules.length > 0 && !stop.aborted) {
    let pause = 30;
    try {
      const [row] = await link.query(WINDOWS, [schedules.map(({ queue }) => queue)]);
      const windows = new Map(Object.entries(JSON.parse(row.windows ?? '{}')));
      const now = Number(row.now);

      // A push creates a missing queue. A full one must not hold up the other schedules.
      for (const schedule of schedules) {
        const window = windows.has(schedule.queue) ? windows.get(schedule.queue) : 3600;
        pause = Math.min(pause, await pushDue(link, schedule, now, window, pushed).then((due) => due - now, pauseAfter));
      }
    } catch (error) {
      pause = pauseAfter(error);
    }
    await sleep(Math.ceil(1000 * pause), null, { signal: stop }).catch(() => {});
  }
}

module.exports = { Schedule, toSchedules, keepSchedules };
