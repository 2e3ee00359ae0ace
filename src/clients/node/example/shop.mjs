// The web side of a shop. It pushes jobs, which worker.mjs does.
//   node shop.mjs &
//   curl localhost:3000/orders -d '{"customer": "ann@example.org", "amount": 20}'
import { createServer } from 'node:http';
import { json } from 'node:stream/consumers';
import pg from 'pg';
import { push } from 'qlog-pg';

const pool = new pg.Pool().on('error', console.warn);

/**
 * The order and its job commit together. The partition keeps the jobs of a customer in order.
 * @param {any} order
 */
async function placeOrder({ customer, amount }) {
  const db = await pool.connect();
  try {
    await db.query('BEGIN');
    const {
      rows: [{ id }],
    } = await db.query('INSERT INTO orders (customer, amount) VALUES ($1, $2) RETURNING id', [
      customer,
      amount,
    ]);
    await push(db, 'invoices', { orderId: id }, { partition: customer });
    await db.query('COMMIT');
    db.release();
    return id;
  } catch (error) {
    db.release(true); // Closing the connection rolls back.
    throw error;
  }
}

const server = createServer(async (request, response) => {
  try {
    if (request.method === 'POST' && request.url === '/orders') {
      response.end(`order ${await placeOrder(await json(request))}\n`);
    } else {
      await push(pool, 'views', { path: request.url });
      response.end('welcome\n');
    }
  } catch (error) {
    console.warn(error);
    response.writeHead(500).end();
  }
});
server.listen(Number(process.env.PORT ?? 3000), '127.0.0.1', () =>
  console.log('listening on port', Object(server.address()).port),
);
