/*
 * seek_removals.h
 *		Reporting the unfinished messages that a seek removes for good.
 *
 * A purge keeps leased and postponed messages, which then lie below the start of their partition. A seek ends all
 * flights of its group, and no position leads back to those messages.
 */
#ifndef QLOG_CHANGE_SEEK_REMOVALS_H
#define QLOG_CHANGE_SEEK_REMOVALS_H

#include "postgres.h"

#include "nodes/pg_list.h"

/* Return the scopes of the staged seeks. The second function tells whether one of them ends a group's flights in a partition. */
extern List *qlog_seek_scopes(void);
extern bool qlog_seek_scopes_cover(const List *scopes, uint64 queue, uint64 group, uint64 partition);

/*
 * At PRE_COMMIT, warn of such messages for each staged seek, and stage their count as a removal by purge.
 * Takes the state lock in short holds, shared.
 */
extern void qlog_seek_removals_report(void);

#endif							/* QLOG_CHANGE_SEEK_REMOVALS_H */
