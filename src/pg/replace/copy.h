/*
 * copy.h
 *		Copying a frozen queue into its successor. The caller is replace.c.
 */
#ifndef QLOG_REPLACE_COPY_H
#define QLOG_REPLACE_COPY_H

#include "pg/xact/stage.h"

/*
 * Copy the groups, partitions, messages, flights, dead letters, delayed messages, dedup ids and
 * counters, and make the copy durable in this server's log. The current transaction has logged the
 * drop of `from` and the creation of `to`. `from` is frozen, and has no leases and no unsettled
 * messages.
 *
 * Can be cancelled. Raises XX001 if a message is unreadable, and 53100, 53200 or 53400 if there is
 * no room for the copy.
 */
extern void qlog_copy_queue(const QlogQueue *from, const QlogQueue *to, QlogName name);

#endif							/* QLOG_REPLACE_COPY_H */
