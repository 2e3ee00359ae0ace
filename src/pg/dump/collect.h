/*
 * collect.h
 *		The trigger of _qlog_dump_messages.backlog, which collects the rows of a restore.
 */
#ifndef QLOG_DUMP_COLLECT_H
#define QLOG_DUMP_COLLECT_H

/* Call this after a COPY. Raises 22023 if that has begun a restore and has not brought its last row. */
extern void qlog_collect_after_copy(void);

#endif							/* QLOG_DUMP_COLLECT_H */
