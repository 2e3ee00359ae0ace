// Periodic jobs. Every worker pushes every tick, by the server's clock, and a dedup id keeps one message of them.
// Times are seconds since 1970. The Python package pushes the same ticks with the same ids.
'use strict';

const { setTimeout: sleep } = require('node:timers/promises');
const { Cron } = require('./time/cron');
const { milliseconds } = require('./time/durations');
const { isPermanent } = require('./rules/errors');
const { checkNames } = require('./rules/settings');
const { json } = require('./producer');
const { findZone } = require('./time/zones');

// With dedup_until = done, an id is free again once its job is done. So such a tick is pushed between these many seconds before its time.
const EARLIEST = 10;
const LATEST = 1;

// The window is NULL with dedup_until = done. The table qlog_ticks is missing before version 1.3, and on a router.
const WINDOWS = `SELECT extract(epoch FROM clock_timestamp()) AS now, json_object_agg(queue, CASE WHEN options->>'dedup_until' IS DISTINCT FROM 'done'
                          THEN extract(epoch FROM coalesce(options->>'dedup_window', '1 h')::interval) END) AS windows,
                        has_table_privilege(to_regclass($name$qlog.qlog_ticks$name$), 'UPDATE')::text AS keeps_ticks
                 FROM qlog.qlog_queues WHERE queue = ANY ($1)`;
const PUSH = `SELECT qlog.queue_push($1::text, payload => $2::text, partition => $3::text, dedup_id => $4::text, headers => $5::json, deliver_at => to_timestamp($6))
              FROM due`;
const DUE =
  'SELECT $1::text, $8::text, to_timestamp($9) WHERE clock_timestamp() <= to_timestamp($7)';

// Only a later tick is pushed, whatever was edited. A tick far in the future comes from a wrong clock, and must not stop the schedule.
const DUE_AND_LATER = `INSERT INTO qlog.qlog_ticks AS latest (queue, schedule, tick) ${DUE} ON CONFLICT (pusher, queue, schedule)
                       DO UPDATE SET tick = excluded.tick WHERE latest.tick < excluded.tick OR latest.tick > clock_timestamp() + '1 min' RETURNING 1`;

class Schedule {
  #cron;
  #offset;

  /** @param {import('..').Schedule} options */
  constructor(options) {
    const {
      name,
      cron,
      queue,
      payload = null,
      timeZone = 'UTC',
      partition,
      catchUp = '5 min',
    } = options;
    checkNames(`schedule '${name}'`, options, [
      'name',
      'cron',
      'queue',
      'payload',
      'timeZone',
      'partition',
      'catchUp',
    ]);
    if (![name, cron, queue].every((text) => typeof text === 'string' && text !== ''))
      throw new TypeError('a schedule needs the strings name, cron and queue');
    this.name = name;
    this.queue = queue;
    this.partition = partition;
    this.payload = json(payload);
    this.catchUp = (milliseconds('catchUp', catchUp, Infinity) ?? Infinity) / 1000;
    this.#offset = findZone(timeZone);
    try {
      this.#cron = new Cron(cron);
      if (this.tickAfter(Date.now() / 1000) === Infinity) throw new Error('it never ticks');
    } catch (cause) {
      throw new TypeError(
        `schedule '${name}' cannot use the cron expression '${cron}': ${Object(cause).message}`,
        { cause },
      );
    }
  }

  /**
   * Returns Infinity after the last tick.
   * A time that the clock skips comes that much later. A time that the clock repeats comes once, unless the schedule runs every hour.
   * @param {number} moment
   */
  tickAfter(moment) {
    let best = Infinity;
    const start =
      Math.floor(moment) + Math.min(this.#offset(moment - 7200), this.#offset(moment + 7200));
    for (let wall = this.#cron.after(start); wall < Infinity; wall = this.#cron.after(wall)) {
      const readings = [wall - this.#offset(wall - 86400), wall - this.#offset(wall + 86400)];
      const real = readings.filter((reading) => reading + this.#offset(reading) === wall);
      const ticks =
        real.length === 0 ? [readings[0]] : real.slice(0, this.#cron.runsHourly ? 2 : 1);
      best = Math.min(best, ...ticks.filter((tick) => tick > moment));
      if (Math.min(...(real.length === 0 ? readings : real)) >= best) break; // No later time on the wall can come earlier.
    }
    return best;
  }
}

/** @param {readonly import('..').Schedule[]} list */
function toSchedules(list) {
  const schedules = list.map((options) => new Schedule(options));
  const twice = schedules.find(
    ({ name }, index) => schedules.findIndex((other) => other.name === name) < index,
  );
  if (twice) throw new TypeError(`two schedules have the name '${twice.name}'`);
  return schedules;
}

/**
 * Pushes the ticks of a schedule that are due, and returns when the next one will be.
 * @param {import('./db/own_statements').Link} link
 * @param {Schedule} schedule
 * @param {{ now: number, window: number | null, keepsTicks: boolean }} server
 * @param {Map<Schedule, number>} pushed The last tick of each schedule.
 */
async function pushDue(link, schedule, { now, window, keepsTicks }, pushed) {
  const { name, queue, payload, partition, catchUp } = schedule;
  if (window === 0)
    throw Object.assign(
      new Error(
        `schedule '${name}' needs dedup ids, but the dedup_window of queue '${queue}' is 0`,
      ),
      { code: '22023' },
    );

  // The first push of a tick is remembered for the window. Half of it leaves time for a slow push.
  const [early, late] =
    window === null ? [EARLIEST, -LATEST] : [0, Math.min(Math.max(catchUp, 1), window / 2)];
  let tick = schedule.tickAfter(Math.max(now - late, pushed.get(schedule) ?? 0));

  // Of the ticks that have passed, only the latest is pushed.
  for (let back = 1; tick <= now - back; back *= 2) {
    const later = schedule.tickAfter(now - back);
    if (later <= now) tick = later;
  }
  for (let next; tick <= now + early; tick = next) {
    next = schedule.tickAfter(tick);
    if (next <= now) continue;
    const headers = {
      schedule: name,
      tick: new Date(1000 * tick).toISOString().replace('.000', ''),
    };
    await link.query(`WITH due AS (${keepsTicks ? DUE_AND_LATER : DUE}) ${PUSH}`, [
      queue,
      payload,
      partition,
      `schedule:${name}:${tick}`,
      json(headers),
      early ? tick : null,
      tick + late,
      name,
      tick,
    ]);
    pushed.set(schedule, tick);
  }
  return tick - early;
}

/**
 * Ends when the worker stops, and throws permanent errors.
 * @param {import('./run/run').Settings} settings
 * @param {import('./db/own_statements').Link} link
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
      const keepsTicks = row.keeps_ticks === 'true';

      // A push creates a missing queue. A full one must not hold up the other schedules.
      for (const schedule of schedules) {
        const window = windows.has(schedule.queue) ? windows.get(schedule.queue) : 3600;
        pause = Math.min(
          pause,
          await pushDue(link, schedule, { now, window, keepsTicks }, pushed).then(
            (due) => due - now,
            pauseAfter,
          ),
        );
      }
    } catch (error) {
      pause = pauseAfter(error);
    }
    await sleep(Math.ceil(1000 * pause), null, { signal: stop }).catch(() => {});
  }
}

module.exports = { Schedule, toSchedules, keepSchedules };
