/*
 * filter.h
 *		The setting through which pg_dump reads the messages.
 *
 * The table qlog_dumped_messages is empty, and its filter for pg_dump adds the rows. A function in that filter would
 * need the privilege EXECUTE and a fixed schema. So the filter calls set_config() with a request, and gets what the
 * setting's show hook answers:
 *
 *	- "qlog N" or "pgmq N" begins round N, and is answered with the number of batches to ask for. Round 0 begins the dump.
 *	- "rows" is answered with the next batch (batch.h).
 *
 * SQL has no loop that streams its rows and ends on a condition, and nobody knows the number of batches beforehand.
 * So the filter has a fixed number of rounds, each of which is twice as long as the one before, or empty after the end.
 */
#ifndef QLOG_DUMP_FILTER_H
#define QLOG_DUMP_FILTER_H

/* Define the setting qlog.dumped_messages. */
extern void qlog_filter_init(void);

#endif							/* QLOG_DUMP_FILTER_H */
