/*
 * prepare.h
 *		Finding and checking a handler's function, and keeping all that its calls need.
 *
 * The current role is the handler's owner. Call these functions in a transaction, without a lock.
 */
#ifndef QLOG_HANDLER_PREPARE_H
#define QLOG_HANDLER_PREPARE_H

#include "pg/base/args.h"

#define QLOG_BATCH_MAX 10000
#define QLOG_TIMEOUT_MAX (7 * USECS_PER_DAY)

/* The argument that a function takes. */
typedef enum QlogTakes
{
	QLOG_TAKES_JSON,
	QLOG_TAKES_JSONB,
	QLOG_TAKES_TEXT,
	QLOG_TAKES_BYTEA,
	QLOG_TAKES_NOTHING,
	QLOG_TAKES_MESSAGE,
	QLOG_TAKES_MESSAGES,
	QLOG_TAKES_OTHER
} QlogTakes;

/* A handler that is ready for calls. It points into the memory context in which it was prepared. */
typedef struct QlogPrepared
{
	uint64		version;		/* of the catalogs when it was checked; 0 if it is not ready */
	Oid			owner;
	uint32		batch;
	int			timeout_ms;
	NullableDatum outcomes;		/* the interval for which they are kept */

	char	   *name;			/* of the function, as it is stored */
	char	   *search_path;
	List	   *left_out;		/* the schemas that the function may miss on that path */
	QlogTakes	takes;
	TupleDesc	message_type;
	FmgrInfo	function;
	bool		has_jobs;		/* qlog_jobs is installed, and not outdated */

	/* Each of these has no fn_oid if it cannot be used. */
	FmgrInfo	job_ack_batch;	/* of qlog_jobs */
	FmgrInfo	to_json;		/* for the result of one job */
} QlogPrepared;

/* Find the function that a user means by a name, with or without its argument type. */
extern Oid	qlog_prepare_find(text *name);

/* Check a function, and fill in the fields from `name` on. Raises an error if it cannot be a handler. */
extern void qlog_prepare_function(Oid function, QlogPrepared *prepared);

/* Raise an error if the results of the function with this stored name cannot be stored as outcomes. Any role may ask. */
extern void qlog_prepare_check_stored_outcomes(const char *name);

/* Raise an error if the results of a prepared function cannot be stored as outcomes. */
extern void qlog_prepare_check_outcomes(const QlogPrepared *prepared);

/*
 * Read the handler's row, and prepare it. Returns false if there is none, or if prepared->owner is another role.
 * Raises an error if the handler must be held.
 */
extern bool qlog_prepare_handler(QlogName queue, QlogName group, QlogPrepared *prepared);

/* Is the handler ready, and has nothing changed that its checks rest on? */
extern bool qlog_prepare_is_current(const QlogPrepared *prepared);

#endif							/* QLOG_HANDLER_PREPARE_H */
