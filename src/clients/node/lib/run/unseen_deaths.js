// Finding the deaths that no reply has shown: the last lease has ended, or the reply was lost.
'use strict';

const { parse } = require('../db/json');
const { isPermanent } = require('../rules/errors');
const { Lease, Policy } = require('../rules/lease');
const { monotonicMs, sleep } = require('../time/clock');

/** @typedef {import('../db/own_statements').OwnStatements} OwnStatements */
/** @typedef {import('./run').Services} Services */

const LOOK_MS = 1000;
const HOOK_POLL_MS = 10;
const SEARCH_MS = 60000; // for a server that cannot tell of such deaths
const LETTER_OVERHEAD = 1000; // bytes, so that small letters are limited too

// A job that is gone was finished or deleted, unless its queue keeps no dead letters.
const HAS_DIED = `
  SELECT WHERE coalesce(
    (SELECT bool_or(attempt = $4 AND state <> 'leased'
                    AND coalesce(starts_with($5, last_error), state = 'dead'))
     FROM qlog.qlog_messages WHERE queue = $1 AND consumer_group = $2 AND message_id = $3),
    (SELECT options->>'dead_letters' = 'false' AND $6 FROM qlog.qlog_queues WHERE queue = $1))`;
// This claims in one queue only, because there may be no room for the letters of the next.
const CLAIM = `
  SELECT claim.*
  FROM unnest($1::text[]) AS name, qlog.qlog_claim_deaths(ARRAY[name], $2) AS claim LIMIT 1`;
const CONFIRM = 'SELECT qlog.qlog_confirm_deaths($1, $2, $3)';
// The reason is NULL for a role to which qlog_dead_letters is closed.
const LETTERS = `
  SELECT queue, message_id, partition, attempt, dedup_id, last_error,
    extract(epoch FROM pushed_at) * 1000 AS pushed_ms,
    CASE WHEN $4 THEN payload END AS payload, CASE WHEN $4 THEN headers END AS headers,
    CASE WHEN $4 THEN encode(payload_bytes, 'hex') END AS hex
  FROM (SELECT * FROM qlog.qlog_messages
        WHERE queue = $1 AND state = 'dead' AND place >= $2 AND place < $3
        ORDER BY place LIMIT 100) AS letters`;
const CLOSED_REASON = 'its last attempt got no answer, and this role may not read the reason';

/**
 * Has an answer ended its job? If the server cannot tell, returns isLikely.
 * @param {OwnStatements} statements
 * @param {Services} services
 * @param {import('../rules/lease').Message} message
 * @param {string} reason Of the answer. The server may have cut it.
 */
async function hasDiedOf(statements, { servers, settings }, message, reason, isLikely = true) {
  if (servers.extension.isRouter) return isLikely;
  const values = [message.queue, settings.group ?? '', message.message_id, message.attempt, reason];
  return statements.query(HAS_DIED, [...values, isLikely]).then(
    (rows) => rows.length > 0,
    () => isLikely,
  );
}

/** Reports the jobs whose last lease has ended. The server gives each to one runner. */
class ExpiredJobs {
  #services;
  #deaths;
  #dueAt = 0;
  /**
   * The report that is under way. Another one would find its claim on the server, and take all
   * deaths for reported.
   * @type {Promise<void> | undefined}
   */
  #reporting;

  /**
   * @param {Services} services
   * @param {import('./deaths').Deaths} deaths
   */
  constructor(services, deaths) {
    this.#services = services;
    this.#deaths = deaths;
  }

  /**
   * The caller has other work too, so this takes little time and waits for no hook.
   * @param {OwnStatements} statements
   */
  async reportIfDue(statements) {
    if (monotonicMs() < this.#dueAt || this.#reporting) return;
    await this.#inTurn(() => this.#report(statements, { ms: LOOK_MS, waitsForHooks: false }));
  }

  /**
   * At the end of drain(). The hooks get as much time as at a stop.
   * @param {OwnStatements} statements
   */
  async reportAll(statements) {
    const ms = Math.max(LOOK_MS, this.#services.settings.shutdownMs ?? Infinity);
    await this.#inTurn(() => this.#report(statements, { ms, waitsForHooks: true }));
  }

  /** @param {() => Promise<void>} report */
  async #inTurn(report) {
    while (this.#reporting) await this.#reporting;
    this.#reporting = report().finally(() => {
      this.#reporting = undefined;
    });
    await this.#reporting;
  }

  /**
   * Logs new deaths. It never fails.
   * @param {OwnStatements} statements
   * @param {{ ms: number, waitsForHooks: boolean }} patience
   */
  async #report(statements, { ms, waitsForHooks }) {
    const { log, servers, settings, stopping } = this.#services;
    const deadline = monotonicMs() + ms;
    if (stopping.aborted || settings.queues.length === 0) return;
    this.#dueAt = monotonicMs() + LOOK_MS;
    try {
      if (!servers.hasGreeted) await statements.query('', []); // That connects.
      if (servers.extension.isRouter) {
        this.#dueAt = monotonicMs() + SEARCH_MS;
        return;
      }
      while (!stopping.aborted && monotonicMs() < deadline) {
        if (this.#deaths.hasRoomForLetters) {
          if (!(await this.#reportClaim(statements))) return;
        } else if (waitsForHooks) {
          await sleep(HOOK_POLL_MS);
        } else {
          break;
        }
      }
      this.#dueAt = monotonicMs(); // The rest waits only for the next round.
    } catch (error) {
      if (!isPermanent(error) || stopping.aborted) return;
      this.#dueAt = monotonicMs() + SEARCH_MS;
      log('could not look for jobs whose last lease has expired:', error);
    }
  }

  /**
   * Returns false if there was nothing to claim.
   * @param {OwnStatements} statements
   */
  async #reportClaim(statements) {
    const { log, settings } = this.#services;
    const { allDeaths, group, queues } = settings;
    const [claim] = await statements.query(CLAIM, [queues.map(({ name }) => name), group]);
    if (!claim) return false;
    const { queue, first_place: first, end_place: end, dropped } = claim;
    if (Number(dropped) > 0) {
      const why = `queue "${queue}" keeps no dead letters, and their last leases ended`;
      log(`${dropped} messages are dead: ${why}`, new Error(why), 'error', { queue });
    }
    const letters = await statements.query(LETTERS, [queue, first, end, allDeaths]);
    for (const letter of letters) this.#reportLetter(letter);
    await statements.query(CONFIRM, [queue, group, end]);
    return true;
  }

  /** @param {Record<string, string>} letter A row of LETTERS. */
  #reportLetter(letter) {
    const { queue, message_id, partition, dedup_id, hex } = letter;
    const reason = letter.last_error ?? CLOSED_REASON;
    const contents = [letter.payload, letter.headers, hex];
    const letterBytes = contents.reduce((sum, text) => sum + (text?.length ?? 0), LETTER_OVERHEAD);
    const message = {
      queue,
      message_id,
      partition,
      dedup_id,
      attempt: Number(letter.attempt),
      pushed_at: new Date(Number(letter.pushed_ms)),
      payload: this.#parse(letter.payload),
      payload_bytes: hex === null ? null : `\\x${hex}`,
      headers: this.#parse(letter.headers),
    };
    const [{ handling }] = this.#services.settings.queues.filter(({ name }) => name === queue);
    const policy = new Policy(queue, handling);
    policy.isLast = () => true;
    const lease = new Lease('0', policy, { size: 1, bytes: 0 }, monotonicMs());
    this.#deaths.report(lease, message, new Error(reason), reason, { isUnseen: true, letterBytes });
  }

  /** @param {string | null} json If it cannot be read, the death is reported without it. */
  #parse(json) {
    try {
      return parse(json ?? 'null', this.#services.settings.largeIntegers);
    } catch {
      return null;
    }
  }
}

module.exports = { ExpiredJobs, hasDiedOf };
