/*
 * omitted.h
 *		Telling an omitted partition or list of ids from a NULL, and from every value that a user can type.
 *
 * A call that changes all messages unless an argument narrows it must not do so after a lookup that found nothing. But a
 * function gets a default as it gets any other value. So the default is current_setting('qlog.omitted'), a random uuid
 * of this start of the server. Unlike a function of qlog, that needs no privilege.
 */
#ifndef QLOG_BASE_OMITTED_H
#define QLOG_BASE_OMITTED_H

#include "postgres.h"

#include "fmgr.h"

/* Define qlog.omitted, which is read-only. */
extern void qlog_omitted_init(void);

/* Has the caller left out argument n, a partition? Raises 22004 for NULL. */
extern bool qlog_omits_partition(FunctionCallInfo fcinfo, int n);

/* The same for message_ids. */
extern bool qlog_omits_ids(FunctionCallInfo fcinfo, int n);

/* Raise 22004: message_ids is NULL in a call that would otherwise take all messages. */
extern _Noreturn void qlog_refuse_null_ids(void);

#endif							/* QLOG_BASE_OMITTED_H */
