/*
 * gaps.h
 *		Failing a dump that cannot have all messages, as a table that cannot be read fails it.
 */
#ifndef QLOG_DUMP_GAPS_H
#define QLOG_DUMP_GAPS_H

#include "pg/base/args.h"
#include "pg/files/dumps.h"

/* A cause in the two forms that users see. */
typedef struct QlogGapText
{
	const char *detail;
	const char *hint;
} QlogGapText;

/* Return the texts of a cause. */
extern const QlogGapText *qlog_gap_text(QlogGap gap);

/* Raise 55000 for one queue, or for all given NULL. */
extern _Noreturn void qlog_gap_raise(const char *queue, QlogGap gap, const char *detail);

#endif							/* QLOG_DUMP_GAPS_H */
