/*
 * restoring.h
 *		What a session knows of the restore whose rows it collects.
 */
#ifndef QLOG_DUMP_RESTORING_H
#define QLOG_DUMP_RESTORING_H

#include "pg/dump/spool.h"

#include "lib/hyperloglog.h"
#include "utils/hsearch.h"

#include "pg/xact/stage.h"

/* A queue that a row has named. */
typedef struct QlogRestoredQueue
{
	char		string[QLOG_NAME_MAX + 1];	/* the name, as the key */
	QlogName	name;
	uint32		index;

	/* From the rows. */
	Oid			table;			/* that has got its definition */
	List	   *calls;			/* QlogCalls, or NIL without a row of the kind "queue" */
	List	   *groups;			/* Strings: the groups that these calls make */
	List	   *named_groups;	/* Strings: the groups that its messages name */
	uint64		last_number;
	int64		dedup_since;	/* it had forgotten the dedup ids of earlier pushes */
	uint64		nmessages;
	uint64		ndedups;		/* dedup ids that no partition of it has a message for */
	uint64		disk_bytes;		/* without compression */
	uint64		waiting_bytes;	/* of the state memory, for flights and delayed messages */
	hyperLogLogState *busy;		/* the partitions with flights, or NULL */
	const char *problem;		/* why it cannot be restored, or NULL */

	/* From the last row on. */
	uint64		id;				/* of the queue here, if that is locked for the messages */
	bool		discards;		/* its present messages go */
	bool		is_stream;		/* it will have no consumer group */
	QlogQueue	successor;		/* its id is 0 unless it is to be filled */
} QlogRestoredQueue;

/* The restore. All of it lies in its own memory context. */
typedef struct QlogRestore
{
	MemoryContext memory;
	Oid			role;
	HTAB	   *by_name;
	List	   *queues;			/* by index */
	uint64		nmessages;
	QlogSpool	spool;
	TransactionId ended_by;		/* the subtransaction of the last row, once that has come */
} QlogRestore;

/* The session's restore, or NULL. It is forgotten with the transaction of its last row, or at any rollback before that. */
extern QlogRestore *qlog_restoring;

/* Begin a restore by the current role, and forget an unfinished one. */
extern void qlog_restoring_begin(void);

/* Has the last row come in this transaction, and has it not been rolled back? */
extern bool qlog_restoring_has_ended(void);

/* Look a queue up. The first function returns NULL if no row has named it, and the second adds it then. */
extern QlogRestoredQueue *qlog_restoring_find(QlogName name);
extern QlogRestoredQueue *qlog_restoring_enter(QlogName name);

/* Raise 22023, because the rows are malformed or contradict each other. The detail is a whole sentence. */
extern _Noreturn void qlog_restoring_refuse(const char *detail);

#endif							/* QLOG_DUMP_RESTORING_H */
