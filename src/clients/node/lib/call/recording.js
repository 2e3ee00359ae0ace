// The runner's side of the extension qlog_jobs: outcomes, progress, and the calls of job_upkeep().
'use strict';

const { FIND, JOBS_MISSING, toExtension } = require('../db/extension');
const { OwnStatements } = require('../db/own_statements');
const { encodeResults } = require('../db/results');
const { GUARD_OFF } = require('../db/session');
const { SQLSTATE, blameExtension, sqlstate } = require('../rules/errors');
const { isMember } = require('../rules/lease');
const { monotonicMs, sleep } = require('../time/clock');

/** @typedef {import('./call').Call} Call */

const SHARED_MAX = 16384; // characters in one call
const SEARCH_MS = 60000; // for an extension that is not installed
const CHECK_MS = 1000; // for one that is
const PAUSE_MS = 100;

const UPKEEP_IS_STOPPED = 'SELECT WHERE qlog.qlog_upkeep_is_stopped()';
const REPORT = `
  SELECT qlog_jobs.job_report(r.queue, r.id, r.progress::json, $2),
         ${GUARD_OFF}, set_config('synchronous_commit', 'off', true)
  FROM json_to_recordset($1) AS r (queue text, id uuid, progress text)`;

class Recorder {
  #services;
  #statements;
  #searchedAt = monotonicMs();

  /** @param {import('../run/run').Services} services */
  constructor(services) {
    this.#services = services;
    this.#statements = new OwnStatements(services);
  }

  get #isInstalled() {
    return this.#services.servers.extension.hasJobs;
  }

  /** Throws if the server cannot keep outcomes. */
  async requireExtension() {
    await this.#searchExtension();
    if (this.#services.servers.extension.isRouter) {
      throw new Error('outcomes do not work through a router');
    }
    if (!this.#isInstalled) throw new Error(JOBS_MISSING);
  }

  /** It may have been created or dropped since the runner connected. */
  async #searchExtension() {
    this.#searchedAt = monotonicMs();
    this.#services.servers.extension = toExtension(await this.#statements.query(FIND, []));
  }

  /**
   * Keeps the outcomes of a call in its lease, where the ack finds them. Returns whether the
   * results are large.
   * @param {Call} call
   */
  async keepOutcomes({ lane, messages, result, startedAt }) {
    const { policy, outcomes } = lane.lease;
    if (!this.#isInstalled) await this.#searchExtension();

    // If the handler has not asked for outcomes, the call is here only as part of a flow. Without
    // the extension qlog_jobs that flow no longer exists, so a plain ack will do.
    if (!this.#isInstalled && !policy.keepOutcomes) return false;
    if (!this.#isInstalled) throw blameExtension(new Error(JOBS_MISSING));

    const results = encodeResults(policy, result, messages.length);
    for (const [index, message] of messages.entries()) {
      // A batch may mix members with other jobs, which need no outcome.
      if (!policy.keepOutcomes && !isMember(message)) continue;
      const { message_id: id, attempt, partition } = message;
      outcomes.set(id, { result: results[index] ?? null, attempt, partition, startedAt });
    }
    const size = results.reduce((sum, json) => sum + (json?.length ?? 0), 0);
    // The caller waits for the ack of large results, so that they do not pile up in memory.
    return size > SHARED_MAX;
  }

  /**
   * Reports progress and watches the upkeep, until the run has ended.
   * @param {{ calls: Call[] }} slots
   * @param {(statements: OwnStatements) => unknown} chore Is called in each round, and so needs no
   *   further connection.
   */
  async loop(slots, chore) {
    const { ended, log } = this.#services;
    let lastError;
    while (!ended.aborted) {
      try {
        await this.#reportProgress(slots.calls);
        await this.#checkIfDue();
      } catch (error) {
        // The same error twice in a row is logged only once. Errors are expected, and not logged,
        // after the run has ended or has stopped reconnecting (givenUp).
        const isNews = String(error) !== lastError && !ended.aborted && !this.#statements.givenUp;
        if (isNews) log('could not report progress or call job_upkeep():', error);
        lastError = String(error);
      }
      await sleep(PAUSE_MS, { ref: false });
      await chore(this.#statements);
    }
  }

  /**
   * Sends the new progress of these calls. If the extension is missing, it looks for it again.
   * @param {Call[]} calls
   */
  async #reportProgress(calls) {
    const reports = calls.flatMap((call) => call.takeProgress());
    if (reports.length === 0) return;
    if (!this.#isInstalled) await this.#searchExtension();
    if (!this.#isInstalled) throw new Error(JOBS_MISSING);
    await this.#send(reports);
  }

  /**
   * Sends the last progress of a failed call, while its jobs still run. It never fails.
   * @param {ReturnType<Call['lastProgress']>} reports
   */
  async reportLast(reports) {
    if (!this.#isInstalled) return;
    await this.#send(reports).catch((error) => {
      if (!this.#statements.givenUp) this.#services.log('could not report progress:', error);
    });
  }

  /** @param {object[]} reports */
  #send(reports) {
    return this.#statements.query(REPORT, [JSON.stringify(reports), this.#services.settings.group]);
  }

  /** The server does the upkeep itself, unless it has no process for that, or fails at it. */
  async #checkIfDue() {
    if (monotonicMs() - this.#searchedAt < (this.#isInstalled ? CHECK_MS : SEARCH_MS)) return;
    await this.#searchExtension();
    if (!this.#isInstalled) return;
    const stopped = await this.#statements.query(UPKEEP_IS_STOPPED, []);
    if (stopped.length > 0) await this.upkeep();
  }

  /** Lets the extension push the follow-ups that are due, and remove old outcomes. */
  async upkeep() {
    if (!this.#isInstalled) return;
    try {
      await this.#statements.query('CALL qlog_jobs.job_upkeep()', []);
    } catch (error) {
      const state = sqlstate(error);
      // The extension was dropped, or created again in another schema.
      const hasMovedOrGone = state === SQLSTATE.unknownFunction || state === SQLSTATE.unknownSchema;
      if (!hasMovedOrGone) throw error;
      await this.#searchExtension();
    }
  }
}

module.exports = { Recorder };
