// Ending a statement from outside its connection, and the errors of a host that has gone.
'use strict';

const net = require('node:net');

const CANCEL_REQUEST_CODE = 80877102;
const CANCEL_MS = 1000;

/** The codes with which the kernel gives up on a host that does not answer. */
const UNANSWERED = ['ETIMEDOUT', 'EHOSTUNREACH', 'ENETUNREACH'];

/**
 * Returns the address to which a client is connected, or undefined if its socket is closed.
 * The name of the host would not do, because it may stand for several addresses.
 * @param {import('./connection').Connection} client
 */
function addressOf(client) {
  const { remoteAddress: host, remotePort: port } = client.socket;
  if (host && port) return { host, port };
  if (client.host.startsWith('/')) return { path: `${client.host}/.s.PGSQL.${client.port}` };
  return undefined;
}

/**
 * Asks the server to cancel the running statement of a client. It never fails.
 * @param {import('./connection').Connection} client
 */
async function requestCancel(client) {
  const address = addressOf(client);
  if (!address) return;
  const { processID, secretKey } = client.backendKey;
  const request = Buffer.alloc(16);
  request.writeInt32BE(request.length, 0);
  request.writeInt32BE(CANCEL_REQUEST_CODE, 4);
  request.writeInt32BE(processID, 8);
  request.writeInt32BE(secretKey, 12);

  // The server sends no reply, and closes the socket when it is done.
  const socket = net.connect(address);
  socket.on('error', () => {});
  socket.setTimeout(CANCEL_MS, () => socket.destroy());
  socket.resume();
  socket.write(request);
  await new Promise((resolve) => socket.on('close', resolve));
}

module.exports = { UNANSWERED, requestCancel };
