/*
 * parts.h
 *		A transaction with more queue work than one entry may hold: several joint entries with one transaction id.
 *
 * What one entry holds is applied, and later settled, in one hold of the state lock each, stands in memory as a whole, and
 * has a record that fits into half a log file.  So beyond QLOG_PART_WEIGHT operations or QLOG_PART_BYTES the transaction
 * becomes a joint one, whatever it has done to tables, and is logged at PRE_COMMIT in parts, one after the other:
 *
 *	 first		what must stand together: answers, dead letters, the catalog of queues and groups (xact.c)
 *	 removals	instead of the first, if there are many and the catalog is not changed: answers, and letters that leave
 *	 others		new partitions of own queues, and messages, in the order of the calls
 *
 * Each part is an entry as any other, reserved, filled and put into the WAL before the next one is planned, so memory is
 * bounded by one part.	All have the same transaction id, and PostgreSQL's commit record, which comes behind all of them, decides:
 * a part whose WAL record is lost has lost the commit record as well.	An error between two parts aborts; those that are
 * logged are undone, each in its own hold.
 *
 * At COMMIT the first part is settled first, for the others may rest on it, then they follow in their order.  So the messages of
 * a partition become visible in order, those of different partitions some moments apart.	An abort goes the other way round.
 */
#ifndef QLOG_COMMIT_PARTS_H
#define QLOG_COMMIT_PARTS_H

#include "postgres.h"

#include "core/commit/plan.h"

#define QLOG_PART_WEIGHT 1000	/* appends, records, delayed messages, new partitions */
#define QLOG_PART_REMOVALS 4000 /* weight of answers and leaving letters that one entry may still hold */
#define QLOG_PART_BYTES (16 * 1024 * 1024)

/* Do these operations (numbers in qlog_stage) need more than one entry? */
extern bool qlog_parts_needed(const uint32 *ops, uint32 nops);

/* Must the operation stand in the first part? */
extern bool qlog_parts_first(uint32 op);

/* How the entry of a part goes to the WAL: QC_ENTRY_* for these bytes, with new partitions or not. */
typedef uint16 (*QlogPartFlags) (uint64 xid, uint64 bytes, bool catalog);

/*
 * PRE_COMMIT: log the others of these operations.	first: the first part, logged already; NULL = there is none.  May raise at
 * any point.
 */
extern void qlog_parts_log(const uint32 *ops, uint32 nops, const QcPlan *first, uint64 xid,
						   QlogPartFlags flags);

/* The transaction has ended: settle what was logged.	Never raises. */
extern void qlog_parts_settle(bool committed);

#endif							/* QLOG_COMMIT_PARTS_H */
