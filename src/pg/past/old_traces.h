/*
 * old_traces.h
 *		Converting the traces that releases before 4.0 have stored (core/format/trace.h).
 */
#ifndef QLOG_PAST_OLD_TRACES_H
#define QLOG_PAST_OLD_TRACES_H

#include "pg/past/draft.h"

/* Convert the oldest file that is left, whole or not at all. Returns true if there may be more to do at once. */
extern bool qlog_old_traces_convert(QlogDraft *draft);

/* Remove the files of a conversion that did not end. */
extern void qlog_old_traces_undo(QlogDraft *draft);

#endif							/* QLOG_PAST_OLD_TRACES_H */
