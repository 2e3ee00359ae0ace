/*
 * tasks_dump.h
 *		Handlers and schedules in dumps.
 *
 * pg_dump fails on a table that its role may not read, and the payloads of schedules are not for every role. So it
 * dumps the empty table qlog_dumped_work, whose condition adds the rows if the role may see them all, and whose trigger
 * stores restored rows as copies.
 *
 * That condition cannot call a function of qlog: the extension may move to another schema, and a role that may call
 * none of its functions can dump. It calls set_config() on a hidden setting instead, which shows the answer.
 */
#ifndef QLOG_DUMP_TASKS_DUMP_H
#define QLOG_DUMP_TASKS_DUMP_H

/* Define that setting. Called by _PG_init, also without preloading. */
extern void qlog_tasks_dump_init(void);

#endif							/* QLOG_DUMP_TASKS_DUMP_H */
