// Connecting to the primary among a worker's servers, and giving up connections that have fallen silent.
//
// A slow statement and a silent connection look alike. So when a statement is overdue, a new connection asks the server whether it
// is running. Time is counted in the worker's ticks, so that a handler that blocks the event loop makes nothing overdue.
'use strict';

const { hostname } = require('node:os');
const { setTimeout: sleep } = require('node:timers/promises');
const { Connection } = require('./connection');
const { Interruption, isFull, isPermanent, stateOf } = require('../rules/errors');
const { FIND, toExtension } = require('./extension');

/**
 * The facts of a new connection. Behind a pooler it has no pid.
 * @typedef {{ pid: string | null, since: string, role: string, restore: string }} Session
 */

const OVERDUE_MS = 3000; // more than the longest wait for messages
const SLOW_MS = 7000; // is added for a statement that was found running
const ANSWER_MS = 5000; // for a connect or a question that takes the server no time
const KEEPALIVE_MS = 5000;
const ORPHANS_MS = 2000; // before each try to end the sessions of lost connections
const HOST_GONE = ['ETIMEDOUT', 'ECONNREFUSED', 'EHOSTUNREACH', 'ENETUNREACH'];

// A pooler sets these for its client, so RESET ALL would lose them.
const KEPT = ['client_encoding', 'application_name', 'DateStyle', 'TimeZone'];

const GREET = `${FIND};
  SELECT pg_is_in_recovery() AS standby, pg_backend_pid() AS pid, extract(epoch FROM clock_timestamp()) AS since, current_user AS role,
         current_setting('qlog.require_ack', true) IS NOT NULL AS guard,
         EXISTS (SELECT FROM pg_catalog.pg_extension WHERE extname = 'qlog' AND extversion <> '1.0') AS messages,
         concat_ws(', ', ${KEPT.map((name) => `format('set_config(%L, %L, false)', '${name}', current_setting('${name}'))`).join(', ')}) AS restore`;

// A session that waits for its client is not running, unless its answer may still be on the way.
const RUNNING = `SELECT pid, split_part(query, '*/', 1) || '*/' AS mark, extract(epoch FROM backend_start) AS start FROM pg_catalog.pg_stat_activity
                 WHERE (pid = ANY ($1) OR split_part(query, '*/', 1) || '*/' = ANY ($2))
                   AND (wait_event_type IS DISTINCT FROM 'Client' OR state_change > now() - interval '500 ms')`;

// The server would keep the transaction of a silent connection, and its locks, for hours.
const TERMINATE = `SELECT pg_terminate_backend(pid) FROM pg_catalog.pg_stat_activity JOIN unnest($1::int[], $2::numeric[]) AS ours (pid, since) USING (pid)
                   WHERE extract(epoch FROM backend_start) <= since AND usename = session_user AND application_name = current_setting('application_name')`;

class Servers {
  extension = toExtension([]);
  /** The setting qlog.require_ack is of use. Through a router it is not, because the ack follows the COMMIT. */
  hasGuard = false;
  hasMessagesTable = false;
  #configs;
  #log;
  #stop;
  #next = 0; // the config to try
  #primary = 0; // the config that has last worked
  #examining = false;
  #closed = false;
  /** @type {Set<Connection>} */
  #connections = new Set();
  /** @type {Map<Connection, number>} The milliseconds that are left. */
  #deadlines = new Map();
  /** @type {Set<Connection>} They are closed, but their server may not have heard of it. */
  #orphans = new Set();
  #orphansMs = 0; // for how long some have been waiting

  /**
   * @param {(string | import('pg').ClientConfig)[]} configs
   * @param {(text: string, error: unknown) => void} log
   * @param {AbortSignal} stop
   */
  constructor(configs, log, stop) {
    this.#configs = configs;
    this.#log = log;
    this.#stop = stop;
  }

  /** Before version 1.3, which has brought the guard, the transactions that answer one lease commit one after the other. */
  get commitsInTurn() {
    return !this.hasGuard;
  }

  /** Tries one server. After a failure, the next call tries the next. */
  async connect() {
    const server = this.#next;
    /** @type {Connection | undefined} */
    let connection;
    try {
      connection = await this.#open(server);
      const [
        found,
        {
          rows: [{ standby, guard, messages, ...session }],
        },
      ] = await this.#inTime(connection, connection.own(GREET));
      const extension = toExtension(found.rows);
      if (standby === 't' && !extension.isRouter)
        throw Object.assign(new Error('the server is a standby'), { code: '25006' });
      connection.session = {
        ...session,
        pid: session.pid === String(Reflect.get(connection, 'processID')) ? session.pid : null,
      };
      this.extension = extension;
      this.hasGuard = guard === 't' && !extension.isRouter;
      this.hasMessagesTable = messages === 't' && !extension.isRouter;
      this.#next = this.#primary = server;
      return connection;
    } catch (error) {
      connection?.close();

      // A full server on which we have connections is still the primary.
      const isOurs = [...this.#connections].some(
        (other) => other.server === server && other.session && this.trusts(other),
      );
      if (!isFull(error) || !isOurs) this.passOver(server);
      throw error;
    }
  }

  /** @param {number} server */
  passOver(server) {
    if (this.#next === server) this.#next = (server + 1) % this.#configs.length;
  }

  /**
   * May an idle connection be used again?
   * @param {Connection} connection
   */
  trusts(connection) {
    return !connection.lost && !connection.doubted && connection.server === this.#primary;
  }

  /**
   * Returns a function to call after each failure in a row, which makes a growing pause.
   * Once the worker is stopping, each server gets one more try, and then the function throws the error. It also throws a permanent one.
   */
  retries() {
    let failures = 0;
    let lastTries = this.#configs.length;
    return async (/** @type {unknown} */ error) => {
      if (this.#closed || isPermanent(error) || (this.#stop.aborted && lastTries-- <= 0))
        throw error;
      this.#log('trying again:', error);
      const pause = 50 * 2 ** Math.min(++failures, 5) * (1 + Math.random());
      await (this.#stop.aborted
        ? sleep(250)
        : sleep(pause, null, { signal: this.#stop }).catch(() => {}));
    };
  }

  /** @param {number} milliseconds since the last tick */
  tick(milliseconds) {
    for (const [connection, left] of this.#deadlines) {
      if (left > 0) this.#deadlines.set(connection, left - milliseconds);
      else
        connection.destroy(
          Object.assign(new Error(`${connection.host}:${connection.port} does not answer`), {
            code: 'ETIMEDOUT',
          }),
        );
    }
    for (const connection of this.#connections) {
      connection.listen(milliseconds);
      if (this.#examining || !this.#isOverdue(connection)) continue;
      this.#examining = true;
      this.#examine(connection.server).finally(() => {
        this.#examining = false;
      });
    }
    if (this.#orphans.size > 0 && (this.#orphansMs += milliseconds) >= ORPHANS_MS) {
      this.#orphansMs = -Infinity;
      this.#endOrphans().finally(() => {
        this.#orphansMs = 0;
      });
    }
  }

  close() {
    this.#closed = true;
    for (const connection of this.#connections) {
      if (connection.busy) connection.destroy(new Interruption('the worker has stopped'));
      else connection.close();
    }
  }

  /** @param {number} server */
  async #open(server) {
    if (this.#closed) throw new Interruption('the worker has stopped');
    const config = this.#configs[server];
    const connection = new Connection(config);
    connection.server = server;
    Reflect.get(connection, 'connectionParameters').fallback_application_name ||=
      `qlog-pg ${hostname().slice(0, 44)}:${process.pid}`;
    this.#connections.add(connection);
    connection.on('end', () => {
      this.#connections.delete(connection);
      if (connection.session?.pid && connection.mayLinger) this.#orphans.add(connection);
    });
    try {
      await this.#inTime(connection, connection.connect(), Object(config).connectionTimeoutMillis);
    } catch (error) {
      this.#connections.delete(connection);
      connection.socket.destroy();
      throw error;
    }
    if (Object(config).keepAlive === undefined)
      connection.socket.setKeepAlive?.(true, KEEPALIVE_MS);
    return connection;
  }

  /**
   * @template T
   * @param {Connection} connection
   * @param {Promise<T>} answer
   */
  async #inTime(connection, answer, milliseconds = 0) {
    this.#deadlines.set(connection, Math.max(ANSWER_MS, milliseconds));
    try {
      return await answer;
    } finally {
      this.#deadlines.delete(connection);
    }
  }

  /** @param {Connection} connection */
  #isOverdue(connection) {
    return connection.quietMs >= OVERDUE_MS && connection.session !== undefined && !connection.lost;
  }

  /**
   * Finds out which overdue connections to a server are silent, and destroys them.
   * @param {number} server
   */
  async #examine(server) {
    const all = [...this.#connections].filter(
      (connection) => connection.server === server && connection.session,
    );
    const overdue = () => all.filter((connection) => this.#isOverdue(connection));
    /** @type {Connection | undefined} */
    let probe;
    try {
      probe = await this.#open(server);

      // Only the role that has logged in may see and end its sessions. Behind a pooler, this setting would reach other clients.
      if (all.some(({ session }) => session?.pid))
        await this.#inTime(probe, probe.own('SET ROLE NONE'));
      const asked = probe.own(RUNNING, [
        all.map(({ session }) => session?.pid),
        all.map(({ mark }) => mark),
      ]);
      /** @type {{ pid: string, mark: string, start: string | null }[]} */
      const running = (await this.#inTime(probe, asked)).rows;

      // Behind a pooler, a handler's own statement cannot be found. It counts as running unless other connections were silent.
      const isRunning = (/** @type {Connection} */ { session, marked, mark, doubted }) => {
        if (session?.pid)
          return running.some(
            ({ pid, start }) => pid === session.pid && Number(start) <= Number(session.since),
          );
        return marked > 0 ? running.some((row) => row.mark === mark) : !doubted;
      };
      if (!overdue().every(isRunning)) for (const connection of all) connection.doubted = true;
      const silent = overdue().filter((connection) => !isRunning(connection));
      this.#silence(silent);
      await this.#terminate(probe, silent).catch(() => {});
    } catch (error) {
      if (overdue().length > 0 && !probe && HOST_GONE.includes(stateOf(error))) {
        this.passOver(server);
        this.#silence(all);
      } else {
        // The server or its pooler may just be full. Handlers keep their connections until another server has taken over.
        this.#silence(overdue().filter(({ ofLink }) => ofLink || server !== this.#primary));
      }
    }
    for (const connection of overdue()) connection.quietMs = -SLOW_MS;
    probe?.close();
  }

  /** Ends the orphans' sessions on the primary. Those on another server hold up no job, and wait until it is the primary again. */
  async #endOrphans() {
    const orphans = [...this.#orphans].filter(({ server }) => server === this.#primary);
    if (orphans.length === 0) return;
    const probe = await this.#open(this.#primary).catch(() => {});
    if (!probe) return;
    try {
      await this.#inTime(probe, probe.own('SET ROLE NONE'));
      await this.#terminate(probe, orphans);
    } catch (error) {
      if (isPermanent(error)) for (const orphan of orphans) this.#orphans.delete(orphan);
    }
    probe.close();
  }

  /**
   * @param {Connection} probe
   * @param {Connection[]} connections whose sessions to end
   */
  async #terminate(probe, connections) {
    const sessions = connections.map(({ session }) => session).filter((session) => session?.pid);
    const values = [
      sessions.map((session) => session?.pid),
      sessions.map((session) => session?.since),
    ];
    if (sessions.length > 0) await this.#inTime(probe, probe.own(TERMINATE, values));
    for (const connection of connections) this.#orphans.delete(connection);
  }

  /** @param {Connection[]} connections */
  #silence(connections) {
    for (const connection of connections) {
      // A jam is the job's own doing. Unless the attempt counts, the job comes back for ever.
      connection.silenced = !connection.jammed;
      connection.destroy(
        connection.jammed
          ? new Error(
              'a query of the handler waits behind an open cursor, stream or query on the same connection',
            )
          : new Interruption(
              `the connection to ${connection.host}:${connection.port} has fallen silent`,
            ),
      );
    }
  }
}

module.exports = { Servers };
