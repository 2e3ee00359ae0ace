// Pushes numbers through a Producer from 16 callers until its input ends, and prints how each push
// has ended. Usage: node push_numbers.js QUEUE. The server must refuse every seventh push.
'use strict';

const { setTimeout: sleep } = require('node:timers/promises');
const { OutcomeUnknown, Producer } = require(`${process.env.TEST_INPUTS}/doc/clients/node`);

const producer = new Producer();
let count = 0;
let hasInputEnded = false;

async function caller() {
  while (!hasInputEnded) {
    const n = count++;
    try {
      console.log(n, await producer.push(process.argv[2], n, { ttl: n % 7 ? '1 h' : '-1 h' }));
    } catch (error) {
      console.log(n, error instanceof OutcomeUnknown ? 'unknown' : 'failed');
      await sleep(20);
    }
  }
}

process.stdin.resume().on('end', () => (hasInputEnded = true));
Promise.all(Array.from({ length: 16 }, caller)).then(() => producer.close());
