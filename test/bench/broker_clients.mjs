// qlog and three brokers behind one interface, for brokers.mjs. Each client encodes and decodes the
// payloads. PostgreSQL needs a connection for each lane; the others share one where they can.
import { promisify } from 'node:util';
import amqp from 'amqplib';
import Redis from 'ioredis';
import nats from 'nats';
import pg from 'pg';
import { Producer, Runner, push, pushBatch } from 'qlog-pg';

/**
 * @typedef {{ batch: number, lanes: number }} Shape
 * @typedef {object} System
 * @property {string} version
 * @property {(queue: string) => Promise<unknown>} create
 * @property {(queue: string) => Promise<unknown>} drop
 * @property {(queue: string, lane: number, payloads: object[]) => Promise<unknown>} push
 *   Ends when the server has synced the messages.
 * @property {(queue: string, shape: Shape, take: Function) => Promise<Function>} consume
 *   Passes each payload to `take` and acknowledges it, until the returned function is called.
 * @property {(queue: string, payload: object) => Promise<unknown>} [pushShared]
 *   Pushes on one connection for all lanes, if `push` does not.
 * @property {(queue: string, take: Function) => Promise<Function>} [consumeAhead]
 *   Takes the place of `consume` with the shape AHEAD.
 */

const HOST = '127.0.0.1';
export const LANES_MAX = 16;

/** A consumer of this shape holds as many messages as a Runner pops ahead. */
export const AHEAD = { batch: 1000, lanes: 2 };

export const inLanes = (length, work) => Promise.all(Array.from({ length }, (_, n) => work(n)));

/** Repeats a step in each lane, and returns a function that stops them. */
function repeatInLanes(lanes, step) {
  let isStopped = false;
  const running = inLanes(lanes, async (lane) => {
    while (!isStopped) await step(lane);
  });
  return () => {
    isStopped = true;
    return running;
  };
}

/** @returns {Promise<System>} */
async function connectQlog(port) {
  const connect = async () => {
    const db = new pg.Client({ host: HOST, port });
    await db.connect();
    return db;
  };
  const producers = await inLanes(LANES_MAX, connect);
  const consumers = await inLanes(LANES_MAX, connect);
  const [admin] = producers;
  const shared = new Producer({ host: HOST, port });
  const found = await admin.query("SELECT extversion FROM pg_extension WHERE extname = 'qlog'");
  const text = "CALL queue_next($1::text, lease_id => $2::bigint, batch => $3::int, wait => '100 ms')";
  return {
    version: found.rows[0].extversion,
    create: (queue) => admin.query('SELECT queue_create($1)', [queue]),
    drop: (queue) => admin.query('SELECT queue_drop($1)', [queue]),
    push(queue, lane, payloads) {
      if (payloads.length === 1) return push(producers[lane], queue, payloads[0]);
      return pushBatch(producers[lane], queue, payloads);
    },
    async consume(queue, { batch, lanes }, take) {
      const leases = [];
      return repeatInLanes(lanes, async (lane) => {
        const values = [queue, leases[lane], batch];
        const [row] = (await consumers[lane].query({ name: 'next', text, values })).rows;
        leases[lane] = row.lease_id;
        for (const message of row.messages) take(message.payload);
      });
    },
    pushShared: (queue, payload) => shared.push(queue, payload),
    async consumeAhead(queue, take) {
      const handlers = { [queue]: ({ payload }) => take(payload) };
      const runner = new Runner({ host: HOST, port }, handlers, { concurrency: LANES_MAX });
      const running = runner.run();
      return () => {
        runner.stop();
        return running;
      };
    },
  };
}

/** @returns {Promise<System>} */
async function connectNats(port) {
  const connect = () => nats.connect({ servers: `${HOST}:${port}`, noAsyncTraces: true });
  const producer = await connect();
  const consumer = await connect();
  const manager = await producer.jetstreamManager({ timeout: 60_000 });
  const stream = producer.jetstream({ timeout: 60_000 });
  return {
    version: producer.info.version,
    create: (name) => manager.streams.add({ name, subjects: [name], storage: 'file' }),
    drop: (name) => manager.streams.delete(name),
    push: (queue, lane, payloads) =>
      Promise.all(payloads.map((payload) => stream.publish(queue, JSON.stringify(payload)))),
    async consume(queue, { batch, lanes }, take) {
      await manager.consumers.add(queue, {
        durable_name: 'workers',
        ack_policy: 'explicit',
        max_ack_pending: lanes * batch, // as many as the other systems hold
      });
      const callback = (message) => {
        take(message.json());
        message.ack();
      };
      const workers = await consumer.jetstream().consumers.get(queue, 'workers');
      const messages = await workers.consume({ max_messages: 1000, callback });
      return () => messages.stop();
    },
  };
}

/** @returns {Promise<System>} */
async function connectRabbitMq(port) {
  const connect = () => amqp.connect(`amqp://${HOST}:${port}`, { noDelay: true });
  const producer = await connect();
  const consumer = await connect();
  const channel = await producer.createConfirmChannel();
  const sendConfirmed = promisify(channel.sendToQueue.bind(channel));
  const send = (queue, payload) =>
    sendConfirmed(queue, Buffer.from(JSON.stringify(payload)), { persistent: true });
  return {
    version: producer.connection.serverProperties.version,
    create: (queue) => channel.assertQueue(queue, { arguments: { 'x-queue-type': 'quorum' } }),
    drop: (queue) => channel.deleteQueue(queue),
    push: (queue, lane, payloads) => Promise.all(payloads.map((payload) => send(queue, payload))),
    async consume(queue, { batch, lanes }, take) {
      const own = await consumer.createChannel();
      await own.prefetch(lanes * batch);
      let count = 0;
      const { consumerTag } = await own.consume(queue, (message) => {
        take(JSON.parse(message.content));
        // The ack of a batch's last message covers the earlier ones.
        if (++count % batch === 0) own.ack(message, batch > 1);
      });
      return async () => {
        await own.cancel(consumerTag);
        await own.close();
      };
    },
  };
}

/** Sends commands to Redis in one pipeline, and returns the last reply. */
async function lastReply(redis, commands) {
  const results = await redis.pipeline(commands).exec();
  for (const [error] of results) {
    if (error) throw error;
  }
  return results.at(-1)[1];
}

/** @returns {Promise<System>} */
async function connectRedis(port) {
  const connect = () => new Redis({ host: HOST, port });
  const producer = connect();
  const consumers = await inLanes(LANES_MAX, connect);
  return {
    version: /redis_version:(\S+)/.exec(await producer.info('server'))[1],
    create: (queue) => producer.xgroup('CREATE', queue, 'workers', '0', 'MKSTREAM'),
    drop: (queue) => producer.del(queue),
    push(queue, lane, payloads) {
      const commands = payloads.map((payload) => ['xadd', queue, '*', 'p', JSON.stringify(payload)]);
      return commands.length === 1 ? producer.call(...commands[0]) : lastReply(producer, commands);
    },
    async consume(queue, { batch, lanes }, take) {
      const held = [];
      const wanted = ['COUNT', batch, 'BLOCK', 100, 'STREAMS', queue, '>'];
      return repeatInLanes(lanes, async (lane) => {
        const commands = [['xreadgroup', 'GROUP', 'workers', `c${lane}`, ...wanted]];
        // As in queue_next, the ack travels with the next pop.
        if (held[lane]?.length) commands.unshift(['xack', queue, 'workers', ...held[lane]]);
        const entries = (await lastReply(consumers[lane], commands))?.[0][1] ?? [];
        for (const [, fields] of entries) take(JSON.parse(fields[1]));
        held[lane] = entries.map(([id]) => id);
      });
    },
  };
}

export const CLIENTS = {
  qlog: connectQlog,
  NATS: connectNats,
  RabbitMQ: connectRabbitMq,
  Redis: connectRedis,
};
