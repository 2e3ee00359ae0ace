/*
 * search.h
 *		Finding a message in the log files by its id.
 *
 * The files have no index of ids.  An id tells when it was made (UUIDv7), and a record when it was written, which is later.
 * Only records from then on are asked, first by the hashes that stand in front of their messages.  A message with a dedup
 * id is hashed by that one, so a second walk looks into the messages themselves.  No lock is held while files are read.
 */
#ifndef QLOG_MESSAGE_SEARCH_H
#define QLOG_MESSAGE_SEARCH_H

#include "pg/message/fetch.h"

/* Judge one copy of the message.  It may be invisible, lie in a side queue, or belong to another queue.  true ends the search. */
typedef bool (*QlogSearchVisit) (void *context, const QlogLocation *loc, const QcMessage *message);

/* Visit the copies of a message in a log, oldest first; true = the visitor has accepted one.  XX001 if a file is damaged. */
extern bool qlog_search(uint64 log, const uint8 *id, QlogSearchVisit visit, void *context);

#endif							/* QLOG_MESSAGE_SEARCH_H */
