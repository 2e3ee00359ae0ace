// Cron expressions, on a wall clock without a zone. Its times are seconds since 1970, read as UTC.
//
// Cron libraries disagree with each other, and with their own earlier versions. Runners in two
// languages must push the same ticks, so cron.py of the Python package has the same rules, and one
// table of cases tests both.
'use strict';

/**
 * @typedef {{ name: string, low: number, high: number, words?: string[] }} Field
 * @typedef {(day: Date) => boolean} DayTest
 */

const SECOND = { name: 'second', low: 0, high: 59 };
const MINUTE = { name: 'minute', low: 0, high: 59 };
const HOUR = { name: 'hour', low: 0, high: 23 };
const DAY = { name: 'day', low: 1, high: 31 };
const MONTH = {
  name: 'month',
  low: 1,
  high: 12,
  words: ['jan', 'feb', 'mar', 'apr', 'may', 'jun', 'jul', 'aug', 'sep', 'oct', 'nov', 'dec'],
};
const WEEKDAY = {
  name: 'weekday',
  low: 0,
  high: 6,
  words: ['sun', 'mon', 'tue', 'wed', 'thu', 'fri', 'sat'],
};
const YEAR = { name: 'year', low: 1970, high: 2199 };

const NICKNAMES = new Map([
  ['@hourly', '0 * * * *'],
  ['@daily', '0 0 * * *'],
  ['@midnight', '0 0 * * *'],
  ['@weekly', '0 0 * * 0'],
  ['@monthly', '0 0 1 * *'],
  ['@yearly', '0 0 1 1 *'],
  ['@annually', '0 0 1 1 *'],
]);
const ANY_DAY = ['*', '?', '*/1'];
const SUNDAY = 0;
const SATURDAY = 6;

/**
 * @param {Field} field
 * @param {string} text
 */
function number(field, text) {
  if (field.words?.includes(text)) return field.low + field.words.indexOf(text);
  const high = field === WEEKDAY ? 7 : field.high; // Sunday is 7 as well as 0.
  if (/^\d+$/.test(text) && Number(text) >= field.low && Number(text) <= high) return Number(text);
  throw new Error(`the ${field.name} must be from ${field.low} to ${high}, not '${text}'`);
}

/**
 * Expands a list of numbers, ranges and steps. A range such as 22-2 wraps around.
 * @param {Field} field
 * @param {string} text
 * @returns {number[]}
 */
function values(field, text) {
  const size = field.high - field.low + 1;
  const found = new Set();
  for (const item of text.split(',')) {
    const match = /^(?:\*|(\w+)(?:-(\w+))?)(?:\/(\d+))?$/.exec(item);
    if (!match) throw new Error(`'${item}' is no ${field.name}`);
    const [, start, end, step] = match;
    const first = start ? number(field, start) : field.low;
    let last = start && !step ? first : field.high;
    if (end) last = number(field, end);
    const stride = Number(step ?? 1);
    if (stride < 1 || stride > size)
      throw new Error(`the step of the ${field.name} must be from 1 to ${size}`);
    if (last < first) {
      if (field === YEAR) throw new Error(`the years '${item}' run backwards`);
      last += size;
    }
    for (let value = first; value <= last; value += stride)
      found.add(field.low + ((value - field.low) % size));
  }
  return [...found].sort((a, b) => a - b);
}

/** @param {Date} day */
const lastDay = (day) =>
  new Date(Date.UTC(day.getUTCFullYear(), day.getUTCMonth() + 1, 0)).getUTCDate();

/**
 * Saturday gives way to Friday and Sunday to Monday, unless that would leave the month.
 * @param {Date} day
 * @param {number} wanted
 */
function isNearestWorkday(day, wanted) {
  if (wanted > lastDay(day)) return false;
  const weekday = new Date(Date.UTC(day.getUTCFullYear(), day.getUTCMonth(), wanted)).getUTCDay();
  let shift = 0;
  if (weekday === SATURDAY) shift = wanted > 1 ? -1 : 2;
  if (weekday === SUNDAY) shift = wanted < lastDay(day) ? 1 : -2;
  return day.getUTCDate() === wanted + shift;
}

/**
 * @param {string} item
 * @returns {DayTest}
 */
function dayTest(item) {
  if (item === 'l') return (day) => day.getUTCDate() === lastDay(day);
  if (item === 'lw') return (day) => isNearestWorkday(day, lastDay(day));
  if (/^(\d+w|w\d+)$/.test(item)) {
    const wanted = number(DAY, item.replace('w', ''));
    return (day) => isNearestWorkday(day, wanted);
  }
  const days = values(DAY, item.replace(/-l\b/g, '-31'));
  return (day) => days.includes(day.getUTCDate());
}

/**
 * The last Friday is 5L, L5 or 5#L, and the second is 5#2.
 * @param {string} written
 * @returns {DayTest}
 */
function weekdayTest(written) {
  const item = written.replace(/^(?:l(.+)|([^#]+)l)$/, '$1$2#l');
  const match = /^([^#]+)(?:#([1-5l]))?$/.exec(item);
  if (!match) throw new Error(`'${item}' is no weekday`);
  const weekdays = values(WEEKDAY, match[1]);
  const week = match[2];

  /** @type {DayTest} */
  const isInWeek = (day) =>
    week === 'l'
      ? day.getUTCDate() + 7 > lastDay(day)
      : Math.ceil(day.getUTCDate() / 7) === Number(week);
  return (day) => weekdays.includes(day.getUTCDay()) && (!week || isInWeek(day));
}

class Cron {
  #seconds;
  #minutesOfDay;
  #months;
  #years;
  #days;
  #weekdays;
  #needsBoth;

  /**
   * Throws an error with the cause.
   * @param {string} written
   */
  constructor(written) {
    const text = written.trim().toLowerCase();
    const fields = (NICKNAMES.get(text) ?? text).split(/\s+/);
    if (fields.length < 5 || fields.length > 7)
      throw new Error('it needs five fields: minute, hour, day, month and weekday');
    if (fields.length === 5) fields.unshift('0');
    const [second, minute, hour, day, month, weekday, year = '*'] = fields;
    this.runsHourly = hour.startsWith('*');
    this.#seconds = values(SECOND, second);
    this.#minutesOfDay = values(HOUR, hour).flatMap((h) =>
      values(MINUTE, minute).map((m) => 60 * h + m),
    );
    this.#months = values(MONTH, month);
    this.#years = values(YEAR, year);
    this.#days = (day === '?' ? '*' : day).split(',').map(dayTest);
    this.#weekdays = (weekday === '?' ? '*' : weekday.replace(/^\+/, ''))
      .split(',')
      .map(weekdayTest);

    // As in cron, either field suffices if both name days. A plus before the weekday asks for both.
    this.#needsBoth = ANY_DAY.includes(day) || ANY_DAY.includes(weekday) || weekday.startsWith('+');
  }

  /** @param {Date} day */
  #runsOn(day) {
    if (
      !this.#months.includes(day.getUTCMonth() + 1) ||
      !this.#years.includes(day.getUTCFullYear())
    )
      return false;
    const matches = [this.#days, this.#weekdays].map((tests) => tests.some((test) => test(day)));
    return this.#needsBoth ? matches.every(Boolean) : matches.some(Boolean);
  }

  /**
   * Returns the first time of day from the earliest on, both in seconds.
   * @param {number} earliest
   */
  #firstTime(earliest) {
    const minutes = this.#minutesOfDay
      .filter((minute) => minute >= Math.floor(earliest / 60))
      .slice(0, 2);
    return minutes
      .flatMap((minute) => this.#seconds.map((second) => 60 * minute + second))
      .find((time) => time >= earliest);
  }

  /**
   * Returns the next time on the wall, or Infinity if no other will come.
   * @param {number} wall
   */
  after(wall) {
    const end = Date.UTC(Math.max(...this.#years) + 1, 0) / 1000;
    for (let midnight = wall - (wall % 86400); midnight < end; midnight += 86400) {
      const time = this.#runsOn(new Date(1000 * midnight))
        ? this.#firstTime(wall + 1 - midnight)
        : undefined;
      if (time !== undefined) return midnight + time;
    }
    return Infinity;
  }
}

module.exports = { Cron };
