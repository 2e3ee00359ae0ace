/*
 * fill.h
 *		Logging the messages of a restore, and the progress of their groups.
 */
#ifndef QLOG_DUMP_FILL_H
#define QLOG_DUMP_FILL_H

#include "pg/dump/restoring.h"

/*
 * Fill the successors of the admitted queues, after the transaction's entry is logged. Nobody sees them until the commit
 * record, and an error or a crash removes them.
 */
extern void qlog_fill_successors(QlogRestore *restore);

#endif							/* QLOG_DUMP_FILL_H */
