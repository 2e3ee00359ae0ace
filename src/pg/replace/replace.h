/*
 * replace.h
 *		Switching on the replication of a queue, by replacing the queue with a copy.
 *
 * Standbys lack the records and positions of a queue whose option replication is "none", so its id
 * can never begin to travel. queue_set stages an ordinary alter. PRE_COMMIT turns that alter into
 * the drop of the queue and the creation of a successor with the same definition:
 *
 * 1. Pops find nothing, until all leases have ended. Answers and pushes go on.
 * 2. The name is locked, so that new calls wait. Pushes that were staged earlier get 40001.
 * 3. The transaction's entry is logged. The successor now exists, but nobody sees it.
 * 4. Entries without a transaction fill the successor (copy.h). They travel as any others do.
 * 5. PostgreSQL's commit record decides the drop and the creation together.
 *
 * After an error, a crash or a failover before step 5, the creation is undone and takes the copy
 * with it. The old queue has not been changed.
 *
 * This is done even if the server does not replicate. A plain alter would be wrong as soon as a
 * base backup began before its decision.
 *
 * The restore of a dump replaces queues in the same way, so that each queue gets all of its messages or none.
 */
#ifndef QLOG_REPLACE_REPLACE_H
#define QLOG_REPLACE_REPLACE_H

#include "pg/xact/stage.h"

#include "nodes/pg_list.h"

/* Return a sentence that says why a restore cannot give this queue these groups and their messages, or NULL. */
extern const char *qlog_replace_obstacle(const QlogQueue *queue, List *groups);

/*
 * After qlog_replace_stage(), stage a successor for a queue that the transaction has altered, or return the
 * obstacle. The successor gets the finished messages that the queue retains, or none if the restore `discards` them all. After qlog_replace_fill(), the caller
 * makes those of the `groups` that the successor lacks, and adds the restored messages.
 */
extern const char *qlog_replace_for_restore(const QlogQueue *queue, QlogName name, List *groups, bool discards, QlogQueue *successor);

/* At PRE_COMMIT, stage the successors, and fill them once the transaction's entry is logged. */
extern void qlog_replace_stage(void);
extern void qlog_replace_fill(void);

/* After an abort the old queues go back into service. Never raises. */
extern void qlog_replace_end(bool committed);

#endif							/* QLOG_REPLACE_REPLACE_H */
