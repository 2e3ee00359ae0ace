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
  words: [
    'january',
    'february',
    'march',
    'april',
    'may',
    'june',
    'july',
    'august',
    'september',
    'october',
    'november',
    'december',
  ],
};
const WEEKDAY = {
  name: 'weekday',
  low: 0,
  high: 6,
  words: ['sunday', 'monday', 'tuesday', 'wednesday', 'thursday', 'friday', 'saturday'],
};
const YEAR = { name: 'year', low: 1970, high: 2199 };

const NICKNAMES = new Map([
  ['hourly', '0 * * * *'],
  ['daily', '0 0 * * *'],
  ['midnight', '0 0 * * *'],
  ['weekly', '0 0 * * 0'],
  ['monthly', '0 0 1 * *'],
  ['yearly', '0 0 1 1 *'],
  ['annually', '0 0 1 1 *'],
]);
const ANY_DAY = ['*', '*/1'];
const RANGE = /^(?:\*|(?=\/)|(?<first>\w+)(?:-(?<last>\w+))?)(?:\/(?<step>\d+))?$/;
const NEAREST_WORKDAY = /^(?:\d+w|w\d+)$/;
const LAST_WEEK = 'l';
const SUNDAY = 0;
const SATURDAY = 6;
const DAY_SECONDS = 86400;

/** Sunday is 7 as well as 0. And a range of years may reach beyond those that can have ticks. */
const WRITTEN_LIMITS = new Map([
  [WEEKDAY, { low: 0, high: 7 }],
  [YEAR, { low: 1, high: 9999 }],
]);

/** @type {(field: Field) => number} */
const sizeOf = (field) => field.high - field.low + 1;

/**
 * Reads one value of a field, which may be a name, in full or cut to at least three letters.
 * @param {Field} field
 * @param {string} text
 */
function number(field, text) {
  const index = field.words?.findIndex((word) => text.length >= 3 && word.startsWith(text)) ?? -1;
  if (index >= 0) return field.low + index;
  const { low, high } = WRITTEN_LIMITS.get(field) ?? field;
  if (/^\d+$/.test(text) && Number(text) >= low && Number(text) <= high) return Number(text);
  throw new Error(`the ${field.name} must be from ${low} to ${high}, not '${text}'`);
}

/**
 * Reads an item such as 5, 9-17, /5 or 10/15. One such as 22-2 runs past the field's end.
 * @param {Field} field
 * @param {string} item
 */
function range(field, item) {
  const written = RANGE.exec(item)?.groups;
  if (!written) throw new Error(`'${item}' is no ${field.name}`);
  const first = written.first ? number(field, written.first) : field.low;
  // Without a written end, the range runs to the field's end. A first year may lie beyond
  // YEAR.high, and max() keeps such a range from counting as backwards.
  let last = field === YEAR ? Math.max(first, field.high) : field.high;
  if (written.last) last = number(field, written.last);
  // A single number is just that, but 5/15 runs from 5 to the end of the field.
  else if (written.first && !written.step) last = first;

  const step = Number(written.step ?? 1);
  if (step < 1 || step > sizeOf(field)) {
    throw new Error(`the step of the ${field.name} must be from 1 to ${sizeOf(field)}`);
  }
  // A range such as FRI-MON runs past the end of its field. values() wraps the excess around.
  if (last < first) {
    if (field === YEAR) throw new Error(`the years '${item}' run backwards`);
    last += sizeOf(field);
  }
  return { first, last, step };
}

/**
 * Expands a list of numbers, ranges and steps. What runs past the field's end wraps around.
 * @param {Field} field
 * @param {string} text
 * @returns {number[]} In order.
 */
function values(field, text) {
  const found = new Set();
  for (const item of text.split(',')) {
    const { first, last, step } = range(field, item);
    for (let value = first; value <= last; value += step) {
      if (field !== YEAR) found.add(field.low + ((value - field.low) % sizeOf(field)));
      else if (value >= YEAR.low && value <= YEAR.high) found.add(value); // Years do not wrap.
    }
  }
  return [...found].sort((a, b) => a - b);
}

/**
 * Returns the number of the last day in the month of this day.
 * @param {Date} day
 */
function lastDay(day) {
  return new Date(Date.UTC(day.getUTCFullYear(), day.getUTCMonth() + 1, 0)).getUTCDate();
}

/**
 * Is this the workday nearest to the wanted day of its month? Saturday gives way to Friday and
 * Sunday to Monday, unless that would leave the month.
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
 * Returns the days of an item that has the same ones in each month, and else none.
 * @param {string} item Of the field for the day of the month.
 */
function numberedDays(item) {
  if (item === 'l' || item === 'lw' || NEAREST_WORKDAY.test(item)) return [];
  return values(DAY, item.replace(/-l\b/g, '-31'));
}

/**
 * Reads one item of the field for the day of the month. L is the last day, and W a workday.
 * @param {string} item
 * @returns {DayTest}
 */
function dayTest(item) {
  if (item === 'l') return (day) => day.getUTCDate() === lastDay(day);
  if (item === 'lw') return (day) => isNearestWorkday(day, lastDay(day));
  if (NEAREST_WORKDAY.test(item)) {
    const wanted = number(DAY, item.replace('w', ''));
    return (day) => isNearestWorkday(day, wanted);
  }
  const days = numberedDays(item);
  return (day) => days.includes(day.getUTCDate());
}

/** One item of the weekday field. The second Friday is 5#2, and the last is 5L, L5 or 5#L. */
class Weekdays {
  #weekdays;
  /** @type {string | undefined} It is missing for every week. */
  #week;

  /** @param {string} written */
  constructor(written) {
    // 5L and L5 become 5#L.
    const item = written.replace(/^(?:l(.+)|([^#]+)l)$/, `$1$2#${LAST_WEEK}`);
    const parts = /^(?<weekdays>[^#]+)(?:#(?<week>[1-5l]))?$/.exec(item)?.groups;
    if (!parts) throw new Error(`'${item}' is no weekday`);
    this.#weekdays = values(WEEKDAY, parts.weekdays);
    this.#week = parts.week;
  }

  /** @param {Date} day */
  includes(day) {
    if (!this.#weekdays.includes(day.getUTCDay())) return false;
    if (this.#week === undefined) return true;
    if (this.#week === LAST_WEEK) return day.getUTCDate() + 7 > lastDay(day);
    return Math.ceil(day.getUTCDate() / 7) === Number(this.#week);
  }

  /** The days on which its week of the month may lie, or none if it is for every week. */
  get daysOfWeek() {
    if (this.#week === undefined) return [];
    // The last week begins on the 22nd in the shortest month.
    if (this.#week === LAST_WEEK) return values(DAY, '22-31');
    const first = 7 * Number(this.#week) - 6;
    return values(DAY, `${first}-${Math.min(first + 6, DAY.high)}`);
  }

  /**
   * Does this item name a week of the month, which in a month of 31 days lies within these?
   * @param {number[]} days
   */
  hasWeekWithin(days) {
    const week = this.daysOfWeek.slice(-7);
    return week.length > 0 && week.every((day) => days.includes(day));
  }
}

/**
 * Do the days only repeat the weeks that the weekdays name, as in "1-7 * MON#1"? All days of the
 * month count too. Any other day outside these weeks is meant to tick.
 * @param {number[]} days
 * @param {Weekdays[]} weekdays
 */
function onlyRepeatWeeks(days, weekdays) {
  const inWeeks = weekdays.flatMap((item) => item.daysOfWeek);
  const addsNoDay = new Set(days).size === DAY.high || days.every((day) => inWeeks.includes(day));
  return addsNoDay && weekdays.every((item) => item.hasWeekWithin(days));
}

/**
 * Splits an expression, adds the second and the year if it has none, and reads ? as *.
 * @param {string} written
 */
function sevenFields(written) {
  const text = written.trim().toLowerCase();
  const fields = (NICKNAMES.get(text.replace(/^@/, '')) ?? text).split(/\s+/);
  if (fields.length < 5 || fields.length > 7) {
    throw new Error('it needs five fields: minute, hour, day, month and weekday');
  }

  // AWS writes six fields from the minute to the year, as in "0 12 * * ? *". Here six fields begin
  // with the second, so that daily schedule would tick every hour.
  if (fields.length === 6 && fields[4] === '?' && fields[5] === '*') {
    throw new Error("'?' is no month; six fields begin with the second, and have no year");
  }
  if (fields.length === 5) fields.unshift('0');
  if (fields.length === 6) fields.push('*');
  return fields.map((field) => field.replaceAll('?', '*'));
}

/**
 * Reads the fields for the day of the month and for the weekday, which decide together.
 * @param {string} dayField
 * @param {string} weekdayField
 * @returns {DayTest}
 */
function daysTest(dayField, weekdayField) {
  const dayItems = dayField.split(',');
  const dayTests = dayItems.map(dayTest);
  const hasPlus = weekdayField.startsWith('+');
  const weekdays = weekdayField
    .replace(/^\+/, '')
    .split(',')
    .map((item) => new Weekdays(item));
  /** @type {DayTest} */
  const byDay = (day) => dayTests.some((test) => test(day));
  /** @type {DayTest} */
  const byWeekday = (day) => weekdays.some((item) => item.includes(day));

  // With a + before the weekday, both fields must match. The same test serves if one field allows
  // any day, because the other field then decides alone.
  if (hasPlus || ANY_DAY.includes(dayField) || ANY_DAY.includes(weekdayField)) {
    return (day) => byDay(day) && byWeekday(day);
  }

  // In "1-7 * MON#1" the days only repeat the week. Taken as a choice, they would hide MON#1.
  const days = dayItems.flatMap(numberedDays);
  // In "1-7 * MON#1", the days 1-7 only restate the first week. If either field sufficed, all seven
  // days would tick, and not just the first Monday.
  if (onlyRepeatWeeks(days, weekdays)) return byWeekday;

  // As in cron, either field suffices if both name days.
  return (day) => byDay(day) || byWeekday(day);
}

class Cron {
  #seconds;
  #minutesOfDay;
  #months;
  #years;
  #matchesDay;

  /**
   * Reads an expression, or throws an error with the cause.
   * @param {string} text
   */
  constructor(text) {
    const [second, minute, hour, day, month, weekday, year] = sevenFields(text);
    this.runsHourly = hour.startsWith('*');
    this.#seconds = values(SECOND, second);
    const hours = values(HOUR, hour);
    const minutes = values(MINUTE, minute);
    this.#minutesOfDay = hours.flatMap((h) => minutes.map((m) => 60 * h + m));
    this.#months = values(MONTH, month);
    this.#years = values(YEAR, year);
    this.#matchesDay = daysTest(day, weekday);
  }

  /** @param {Date} day */
  #runsOn(day) {
    return (
      this.#months.includes(day.getUTCMonth() + 1) &&
      this.#years.includes(day.getUTCFullYear()) &&
      this.#matchesDay(day)
    );
  }

  /**
   * Returns the first time of day from the earliest on, both in seconds since midnight.
   * @param {number} earliest
   */
  #firstTime(earliest) {
    const minutes = this.#minutesOfDay.filter((minute) => minute >= Math.floor(earliest / 60));

    // All seconds of the first minute may be over, but not those of the next.
    for (const minute of minutes.slice(0, 2)) {
      const second = this.#seconds.find((each) => 60 * minute + each >= earliest);
      if (second !== undefined) return 60 * minute + second;
    }
    return undefined;
  }

  /**
   * Returns the next time on the wall, or Infinity if no other will come.
   * @param {number} wall
   */
  after(wall) {
    const lastYear = this.#years.at(-1) ?? YEAR.low;
    const end = Date.UTC(lastYear + 1, 0) / 1000;
    for (let midnight = wall - (wall % DAY_SECONDS); midnight < end; midnight += DAY_SECONDS) {
      if (!this.#runsOn(new Date(1000 * midnight))) continue;
      // On the first day, the search begins one second after `wall`. On later days the argument is
      // negative, so that any time of day will do.
      const time = this.#firstTime(wall + 1 - midnight);
      if (time !== undefined) return midnight + time;
    }
    return Infinity;
  }
}

module.exports = { Cron };
