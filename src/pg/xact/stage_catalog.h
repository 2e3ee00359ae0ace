/*
 * stage_catalog.h
 *		Listing the staged changes of one queue. stage.h has the functions that stage and find single changes.
 */
#ifndef QLOG_XACT_STAGE_CATALOG_H
#define QLOG_XACT_STAGE_CATALOG_H

#include "pg/xact/stage.h"

#include "nodes/pg_list.h"

/* Return the QlogGroupChanges of a queue, newest first. They are valid until the next one is staged. */
extern List *qlog_stage_group_changes(uint64 queue);

/* Has the transaction staged a definition for a group of this name? */
extern bool qlog_stage_alters_group(uint64 queue, QlogName name);

#endif							/* QLOG_XACT_STAGE_CATALOG_H */
