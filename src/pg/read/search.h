/*
 * search.h
 *		Finding a message in the log files by its id.
 *
 * Each log file has an index of its ids (core/read/id_index.h), so a search reads about one record
 * for each copy of the message. It first indexes the records that nobody has indexed yet. A push
 * does not index its id, which would slow it down for the sake of rare calls.
 *
 * The callers hold no lock.
 */
#ifndef QLOG_READ_SEARCH_H
#define QLOG_READ_SEARCH_H

#include "pg/read/fetch.h"

/*
 * Judge one copy of the message. It may be invisible, lie in a side queue, or belong to another
 * queue. true ends the search.
 */
typedef bool (*QlogSearchVisit) (void *context, const QlogLocation *loc, const QcMessage *message);

/*
 * Visit the copies of a message in a log, oldest file first. Returns true once the visitor accepts
 * one. A copy may be visited more than once. Raises XX001 if a file is damaged.
 */
extern bool qlog_search(uint64 log, const uint8 *id, QlogSearchVisit visit, void *context);

/* The same for the messages with a number (core/format/number.h). */
extern bool qlog_search_number(uint64 log, uint64 number, QlogSearchVisit visit, void *context);

/*
 * Visit the messages with a dedup id likewise. Returns whether it has visited all of them, which is not so
 * if the visitor accepts one or if a file is damaged. Only these searches write the index that they use.
 */
extern bool qlog_search_dedup_id(uint64 log, QlogName dedup_id, QlogSearchVisit visit, void *context);

#endif							/* QLOG_READ_SEARCH_H */
