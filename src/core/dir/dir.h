/*
 * dir.h
 *		The data directory: its identity, its layout and the log directories in it.
 *
 * Three text files (text_file.h) describe it. IDENTITY holds the directory id, the system
 * identifier, the node id and the ids of our WAL records. Its version is that of the whole
 * directory. qlog/LANES holds the layout. qlog/SHARDS exists only if logs are
 * shared, and holds their number. The layout, that number and the sites (site.h) are chosen at
 * creation. The shared logs q1 .. q<number> are created along with q0 and are never removed.
 *
 * The marker pgsql_tmp.qlog_node holds the node id. Backup and rewind tools do not copy it, so a
 * directory without it is a copy.
 *
 * The keys of IDENTITY are directory_id (random; copies and standbys share it), system_identifier,
 * node_id (random; each copy gets its own), rmgr_id (qlog.rmgr_id at the last start) and
 * former_rmgr_id (its value before the last change, or 0). A directory of version 8 has no definition of a group.
 * One of version 7 has no QC_DEAD_REFUSED and no paused message.
 * One of version 6 has no queue option above 26, and no row of version 11.
 * One of version 5 has no QC_DEAD_LASTING, and none
 * of the nacks and releases that cause it. One of version 4 has no QC_NACK_POSTPONES,
 * one of version 3 no QC_PURGE_REQUEST, and one of version 2 no effect "withdraw". Version 1 also lacks the last two keys, and its WAL records have the id 128. LANES
 * says "layout = flat" or "layout = hierarchical" (core/format/logfile.h), and SHARDS has the key
 * shards.
 */
#ifndef QC_DIR_DIR_H
#define QC_DIR_DIR_H

#include "core/dir/site.h"

/* Every release that stores anything which the one before cannot read takes the next number. */
#define QC_DIR_VERSION 10

#define QC_RMGR_ID_DEFAULT 128	/* and the only id of a directory of version 1 */
#define QC_RMGR_ID_MAX 255
#define QC_SHARDS_MAX  1024
#define QC_ADOPT_NAME  "ADOPT"	/* a request to take over the directory of another cluster */
#define QC_STOPPED_NAME "STOPPED"	/* how far the cluster had come at its last clean stop */
#define QC_MARKER_NAME "pgsql_tmp.qlog_node"
#define QC_RESERVE_NAME "pgsql_tmp.qlog_reserve"	/* backups and pg_rewind skip this prefix */
#define QC_DEDUP_NAME "dedup"	/* the directory of core/dedup */
#define QC_SERVER_NAME "pgsql_tmp.qlog_server"	/* the PGDATA that uses a directory outside it */
#define QC_PLACE_NAME "pgsql_tmp.qlog_place"	/* src/pg detects copied markers by it */

/* The settings that are fixed when the directory is created. */
typedef struct QcDirChoice
{
	QcLayout	layout;
	uint32_t	shards;			/* 0 = a log for each queue; at most QC_SHARDS_MAX */
	QcSitePaths sites;
	bool		follows;		/* a new directory may hold a stash already */
	uint32_t	rmgr_id;		/* may change later; 0 = QC_RMGR_ID_DEFAULT */
} QcDirChoice;

/* The facts about a directory that qc_dir_open has read or created. */
typedef struct QcIdentity
{
	uint64_t	directory_id;
	uint64_t	system_identifier;
	uint64_t	node_id;
	uint32_t	version;
	uint32_t	rmgr_id;		/* of the WAL records that the last start wrote */
	uint32_t	former_rmgr_id; /* before its last change, or 0 */
	QcLayout	layout;
	uint32_t	shards;			/* 0 = a log for each queue */
	bool		copied;			/* the marker is missing or names another node */
	bool		created;		/* made by this call */
} QcIdentity;

/*
 * Open the directory, which must exist. If it is empty, create its contents with the ids new_id
 * and new_node. Otherwise upgrade it. The directory is synced in both cases. A refused directory is left unchanged.
 *
 * QC_FOREIGN means that IDENTITY names another system identifier. QC_MISSING means that a
 * non-empty directory lacks IDENTITY, LANES or q0; missing shared logs are left to recovery.
 * QC_VERSION means a newer format, and QC_CONFLICT that `choice` differs from the recorded one.
 * See site.h for the errors of sites.
 */
extern QcStatus qc_dir_open(const QcIo *io, uint64_t system_identifier, const QcDirChoice *choice,
							uint64_t new_id, uint64_t new_node, QcIdentity *identity, QcError *err);

/* Read the fields that IDENTITY has, and nothing else. Return QC_MISSING if there is no such file. */
extern QcStatus qc_dir_read_ids(const QcIo *io, QcIdentity *identity, QcError *err);

/*
 * Durably record QC_DIR_VERSION and this id of the WAL records in IDENTITY, unless *identity shows
 * that it has both. Older programs refuse the directory from then on, so this must precede any
 * other write.
 */
extern QcStatus qc_dir_upgrade(const QcIo *io, uint32_t rmgr_id, QcIdentity *identity, QcError *err);

/* Make a copy a node of its own: write a new node id into IDENTITY, the sites and the marker. */
extern QcStatus qc_dir_adopt(const QcIo *io, uint64_t new_node, QcIdentity *identity, QcError *err);

/*
 * Read or write the low-water mark of the logs (the file FLOOR). Entries up to this seq may have
 * lost records, so the state can be rebuilt only from a checkpoint whose mark is not below it. It
 * is 0 if nothing was ever removed. Callers raise it before they remove files, and must not write
 * concurrently.
 */
extern QcStatus qc_dir_read_low_water(const QcIo *io, uint64_t *seq, QcError *err);
extern QcStatus qc_dir_write_low_water(const QcIo *io, uint64_t seq, QcError *err);

/* Remove all *.tmp and *.dead leftovers, at startup only. Strays are counted and left alone. */
extern QcStatus qc_dir_sweep(const QcIo *io, QcLayout layout, uint32_t *strays, QcError *err);

/* List the ids of all log directories in ascending order. The caller frees the array. */
extern QcStatus qc_dir_logs(const QcIo *io, QcLayout layout, uint64_t **logs, uint32_t *nlogs,
							QcError *err);

/* List the ids of a log's files in ascending order. The caller frees the array. */
extern QcStatus qc_dir_files(const QcIo *io, QcLayout layout, uint64_t log, uint64_t **files,
							 uint32_t *nfiles, QcError *err);

/* Free either array, for a caller outside the core. */
extern void qc_dir_free_ids(uint64_t *ids);

#endif							/* QC_DIR_DIR_H */
