// Does one job in the way that its argument names, and prints "done": oldest_extension.cjs WAY
'use strict';

const { Pool } = require('pg');
const qlog = require('../../doc/clients/node');

function runOne(handle) {
  const runner = new qlog.Runner({}, {
    q(job) {
      runner.stop();
      return handle(job);
    },
  });
  return runner.run();
}

const ways = {
  push: () => qlog.push(new Pool({ allowExitOnIdle: true }), 'q', 1, { dedupId: 'one', onDuplicate: 'ignore' }),
  producer() {
    const producer = new qlog.Producer({});
    return producer.push('q', 1).finally(() => producer.close());
  },
  runner: () => runOne((job) => job.db.query('SELECT')),
};

ways[process.argv[2]]().then(() => console.log('done'));
