/*
 * spelling.h
 *		The names for which a queue's name may be a slip. No shared state is used.
 */
#ifndef QLOG_CATALOG_SPELLING_H
#define QLOG_CATALOG_SPELLING_H

#include "pg/base/args.h"

#include "nodes/pg_list.h"

/*
 * Return a few C strings that differ from the name only in letter case and outer spaces. They are
 * the usual spellings and not all, so that looking them up costs the same with any number of queues.
 */
extern List *qlog_spellings(QlogName name);

#endif							/* QLOG_CATALOG_SPELLING_H */
