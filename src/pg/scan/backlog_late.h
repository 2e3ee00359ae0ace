/*
 * backlog_late.h
 *		The last part of a scan: the messages that its walk may have missed, because they moved.
 *
 * The walk returns only copies that were settled when the scan began, so it meets no message twice. A message
 * that moves meanwhile gets a later record in the queue's log. The scan reads these records at its end, and
 * looks up each message for the groups to which it has not returned it. That is why it remembers all ids.
 *
 * Only the files of the scan call these functions, holding no lock.
 */
#ifndef QLOG_SCAN_BACKLOG_LATE_H
#define QLOG_SCAN_BACKLOG_LATE_H

#include "pg/group/copies.h"

#define QLOG_LATE_ALL_GROUPS 255

typedef struct QlogLate QlogLate;

/* Begin, before the walk and in the memory of the scan. Takes the state lock, shared. */
extern QlogLate *qlog_late_begin(const QlogQueue *queue);

/* Must the walk leave out the copy that the entry with this seq wrote? It then comes at the end, if at all. */
extern bool qlog_late_defers(QlogLate *late, const QlogLocation *loc, uint64 seq);

/* Leave the positions [first, end) to the end. */
extern void qlog_late_add(QlogLate *late, uint64 partition, uint64 first, uint64 end);

/* Remember a row. `group` is an index into the groups of the scan, or QLOG_LATE_ALL_GROUPS. */
extern void qlog_late_returned(QlogLate *late, const uint8 *id, uint8 group);

/*
 * After the walk, return the QlogCopy list of the next message, in the current memory context, or NIL at the
 * end. *returned gets a bit for each group whose row has been returned.
 */
extern List *qlog_late_next(QlogLate *late, uint64 *returned);

#endif							/* QLOG_SCAN_BACKLOG_LATE_H */
