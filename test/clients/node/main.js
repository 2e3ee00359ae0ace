// Runs the tests of this directory, and prints a line for each. test/perl/QlogPackages.pm prepares the database.
'use strict';

const { db, newQueue } = require('./support');

async function main() {
  await db.connect();
  for (const [name, test] of Object.entries({ ...require('./producer'), ...require('./worker') })) {
    try {
      if (await test(await newQueue()) !== 'skipped') console.log(`ok ${name}`);
    } catch (error) {
      console.log(`not ok ${name}\n`, error);
      process.exitCode = 1;
    }
  }
  await db.end(); // The process then ends only if no worker has left a timer or a connection behind.
}

main();
