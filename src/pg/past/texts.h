/*
 * texts.h
 *		Erasing the texts of finished jobs.
 *
 * A file of texts is deleted within its lifetime. Before that, the texts whose jobs are still unfinished or dead are
 * carried on to the newest file.
 */
#ifndef QLOG_PAST_TEXTS_H
#define QLOG_PAST_TEXTS_H

#include "pg/past/draft.h"

/* Return the time at which the oldest file is to go, or PG_INT64_MAX. */
extern int64 qlog_texts_due(const QlogDraft *draft);

/* Carry on a slice of that file, or delete it after the last. This runs a transaction of its own. */
extern void qlog_texts_carry(QlogDraft *draft);

#endif							/* QLOG_PAST_TEXTS_H */
