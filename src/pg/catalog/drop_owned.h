/*
 * drop_owned.h
 *		DROP OWNED and REASSIGN OWNED for queues.
 */
#ifndef QLOG_CATALOG_DROP_OWNED_H
#define QLOG_CATALOG_DROP_OWNED_H

#include "postgres.h"

#include "nodes/nodes.h"

/* Stage the changes to queues, handlers and schedules for a DROP OWNED or REASSIGN OWNED that the server has run. */
extern void qlog_drop_owned_apply(const Node *statement);

#endif							/* QLOG_CATALOG_DROP_OWNED_H */
