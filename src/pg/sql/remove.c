/*
 * remove.c
 *		qlog_remove_files: listing and deleting the files that qlog leaves behind.
 *
 * Files are deleted only in a server that has not preloaded the library. So this code uses neither
 * shared memory nor the settings of qlog, and finds the sites through the directory itself.
 *
 * Only names that qlog uses are deleted, and no symbolic link is followed. The files that identify
 * a directory go last, so that an interrupted call can be repeated.
 */
#include "postgres.h"

#include <fcntl.h>
#include <fnmatch.h>
#include <sys/stat.h>
#include <unistd.h>

#include "access/xlog.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "utils/builtins.h"
#include "utils/tuplestore.h"

#include "pg/base/compat.h"
#include "pg/base/report.h"
#include "pg/base/settings.h"
#include "pg/shared/shmem.h"
#include "pg/files/witness.h"

#include "core/checkpoint/rows.h"
#include "core/dir/dir.h"
#include "core/dir/io_posix.h"
#include "core/dir/text_file.h"

#include "store/store.h"

/* Arguments. */
enum
{
	ARG_DRY_RUN,
	ARG_DIRECTORY,
	ARG_FORCE
};

#define STORE_MAP_MAX (UINT64CONST(1) << 40)
#define QUEUE_STATE_OFFSET 33	/* in a queue's checkpoint row (rows_put.h) */

PG_FUNCTION_INFO_V1(qlog_remove_files);

/* Patterns for the names of qlog in its directory and in each site. The first is the identity. */
static const char *const root_names[] = {
	"IDENTITY", "IDENTITY.tmp", "SITES*", "FLOOR*", "MEMORY*", "LOCK", "ADOPT*", "STOPPED*", "HISTORY", "pgsql_tmp.qlog_*",
	"qlog", "store", "store.*", "past", "traces", "replication", "snapshots", QC_DEDUP_NAME, NULL
};
static const char *const site_names[QC_SITES][5] = {
	[QC_SITE_JOURNAL] = {"q0.IDENTITY", "q0", "q0.*", QC_RESERVE_NAME, NULL},
	[QC_SITE_CHECKPOINT] = {"store.IDENTITY", "store", "store.*", QC_RESERVE_NAME, NULL}
};

/* One call of qlog_remove_files. */
typedef struct Leftovers
{
	ReturnSetInfo *result;
	bool		dry_run;
	const char *root;
	QcIdentity	identity;
	QcSitePaths sites;			/* only those that belong to the root */
} Leftovers;

static _Noreturn void
remove_fail(const char *path)
{
	ereport(ERROR,
			(errcode_for_file_access(),
			 errmsg("could not remove or examine \"%s\": %m", path)));
}

static int
remove_compare_names(const ListCell *a, const ListCell *b)
{
	return strcmp(lfirst(a), lfirst(b));
}

/* Return the sorted names in a directory, palloc'ed. */
static List *
remove_list_names(const char *path)
{
	DIR		   *directory = AllocateDir(path);
	struct dirent *entry;
	List	   *names = NIL;

	while ((entry = ReadDir(directory, path)) != NULL)
		if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0)
			names = lappend(names, pstrdup(entry->d_name));
	(void) FreeDir(directory);
	list_sort(names, remove_compare_names);
	return names;
}

/*
 * Return the bytes of a file or of all files below a directory, and delete them unless dry_run. A
 * mount point stays, with its lost+found and the directories above it, and sets *is_kept.
 */
static int64
remove_measure_tree(const char *path, bool dry_run, bool *is_kept)
{
	struct stat st;
	List	   *names;
	ListCell   *cell;
	int64		bytes;
	bool		keeps_entry = false;

	CHECK_FOR_INTERRUPTS();
	check_stack_depth();
	if (lstat(path, &st) != 0)
	{
		if (errno != ENOENT)
			remove_fail(path);
		return 0;
	}
	bytes = S_ISDIR(st.st_mode) ? 0 : st.st_size;
	names = S_ISDIR(st.st_mode) ? remove_list_names(path) : NIL;
	foreach(cell, names)
	{
		if (strcmp(lfirst(cell), "lost+found") == 0)
			keeps_entry = true;
		else
			bytes += remove_measure_tree(psprintf("%s/%s", path, (char *) lfirst(cell)), dry_run, &keeps_entry);
	}
	list_free_deep(names);
	if (keeps_entry)
		*is_kept = true;
	else if (!dry_run && (S_ISDIR(st.st_mode) ? rmdir(path) : unlink(path)) != 0)
	{
		if (errno != EBUSY || !S_ISDIR(st.st_mode))
			remove_fail(path);
		*is_kept = true;
	}
	return bytes;
}

static void
remove_put_row(const Leftovers *leftovers, const char *path, int64 bytes, const char *action)
{
	Datum		values[] = {CStringGetTextDatum(path), Int64GetDatum(bytes), CStringGetTextDatum(action)};
	bool		nulls[] = {false, bytes < 0, false};

	tuplestore_putvalues(leftovers->result->setResult, leftovers->result->setDesc, values, nulls);
}

static bool
remove_matches(const char *const *patterns, const char *name)
{
	while (*patterns != NULL && fnmatch(*patterns, name, 0) != 0)
		patterns++;
	return *patterns != NULL;
}

/*
 * Delete the names of qlog in a directory, and then the directory unless it has other files or is
 * a mount point. Other files in the root are reported; a site may well share its directory.
 */
static void
remove_own_names(const Leftovers *leftovers, const char *directory, const char *const *patterns)
{
	List	   *names = remove_list_names(directory);
	ListCell   *cell;
	int64		bytes = 0;
	bool		ignored;

	foreach(cell, names)
	{
		const char *name = lfirst(cell);
		char	   *path = psprintf("%s/%s", directory, name);
		bool		is_kept = false;

		if (strcmp(name, patterns[0]) == 0)
			continue;
		if (remove_matches(patterns, name))
			bytes += remove_measure_tree(path, leftovers->dry_run, &is_kept);
		else if (patterns == root_names)
			remove_put_row(leftovers, path, -1, "kept: not a file of qlog");
		if (is_kept)
			remove_put_row(leftovers, path, -1, "kept: holds a mount point");
	}
	bytes += remove_measure_tree(psprintf("%s/%s", directory, patterns[0]), leftovers->dry_run, &ignored);
	if (!leftovers->dry_run)
	{
		fsync_fname(directory, true);
		(void) rmdir(directory);
	}
	remove_put_row(leftovers, directory, bytes, leftovers->dry_run ? "would be deleted" : "deleted");
}

/* Is the site still there, and does it belong to the root? */
static bool
remove_owns_site(const Leftovers *leftovers, QcSite site)
{
	QcTextField fields[] = {{.key = "directory_id"}, {.key = "node_id"}, {.key = "role"}};
	QcIoPosix	posix;
	uint64_t	node = 0;
	QcStatus	status;

	if (qc_io_posix_open(&posix, leftovers->sites.path[site]) != 0)
		return false;
	status = qc_text_read(&posix.io, site_names[site][0], fields, lengthof(fields), NULL);
	qc_io_posix_close(&posix);
	return status == QC_OK && qc_text_number(fields[1].value, &node) && node == leftovers->identity.node_id;
}

/* Is the root the directory that a server has used, and not a copy (pg/files/copy_check.h)? */
static bool
remove_is_original(const QcIoPosix *root)
{
	QcTextField fields[] = {{.key = "inode"}, {.key = "born"}};
	uint64_t	inode;
	struct stat st;

	return qc_text_read(&root->io, QC_PLACE_NAME, fields, lengthof(fields), NULL) == QC_OK &&
		qc_text_number(fields[0].value, &inode) &&
		fstatat(root->root, QC_PLACE_NAME, &st, 0) == 0 && st.st_ino == inode;
}

/*
 * Read the identity and the sites, or return false if the root does not exist. A copy names the
 * sites of its original, so they are left alone.
 */
static bool
remove_identify(Leftovers *leftovers)
{
	bool		original;
	QcIoPosix	posix;
	QcError		err;
	QcStatus	status;

	errno = qc_io_posix_open(&posix, leftovers->root);
	if (errno == ENOENT)
		return false;
	if (errno != 0)
		remove_fail(leftovers->root);
	original = remove_is_original(&posix);
	status = qc_dir_read_ids(&posix.io, &leftovers->identity, &err);
	if (status == QC_OK)
		status = qc_sites_read(&posix.io, &leftovers->sites, &err);
	qc_io_posix_close(&posix);
	if (status != QC_OK && status != QC_MISSING)
		qlog_report(ERROR, &err, "could not identify the directory");
	if (status == QC_MISSING || leftovers->identity.system_identifier != GetSystemIdentifier())
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("\"%s\" is not the qlog directory of this cluster", leftovers->root),
				 errhint("Give the former value of \"qlog.data_directory\" as the argument \"directory\".")));
	for (QcSite site = 0; site < QC_SITES; site++)
	{
		char	   *path = leftovers->sites.path[site];

		if (path[0] == '\0' || (original && remove_owns_site(leftovers, site)))
			continue;
		remove_put_row(leftovers, path, -1, "kept: missing, or not this server's");
		path[0] = '\0';
	}
	return true;
}

/* Does a server hold this lock file? An empty directory name stands for a site that is not used. */
static bool
remove_is_locked(const char *directory, const char *name)
{
	struct flock lock = {.l_type = F_WRLCK, .l_whence = SEEK_SET};
	int			fd = directory[0] == '\0' ? -1 : OpenTransientFile(psprintf("%s/%s", directory, name), O_RDONLY);
	bool		held = fd >= 0 && (fcntl(fd, F_GETLK, &lock) != 0 || lock.l_type != F_UNLCK);

	if (fd >= 0)
		(void) CloseTransientFile(fd);
	return held;
}

/* Raise 55006 if this server or another one uses the files. */
static void
remove_require_unused(const Leftovers *leftovers)
{
	if (qlog_shared != NULL || remove_is_locked(leftovers->root, "LOCK") ||
		remove_is_locked(leftovers->sites.path[QC_SITE_JOURNAL], "q0.LOCK") ||
		remove_is_locked(leftovers->sites.path[QC_SITE_CHECKPOINT], "store.LOCK"))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_IN_USE),
				 errmsg("the files of qlog are in use"),
				 errhint("Take qlog out of \"shared_preload_libraries\" and restart the server first.")));
}

/* A QsVisitor that counts the queues that have not been dropped. */
static QcStatus
remove_count_queue(void *count, const uint8_t *key, size_t key_len, const uint8_t *value, size_t value_len,
				   QcError *err)
{
	(void) key_len;
	(void) err;
	if (key[0] == QC_ROW_QUEUE && value_len > QUEUE_STATE_OFFSET && value[QUEUE_STATE_OFFSET] != QC_QUEUE_DEAD)
		(*(uint32 *) count)++;
	return QC_OK;
}

/* Raise 2BP01 unless the checkpoint shows that all queues of all databases have been dropped. */
static void
remove_require_no_queues(const Leftovers *leftovers)
{
	const char *site = leftovers->sites.path[QC_SITE_CHECKPOINT];
	char	   *path = psprintf("%s/store", site[0] != '\0' ? site : leftovers->root);
	uint32		queues = 0;
	QsStore    *store;
	QcError		err;
	QcStatus	status = qs_open(path, STORE_MAP_MAX, false, true, &store, &err);

	if (status == QC_OK)
	{
		status = qs_read(store, remove_count_queue, &queues, &err);
		qs_close(store);
	}
	if (status != QC_OK || queues > 0)
		ereport(ERROR,
				(errcode(ERRCODE_DEPENDENT_OBJECTS_STILL_EXIST),
				 errmsg("the files of qlog may still hold messages"),
				 status != QC_OK ? errdetail("The checkpoint cannot be read: %s.", err.text) :
				 errdetail_plural("%u queue has not been dropped.", "%u queues have not been dropped.", queues, queues),
				 errhint("Use force => true to delete the files anyway.")));
}

/* List or delete the sites and the root. The function may be declared by hand, so it checks the role. */
Datum
qlog_remove_files(PG_FUNCTION_ARGS)
{
	Leftovers	leftovers = {.result = (ReturnSetInfo *) fcinfo->resultinfo};

	if (!superuser())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("must be superuser to list or delete the files of qlog")));
	leftovers.dry_run = PG_ARGISNULL(ARG_DRY_RUN) || PG_GETARG_BOOL(ARG_DRY_RUN);
	if (PG_ARGISNULL(ARG_DIRECTORY))
		leftovers.root = qlog_shared != NULL ? qlog_directory() : "qlog";
	else
		leftovers.root = TextDatumGetCString(PG_GETARG_DATUM(ARG_DIRECTORY));
	if (!is_absolute_path(leftovers.root))
		leftovers.root = psprintf("%s/%s", DataDir, leftovers.root);
	InitMaterializedSRF(fcinfo, 0);
	if (!remove_identify(&leftovers))
		return (Datum) 0;
	if (!leftovers.dry_run)
		remove_require_unused(&leftovers);
	if (!leftovers.dry_run && (PG_ARGISNULL(ARG_FORCE) || !PG_GETARG_BOOL(ARG_FORCE)))
		remove_require_no_queues(&leftovers);
	for (QcSite site = 0; site < QC_SITES; site++)
		if (leftovers.sites.path[site][0] != '\0')
			remove_own_names(&leftovers, leftovers.sites.path[site], site_names[site]);
	if (!leftovers.dry_run)
		qlog_witness_remove(leftovers.identity.directory_id);
	remove_own_names(&leftovers, leftovers.root, root_names);
	return (Datum) 0;
}
