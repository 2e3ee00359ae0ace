// Prints what the package makes of each line of test/full/clients/560_typed_forms.pl.
'use strict';

const { milliseconds } = require(`${process.argv[2]}/lib/time/durations`);
const { Schedule } = require(`${process.argv[2]}/lib/schedule`);

function ticks(cron, timeZone, start, count) {
  const schedule = new Schedule({ name: 's', cron, queue: 'q', timeZone });
  const found = [];
  for (
    let tick = schedule.tickAfter(start);
    found.length < count && tick < Infinity;
    tick = schedule.tickAfter(tick)
  ) {
    found.push(new Date(1000 * tick).toISOString().slice(5, 19).replace('T', ' '));
  }
  return found.join(', ');
}

for (const question of require('node:fs')
  .readFileSync(0, 'utf8')
  .trim()
  .split('\n')
  .map((line) => JSON.parse(line))) {
  try {
    console.log(question.length > 1 ? ticks(...question) : milliseconds('timeout', ...question));
  } catch (error) {
    console.log('refused:', error.message);
  }
}
