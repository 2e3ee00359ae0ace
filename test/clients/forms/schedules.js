// Runs the schedules of its last argument, and stops at the first job of the queue "last".
'use strict';

const { Runner } = require(process.argv[2]);

const schedules = JSON.parse(process.argv[3]).map((options) => ({ ...options, catchUp: '1 d' }));
const runner = new Runner(
  {},
  {
    last() {
      runner.stop();
    },
  },
  { schedules },
);
runner.run();
