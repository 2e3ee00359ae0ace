/*
 * touch.h
 *		What the state notes about the last changes of each database, for dumps (doc/internals/protocol.md, D2).
 */
#ifndef QC_STATE_TOUCH_H
#define QC_STATE_TOUCH_H

#include <stdint.h>

#define QC_TOUCHES 251
#define QC_TOUCH_PROBES 8

/* The last changes to the queues of a database. Very many databases share some, which only makes dumps more cautious. */
typedef struct QcTouch
{
	uint32_t	database;		/* the first that has used it, or 0 */
	uint64_t	seq;			/* of the newest entry; at least 1 if there has been a queue */
	uint64_t	xid;			/* the highest of a joint entry */
} QcTouch;

/* Whom a recent entry has concerned: nobody knows, only the server, several databases, or QC_CONCERNS_FIRST plus the place of a QcTouch. */
enum
{
	QC_CONCERNS_UNKNOWN,
	QC_CONCERNS_SERVER,
	QC_CONCERNS_SEVERAL,
	QC_CONCERNS_FIRST
};

#define QC_CONCERNS (1024 * 1024)	/* entries */

/* Return the place of a database's QcTouch. Once the database has used it, it never changes. */
static inline uint32_t
qc_touch_place(const QcTouch *touches, uint32_t database)
{
	for (uint32_t i = 0; i < QC_TOUCH_PROBES; i++)
	{
		uint32_t	place = (database % QC_TOUCHES + i) % QC_TOUCHES;

		if (touches[place].database == database || touches[place].database == 0)
			return place;
	}
	return database % QC_TOUCHES;
}

/* The same, for a change of the database. */
static inline uint32_t
qc_touch_use(QcTouch *touches, uint32_t database)
{
	uint32_t	place = qc_touch_place(touches, database);

	if (touches[place].database == 0)
		touches[place].database = database;
	return place;
}

#endif							/* QC_STATE_TOUCH_H */
