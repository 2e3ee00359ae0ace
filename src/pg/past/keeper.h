/*
 * keeper.h
 *		The work that keeps the history of a primary: at its start, in the sweeper's steps, and at its stop.
 *
 * Call these outside a transaction, with no lock held. None of them keeps qlog from serving.
 */
#ifndef QLOG_PAST_KEEPER_H
#define QLOG_PAST_KEEPER_H

#include "postgres.h"

#include "core/base/error.h"

/* Before the gate opens: note the gap of a crash, and that the server runs. */
extern void qlog_keeper_start(void);

/*
 * Do the work that is due, and return the milliseconds until the next call. *err is QC_OK, the failure of a write, or QC_END
 * if nothing has been tried. The caller frees the memory.
 */
extern int64 qlog_keeper_step(QcError *err);

/* File all rows. is_last says that no other process can have any, so that the next start needs no gap. */
extern void qlog_keeper_stop(bool is_last);

#endif							/* QLOG_PAST_KEEPER_H */
