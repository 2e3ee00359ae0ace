/*
 * create.h
 *		The effect that creates a queue, and creations that commit at once, outside the transaction.
 *
 * These functions take the state lock themselves.
 */
#ifndef QLOG_CATALOG_CREATE_H
#define QLOG_CATALOG_CREATE_H

#include "pg/xact/stage.h"

#include "nodes/pg_list.h"

/*
 * Commit one catalog effect at once, outside the transaction, in the log and in the WAL. With `moves` it
 * only makes a place for messages that their queue has already, and is not refused like a push.
 */
extern void qlog_submit_catalog(QcEffectKind kind, const void *fixed, bool moves);

/* Describe a new queue of the current role, with these options and the inherited ones. */
extern void qlog_create_describe(const QcOptions *options, QlogQueue *queue);

/*
 * Give a described queue its ids, which are not reused even if the creation fails, and lock its
 * roles. Returns the effect that creates it, which points into `bytes`.
 */
extern QcQueueCreate qlog_create_effect(QlogName name, QlogQueue *queue, uint8 bytes[QC_OPTIONS_ENCODED_MAX]);

/*
 * Create a described queue with its ACL, its pauses, these groups (definition.h) and their definitions in one entry,
 * which commits at once. The caller holds the lock on the name exclusively.
 */
extern void qlog_create_at_once(QlogName name, QlogQueue *queue, List *groups, const List *definitions);

#endif							/* QLOG_CATALOG_CREATE_H */
