/*
 * search.h
 *		Finding a message in the log files by its id.
 *
 * The files have no index of ids. But an id contains its time (UUIDv7), so only later records are
 * searched, first by the hashes in front of their messages. A message with a dedup id is hashed by
 * that id instead, so a second walk decodes the messages themselves.
 *
 * pg/sql/peek_message.c and pg/sql/cancel.c call in, without the state lock.
 */
#ifndef QLOG_MESSAGE_SEARCH_H
#define QLOG_MESSAGE_SEARCH_H

#include "pg/message/fetch.h"

/*
 * Judge one copy of the message. It may be invisible, lie in a side queue, or belong to another
 * queue. true ends the search.
 */
typedef bool (*QlogSearchVisit) (void *context, const QlogLocation *loc, const QcMessage *message);

/*
 * Visit the copies of a message in a log, oldest file first. Returns true once the visitor accepts
 * one. Raises XX001 if a file is damaged.
 */
extern bool qlog_search(uint64 log, const uint8 *id, QlogSearchVisit visit, void *context);

#endif							/* QLOG_MESSAGE_SEARCH_H */
