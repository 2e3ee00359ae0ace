/*
 * two_phase.h
 *		Making Citus commit a single worker in two phases (doc/internals/protocol.md, C24).
 *
 * If a transaction has written on one worker only, Citus commits that worker before the coordinator's commit record,
 * which decides the queue work. But it prepares the worker if the transaction has also written a Citus table of the
 * coordinator. So the setup (pg/sql/citus_setup.h) creates such a table, which stays empty, and qlog runs a DELETE on it.
 *
 * The table is no member of the extension, because Citus would then expect to find it on each new worker. It has a schema of
 * its own instead. Both count only if they belong to a superuser, so no other role can change what their names denote.
 *
 * qlog_citus_two_phase(false) leaves another, empty schema. Thus its choice is transactional, and reaches dumps and standbys.
 */
#ifndef QLOG_XACT_TWO_PHASE_H
#define QLOG_XACT_TWO_PHASE_H

#include "postgres.h"

#include "nodes/pg_list.h"

#define QLOG_TWO_PHASE_SCHEMA "_qlog_citus"
#define QLOG_TWO_PHASE_NAME "two_phase"
#define QLOG_TWO_PHASE_TABLE QLOG_TWO_PHASE_SCHEMA "." QLOG_TWO_PHASE_NAME
#define QLOG_ONE_PHASE_SCHEMA "_qlog_citus_one_phase"

/* When two phases are requested. */
typedef enum QlogTwoPhaseMoment
{
	QLOG_TWO_PHASE_AT_COMMIT,
	QLOG_TWO_PHASE_BEFORE_WRITE /* which the worker would otherwise commit at once */
} QlogTwoPhaseMoment;

/* Called by _PG_init while preloading. */
extern void qlog_two_phase_init(void);

/* Return the OIDs of the table and of its shard, as far as this node has them. */
extern List *qlog_two_phase_relations(void);

/* Is this the coordinator, and has it the setup? Call it in a transaction. */
extern bool qlog_two_phase_is_on(void);

/* Repeat the last answer of that function. This reads no catalog, so a rollback may call it. */
extern bool qlog_two_phase_was_on(void);

/* Has a superuser chosen one phase? */
extern bool qlog_two_phase_is_declined(void);

/* Should this node have the setup, and lacks it? An extension before version 2.0 did not make it, and so does not need it. */
extern bool qlog_two_phase_is_missing(void);

/* Return the statement that makes the setup, for a hint. */
extern const char *qlog_two_phase_remedy(void);

/* Has the transaction work that must commit together with its rows? */
extern bool qlog_two_phase_has_work(void);

/* The transaction has uncommitted writes on other nodes. Raise 55000 if they could be split from its queue work. */
extern void qlog_two_phase_require(void);

/*
 * The transaction writes on other nodes. If it has queue work too, and two phases are on, let its commit record decide the
 * rows on those nodes. This runs SQL.
 */
extern void qlog_two_phase_request(QlogTwoPhaseMoment moment);

#endif							/* QLOG_XACT_TWO_PHASE_H */
