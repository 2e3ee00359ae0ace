/*
 * old_cluster.h
 *		Finding the queues of the cluster that pg_upgrade is reading, from the new cluster's server.
 *
 * pg_upgrade tells the new server nothing, and the old server may run any release of qlog. But
 * pg_upgrade logs its commands in the new PGDATA, and one of them names the old PGDATA. There,
 * postmaster.opts has the command that can show the old value of qlog.data_directory.
 *
 * None of this is taken on trust. The directory must have the old cluster's system identifier, and
 * must be from the stop whose transaction ids pg_upgrade has carried over. Its sites must have
 * been last used with it. Nothing is written.
 */
#ifndef QLOG_FILES_OLD_CLUSTER_H
#define QLOG_FILES_OLD_CLUSTER_H

#include "postgres.h"

#include "core/dir/site.h"

/* The old cluster. All paths but the setting are absolute. */
typedef struct QlogOldCluster
{
	char	   *pgdata;
	char	   *setting;		/* qlog.data_directory */
	char	   *directory;		/* where that leads */
	QcSitePaths sites;
} QlogOldCluster;

/*
 * Describe the old cluster. Returns false if it has no directory, and has never had queues. Raises
 * an error if its directory cannot be found, or may lack queue work.
 */
extern bool qlog_old_cluster_find(QlogOldCluster *old);

#endif							/* QLOG_FILES_OLD_CLUSTER_H */
