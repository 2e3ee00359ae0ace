/*
 * priority.h
 *		The argument "priority" of a push, which becomes the header qlog_priority.
 */
#ifndef QLOG_PUSH_PRIORITY_H
#define QLOG_PUSH_PRIORITY_H

#include "pg/push/message.h"

/*
 * Replace the payload's headers, if any, with a palloc'd copy that ends with this priority. Raises 22023 if it is out of
 * range, or they are no object. Call it before the push creates its queue, which no rollback undoes.
 */
extern void qlog_priority_put(QlogPayload *payload, int64 priority);

#endif							/* QLOG_PUSH_PRIORITY_H */
