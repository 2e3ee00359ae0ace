// The web side of a shop. It starts the exports, which worker.mjs does.
//   node --import ./tracing.mjs shop.mjs &
//   id=$(curl localhost:3000/exports -d '["north", "south"]')
//   curl localhost:3000/exports/$id
//   curl localhost:3000/exports/$id -X DELETE
import { createServer } from 'node:http';
import { json } from 'node:stream/consumers';
import { trace } from '@opentelemetry/api';
import pg from 'pg';
import { cancelExport, startExport } from './exports.mjs';

const pool = new pg.Pool().on('error', console.warn);
const tracer = trace.getTracer('shop');

/**
 * @template T
 * @param {(db: pg.ClientBase) => Promise<T>} work
 */
async function inTransaction(work) {
  const db = await pool.connect();
  try {
    await db.query('BEGIN');
    const result = await work(db);
    await db.query('COMMIT');
    db.release();
    return result;
  } catch (error) {
    db.release(true); // Closing the connection rolls back.
    throw error;
  }
}

/**
 * @param {import('node:http').IncomingMessage} request
 * @returns {Promise<[status: number, body: string]>}
 */
async function answer(request) {
  if (request.method === 'POST' && request.url === '/exports') {
    const names = await json(request).catch(() => null);
    if (!Array.isArray(names) || names.length === 0) return [400, 'send a list of regions'];
    return [202, await inTransaction((db) => startExport(db, names.map(String)))];
  }
  const id = /^\/exports\/([\da-f-]{36})$/.exec(request.url ?? '')?.[1];
  if (!id) return [404, 'no such page'];
  if (request.method === 'DELETE') {
    return (await cancelExport(pool, id)) ? [200, 'cancelled'] : [409, 'it is not running'];
  }
  const { rows } = await pool.query('SELECT state, csv FROM exports WHERE id = $1', [id]);
  return rows.length > 0 ? [200, rows[0].csv ?? rows[0].state] : [404, 'no such export'];
}

// OpenTelemetry's instrumentation of a web framework would make this span.
const server = createServer((request, response) =>
  tracer.startActiveSpan(`${request.method} /exports`, async (span) => {
    try {
      const [status, body] = await answer(request);
      response.writeHead(status).end(body);
    } catch (error) {
      console.warn(error);
      response.writeHead(500).end();
    }
    span.end();
  }),
);
server.listen(Number(process.env.PORT ?? 3000), '127.0.0.1', () =>
  console.log('listening on port', Object(server.address()).port),
);
