/*
 * lease_ids.h
 *		A session's cache of the message ids of leases.
 *
 * An answer names messages by id, but the state knows only their positions. Without this cache
 * every answer by id would read all messages of its lease. It holds the session's last delivery,
 * and other leases up to work_mem. A lease never gains messages, so an entry cannot become wrong.
 *
 * No lock may be held. A QlogLeaseIds is valid until the next one is stored.
 */
#ifndef QLOG_ANSWER_LEASE_IDS_H
#define QLOG_ANSWER_LEASE_IDS_H

#include "pg/read/fetch.h"
#include "pg/shared/shared_ids.h"

/* The readable messages of one lease. Some of them may have left it since. */
typedef struct QlogLeaseIds
{
	uint64		lease;
	uint32		n;
	bool		sorted;			/* is by_id filled in? */
	QlogLeasedId *messages;		/* in the order of delivery */
	const QlogLeasedId **by_id;
} QlogLeaseIds;

/* Forget the last delivery, and return room for the n ids of the next. qlog_lease_remember then says how many it has. */
extern QlogLeasedId *qlog_lease_ids_begin(uint32 n);
extern void qlog_lease_remember(uint64 lease, uint32 n);

/* Offer the ids of the last delivery to other sessions (shared_ids.h). */
extern void qlog_lease_ids_share(void);

/*
 * Find the id of one message. Unless a pop has shared it, it is read from the log. Returns false for a lost or removed
 * message, and raises other read errors.
 */
extern bool qlog_id_at(const QlogLocation *loc, QlogLeasedId *found);

/* Find the ids of all n messages of a lease that is not cached in that way, and store them. */
extern QlogLeaseIds *qlog_lease_ids_read(uint64 lease, const QlogLocation *locs, uint32 n);

/* Return the ids of a lease, or NULL if they are not cached. */
extern QlogLeaseIds *qlog_lease_ids_cached(uint64 lease);

/*
 * Return the *n messages that have one of the sorted ids, in the order of delivery, as a palloc'ed
 * array. Redriven copies of a message share its id, so there may be more messages than ids.
 */
extern const QlogLeasedId **qlog_lease_ids_match(QlogLeaseIds *known, const uint8 *ids, uint32 nids, uint32 *n);

/* The ids of a uuid[] without NULLs, sorted and palloc'ed: *n times 16 bytes. */
extern uint8 *qlog_ids_sorted(Datum message_ids, uint32 *n);

/* The index of an id (which may be NULL) among sorted ids; -1 if it is not there. */
extern int64 qlog_ids_find(const uint8 *id, const uint8 *ids, uint32 nids);

/* Compare two ids, for qsort() and bsearch(). */
extern int	qlog_ids_compare(const void *a, const void *b);

#endif							/* QLOG_ANSWER_LEASE_IDS_H */
