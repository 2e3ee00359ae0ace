/*
 * stored.h
 *		The table qlog_dumped_queues, which has a row with the definition of each queue.
 *
 * The shared state rules. The rows are its copy inside the database, and so go wherever tables go:
 * into dumps, subscribers, clones of a template, and through pg_upgrade. A transaction that changes
 * a definition changes the row too (record.h). So a row without a queue has come from elsewhere,
 * and its origin tells from where (moved.h).
 *
 * The table is treated like a catalog: without triggers or privilege checks, and always at its
 * newest committed state. Only pg_repack is told of a change (repack.h). Call these functions in a
 * transaction, without an LWLock.
 */
#ifndef QLOG_CATALOG_STORED_H
#define QLOG_CATALOG_STORED_H

#include "pg/xact/stage.h"

#include "access/htup.h"
#include "nodes/pg_list.h"
#include "storage/lockdefs.h"
#include "utils/relcache.h"

#define QLOG_STORED_COLUMNS 14

/* A palloc'd copy of a row. */
typedef struct QlogStored
{
	QlogName	name;
	uint64		directory;		/* the origin: the directory and the database that wrote the row */
	Oid			database;
	const char *home;			/* the origin in words, or NULL */
	const char *left_behind;	/* where messages from before a restore still are, or NULL */
	bool		warned;			/* left_behind has been reported at a use of the queue */
	ItemPointerData place;		/* invalid unless the row is stored */
	Datum		values[QLOG_STORED_COLUMNS];
	bool		nulls[QLOG_STORED_COLUMNS];
} QlogStored;

/*
 * Lock and open the table. Returns NULL if this database lacks it, or has that of version 1.0, which
 * stays locked. If `busy` is given, the lock is not waited for, and *busy tells whether that is why.
 */
extern Relation qlog_stored_open(LOCKMODE mode, bool *busy);

/* Is this the table, with the columns of version 1.1? */
extern bool qlog_stored_is_table(Relation table);

/* Read the row of a name, or the first one after it. Both pass over rows in the form of 1.0. */
extern bool qlog_stored_find(Relation table, QlogName name, QlogStored *row);
extern bool qlog_stored_next(Relation table, QlogName after, QlogStored *row);

/* Does the table lack rows, apart from those in the form of 1.0? */
extern bool qlog_stored_is_empty(Relation table);

/* Take a tuple of the table apart. Returns false if it has the form of 1.0, a list of calls. */
extern bool qlog_stored_deform(Relation table, HeapTuple tuple, QlogStored *row);

/*
 * Fill in the owner, ACL, pauses and options of *queue, and return the names of its groups. A missing
 * owner becomes `heir`, and other missing roles are left out. Raises 22023 for a malformed row.
 */
extern List *qlog_stored_decode(const QlogStored *row, Oid heir, QlogQueue *queue);

/* After that, return the definitions of its groups (group_definition.h). */
extern List *qlog_stored_decode_definitions(const QlogStored *row, const QlogQueue *queue);

/* Make the row that a queue should have now, with this database's origin and nothing left behind. */
extern void qlog_stored_encode(Relation table, QlogName name, const QlogQueue *queue, QlogStored *row);

/* Do two rows have the same definition and origin? */
extern bool qlog_stored_equal(Relation table, const QlogStored *a, const QlogStored *b);

/* Store a row in the place of any other of its name, or remove that. The caller excludes other writers. */
extern void qlog_stored_write(Relation table, QlogStored *row);
extern void qlog_stored_delete(Relation table, QlogName name);

#endif							/* QLOG_CATALOG_STORED_H */
