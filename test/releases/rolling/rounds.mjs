// Takes part in the rounds of full/releases/rolling_deployment.pl, through files in $ROUNDS.
import { existsSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';

export const isAnnounced = (word) => existsSync(`${process.env.ROUNDS}/${word}`);

export async function until(condition) {
  while (!(await condition())) await sleep(50);
}

/** Returns when the test announces the end. */
export async function takePart(name, begin, finish) {
  for (let round = 1; ; round++) {
    for (const [half, work] of [[`begin ${round}`, begin], [`finish ${round}`, finish]]) {
      await until(() => isAnnounced(half) || isAnnounced('end'));
      if (!isAnnounced(half)) return;
      await work(round);
      writeFileSync(`${process.env.ROUNDS}/${name} ${half}`, '');
    }
  }
}
