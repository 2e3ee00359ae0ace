/*
 * backup_warning.c
 *		Warning whoever takes a base backup that the copy would lack logs (backup_warning.h).
 *
 * A log is lacking if it lies outside PGDATA, or if this server lacks it too. The logs that can be
 * mount points are looked up on the disk, so the answer does not depend on how far the start has
 * come. Of all other files we know only what a refused start has reported.
 *
 * PostgreSQL has no hook for the command BASE_BACKUP. So each connection for physical replication
 * gets the warnings, also that of a standby.
 */
#include "pg/files/backup_warning.h"

#include <unistd.h>

#include "access/xact.h"

#include "pg/base/device_hints.h"
#include "pg/base/settings.h"
#include "pg/files/devices.h"
#include "pg/files/io.h"
#include "pg/files/root.h"
#include "pg/shared/shmem.h"

#include "core/dir/dir.h"

/* Warn if a directory that a setting names lies outside PGDATA. `contents` says what it holds. */
static void
backup_warn_if_outside(const char *directory, const char *contents)
{
	if (directory[0] != '\0' && !qlog_root_in_pgdata(directory))
		ereport(WARNING,
				(errmsg("a base backup of this server lacks %s of qlog", contents),
				 errdetail("The directory \"%s\" is outside PGDATA.", directory),
				 errhint("Give each copy of this server its own copy of that directory.")));
}

/* Is the log's directory missing, or without a log file? A log always keeps its active file. */
static bool
backup_log_is_absent(uint64 log)
{
	uint64_t   *files;
	uint32_t	n;
	QcStatus	status = qc_dir_files(qlog_io(), (QcLayout) qlog_directory_layout, log, &files, &n, NULL);

	if (status != QC_OK)
		return status == QC_MISSING;
	qc_dir_free_ids(files);
	return n == 0;
}

/* Warn of each shared log that is absent, and of the system log. Returns whether there was any. */
static bool
backup_warn_of_absent_logs(void)
{
	bool		found = false;

	/* A directory gets its identity after these logs. Until then they are not expected. */
	if (qlog_root_system(qlog_directory()) == 0)
		return false;
	for (uint64 log = 0; log <= (uint64) qlog_shards; log++)
	{
		char		path[QC_PATH_MAX];

		if (!backup_log_is_absent(log))
			continue;
		found = true;
		qc_path_log(path, (QcLayout) qlog_directory_layout, log);
		ereport(WARNING,
				(errmsg("a base backup of this server lacks the log \"%s\" of qlog", path),
				 errdetail("The server has no file of that log. A copy would have the tables, but serve no queue."),
				 errhint(QLOG_HINT_MOUNT " Then take another backup.")));
	}
	return found;
}

/* Warn if the start was refused because files are missing, too short or in the wrong place. */
static void
backup_warn_of_refused_start(const QcError *refused)
{
	char		reason[600];

	if (refused->code != QC_MISSING && refused->code != QC_DAMAGED && refused->code != QC_GAP &&
		refused->sys_errno != ENOENT && !qlog_is_misplaced_log(refused))
		return;
	qc_error_format(refused, reason, sizeof(reason));
	ereport(WARNING,
			(errmsg("a base backup of this server lacks files that qlog needs"),
			 errdetail("qlog is out of service: %s.", reason),
			 errhint("The server log says what to do. Take another backup afterwards.")));
}

void
qlog_backup_warn(void)
{
	bool		is_refused = pg_atomic_read_u32(&qlog_shared->gate) == QLOG_GATE_FAILED;

	pg_read_barrier();			/* pairs with qlog_gate_set */
	backup_warn_if_outside(qlog_directory(), "the logs");
	backup_warn_if_outside(qlog_site(QC_SITE_JOURNAL), "the system log");
	backup_warn_if_outside(qlog_site(QC_SITE_CHECKPOINT), "the checkpoint");

	/* If the settings contradict the directory, they do not tell which logs it should have. */
	if (is_refused && qlog_shared->gate_error.code == QC_CONFLICT)
		return;
	if (!backup_warn_of_absent_logs() && is_refused)
		backup_warn_of_refused_start(&qlog_shared->gate_error);
}

/* An XactCallback. The first transaction of a walsender is the one in which it was authenticated. */
static void
backup_warn_at_first_commit(XactEvent event, void *arg)
{
	static bool is_done = false;

	(void) arg;
	if (event != XACT_EVENT_PRE_COMMIT || is_done)
		return;
	is_done = true;
	qlog_backup_warn();
}

/* PostgreSQL sends a client nothing but errors until the authentication is over. */
void
qlog_backup_warn_when_connected(void)
{
	RegisterXactCallback(backup_warn_at_first_commit, NULL);
}

/* mkfs and fsck make this directory for root alone. A base backup fails at any directory that it cannot read. */
bool
qlog_backup_closed_lost_found(char path[MAXPGPATH])
{
	for (QlogPart part = 0; part < qlog_part_count(); part++)
	{
		qlog_part_directory(part, path);
		strlcat(path, "/lost+found", MAXPGPATH);
		if (access(path, R_OK | X_OK) != 0 && errno == EACCES && qlog_root_in_pgdata(path))
			return true;
	}
	return false;
}
