/*
 * statements.h
 *		Following a dump or a restore by its utility statements.
 */
#ifndef QLOG_DUMP_STATEMENTS_H
#define QLOG_DUMP_STATEMENTS_H

/* Install the utility hook, while preloading. */
extern void qlog_dump_statements_init(void);

#endif							/* QLOG_DUMP_STATEMENTS_H */
