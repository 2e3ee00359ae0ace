/*
 * place.h
 *		The places of qlog's files, and how to tell whose files a directory has.
 *
 * A place is the data directory or one of its sites (core/dir/site.h). An upgrade may meet several
 * copies of each: the old cluster's, a staged one, one made by hand, and one that a rehearsal has left.
 * The functions here take any path, change nothing, and need no running qlog.
 *
 * Tests: tap 230, 760; long 761.
 */
#ifndef QLOG_FILES_PLACE_H
#define QLOG_FILES_PLACE_H

#include "postgres.h"

#include "nodes/pg_list.h"

#include "core/dir/dir.h"

/* The sites, and then the data directory. */
#define QLOG_PLACES (QC_SITES + 1)
#define QLOG_MAIN_PLACE QC_SITES

/* The names that belong to one kind of place. */
typedef struct QlogPlaceKind
{
	const char *setting;
	const char *prefix;			/* of all its entries; a site may share its directory */
	const char *identity;		/* the entry that says that the place is complete */
	const char *contents;		/* the subdirectory that has its logs or its checkpoint */
	const char *lock;
} QlogPlaceKind;

extern const QlogPlaceKind qlog_place_kinds[QLOG_PLACES];

/* The path of a place by this server's settings, or "". */
extern const char *qlog_place_path(int place);

/* List the entries of a directory that begin with the prefix. lost+found, the reserve and requests for adoption are left out. */
extern List *qlog_place_list(const char *path, const char *prefix);

/*
 * Was the site in `path` last used together with the data directory of this identity? A copy gets a
 * node id of its own at its first start, so the site of a rehearsal was not.
 */
extern bool qlog_place_belongs_to(const char *path, QcSite site, const QcIdentity *identity);

/* Do both directories have the same identity file? Then one is a copy of the other, of any age. */
extern bool qlog_place_same_identity(const char *original, const char *copy, int place);

/*
 * Return the path of a file that `copy` lacks, or in which it differs from `original`, or NULL.
 * This reads both copies. It skips the files that a refused start changes.
 */
extern char *qlog_place_find_difference(const char *original, const char *copy, int place);

#endif							/* QLOG_FILES_PLACE_H */
