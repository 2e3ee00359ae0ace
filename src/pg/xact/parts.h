/*
 * parts.h
 *		Splitting a large transaction into several joint entries with one transaction id.
 *
 * An entry is applied in one hold of the state lock and settled in another. It must fit into
 * memory, and its record into half a log file. So beyond QLOG_PART_WEIGHT or QLOG_PART_BYTES a
 * transaction becomes joint, even if it changed no table, and xact.c logs it at PRE_COMMIT in
 * parts.
 *
 * The first part has the operations that must stay together: answers, dead letters, and changes to
 * queues and groups. If there are many removals (answers, and letters that enter or leave a side queue) or large letters, they
 * follow it in parts of their own. If the transaction also seeks or drops, these parts lead instead:
 * they are logged and settled before the first part, which ends their leases. The remaining parts have the new
 * partitions of the transaction's own queues and the messages, in the order of the calls. Many
 * changes to queues and groups also get parts of their own (definitions.h).
 *
 * Each part is an ordinary entry. It is sequenced, filled and put into the WAL before the next is
 * planned, so only one is in memory. PostgreSQL's commit record follows them all and decides: if a
 * part's WAL record is lost, so is the commit record. An error between two parts aborts the
 * transaction, and each logged part is undone in a hold of its own.
 *
 * COMMIT settles the parts in order, because later ones may depend on the first. So the messages
 * of a partition become visible in order, and different partitions a moment apart. An abort
 * settles them in reverse.
 */
#ifndef QLOG_XACT_PARTS_H
#define QLOG_XACT_PARTS_H

#include "pg/xact/stage.h"

#include "core/commit/plan.h"

#define QLOG_PART_WEIGHT 1000	/* appends, records, delayed messages, new partitions */
#define QLOG_PART_REMOVALS 4000 /* weight of answers and leaving letters that one entry may still
								 * hold */
#define QLOG_PART_BYTES (16 * 1024 * 1024)

/* The partitions of a large transaction are rarely in the CPU's caches, so its parts take fewer. */
#define QLOG_PUSH_PART_WEIGHT (QLOG_PART_WEIGHT / 10)

/* Do the surviving operations of the closed stage need more than one entry? */
extern bool qlog_parts_needed(void);

/*
 * Keep the commits of purges and seeks apart from those of large transactions, by a heavyweight lock
 * that lasts until the transaction ends. In one hold of the state lock, a purge visits the unsettled
 * pushes of others, and a seek frees the flights that others have pinned. A transaction with many
 * changes of definitions excludes all of these, and others of its kind. Call this
 * before pinning messages, so that no pin is held while it waits. May wait and raise.
 */
extern void qlog_parts_exclude_purges(void);

/* Give that lock back before a long wait, or the wait would hold up the purges of all queues. */
extern void qlog_parts_admit_purges(void);

/* Take it now if the answers that are staged so far will need it. */
extern void qlog_parts_exclude_purges_if_large(void);

/* Take it before dedup ids are claimed, if it may be needed. The deadlock detector does not see waits for those. */
extern void qlog_parts_exclude_purges_before_dedup(void);

/* Does the operation belong in the first part? Valid after qlog_parts_needed. */
extern bool qlog_parts_first(const QlogStaged *staged);

/*
 * Choose the QC_ENTRY_* flags for a part of this size. `catalog` says that it creates partitions.
 */
typedef uint16 (*QlogPartFlags) (uint64 xid, uint64 bytes, bool catalog);

/* At PRE_COMMIT, log the leading parts, if there are any. Their answers are pinned. May raise. */
extern void qlog_parts_log_leading(uint64 xid, QlogPartFlags flags);

/* At COMMIT, settle the leading parts, before the first part. Never raises. */
extern void qlog_parts_commit_leading(void);

/*
 * At PRE_COMMIT, log all other operations that do not belong in the first part. `first` is that part,
 * already logged, or NULL if there is none. May raise at any point.
 */
extern void qlog_parts_log(const QcPlan *first, uint64 xid,
						   QlogPartFlags flags);

/*
 * Settle the remaining parts at the transaction's end, one per hold of the state lock. Never raises.
 */
extern void qlog_parts_settle(bool committed);

#endif							/* QLOG_XACT_PARTS_H */
