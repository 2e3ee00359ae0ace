/*
 * handover.c
 *		Staging the old cluster's files during pg_upgrade, and putting them in place (handover.h).
 *
 * A "place" is one of qlog's three directories: the journal, the checkpoint or the data directory
 * (place.h). The first two are also called "sites". To "stage" a place is to copy or link it to a
 * temporary path for the new cluster. The "note" is the file qlog.handover in the new PGDATA,
 * which records these paths. In the "adoption", the new cluster takes over the data directory
 * (adoption.h).
 */
#include "pg/files/handover.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "access/xlog.h"
#include "catalog/pg_extension.h"
#include "common/file_perm.h"
#include "miscadmin.h"
#include "storage/copydir.h"
#include "storage/fd.h"
#include "storage/lmgr.h"

#include "pg/base/report.h"
#include "pg/base/settings.h"
#include "pg/files/adoption.h"
#include "pg/files/io.h"
#include "pg/files/old_cluster.h"
#include "pg/files/place.h"
#include "pg/files/root.h"
#include "pg/files/witness.h"
#include "pg/shared/shmem.h"

#include "core/dir/following.h"
#include "core/dir/io_posix.h"
#include "core/dir/text_file.h"

/* The keys of each place in the note. */
static const char *const staged_keys[QLOG_PLACES] = {"journal_staged", "checkpoint_staged", "data_staged"};
static const char *const changed_keys[QLOG_PLACES] = {"journal_changed", "checkpoint_changed", "data_changed"};

/* What the note says of one place. */
typedef struct Handover
{
	const char *staged;			/* "" if nothing is staged; relative if it lies in PGDATA */
	uint64_t	changed;		/* 0 unless the old cluster's own files are used */
} Handover;

/* Does the directory have an entry with this name? */
static bool
handover_exists(const char *directory, const char *name)
{
	return access(psprintf("%s/%s", directory, name), F_OK) == 0;
}

/*
 * Return the path with its symbolic links resolved. Unlike with realpath(), the path need not
 * exist: the existing ancestor is resolved, and the rest is appended as it is.
 */
static char *
handover_resolve(const char *path)
{
	char		real[PATH_MAX];
	const char *slash = strrchr(path, '/');

	if (realpath(path, real) != NULL)
		return pstrdup(real);
	if (slash == NULL || slash == path)
		return pstrdup(path);
	return psprintf("%s%s", handover_resolve(pnstrdup(path, (Size) (slash - path))), slash);
}

/*
 * Return the latest modification time of any file below the directory. At the top level, only
 * entries whose names begin with `prefix` count. The first start compares this time to find out
 * whether the old cluster has run again.
 *
 * The result is at least 1, even without files, because 0 in Handover.changed means that the old
 * cluster's files are not used.
 */
static uint64
handover_last_change(const char *directory, const char *prefix)
{
	List	   *names = qlog_place_list(directory, prefix);
	uint64		latest = 1;
	ListCell   *cell;

	foreach(cell, names)
	{
		char	   *path = psprintf("%s/%s", directory, (char *) lfirst(cell));
		struct stat st;

		if (lstat(path, &st) == 0)
		{
			uint64		changed = S_ISDIR(st.st_mode) ? handover_last_change(path, "") : (uint64) st.st_mtime;

			latest = Max(latest, changed);
		}
		pfree(path);
	}
	list_free_deep(names);
	return latest;
}

/* Remove a file, a symbolic link or a whole directory. Returns false on failure. */
static bool
handover_remove(const char *path)
{
	return unlink(path) == 0 || errno == ENOENT || rmtree(path, true);
}

/* Raise an error with errno unless a file operation has succeeded. */
static void
handover_check(bool is_done, const char *action, const char *path)
{
	if (!is_done)
		ereport(ERROR, (errcode_for_file_access(), errmsg("could not %s \"%s\": %m", action, path)));
}

/*
 * Remove the directory's entries whose names begin with `prefix`, apart from the few that
 * qlog_place_list skips.
 */
static void
handover_clear(const char *directory, const char *prefix)
{
	ListCell   *cell;

	foreach(cell, qlog_place_list(directory, prefix))
		handover_check(handover_remove(psprintf("%s/%s", directory, (char *) lfirst(cell))), "clear directory", directory);
}

/* Open a directory for the core's I/O functions, or raise an error. */
static void
handover_open(QcIoPosix *root, const char *path)
{
	errno = qc_io_posix_open(root, path);
	handover_check(errno == 0, "open directory", path);
}

/*
 * Write the handover file in PGDATA, which tells the first start after pg_upgrade where each
 * directory's files are staged.
 */
static void
handover_write_note(const Handover *places)
{
	StringInfoData lines;
	QcIoPosix	pgdata;
	QcError		err;
	QcStatus	status;

	initStringInfo(&lines);
	for (int i = 0; i < QLOG_PLACES; i++)
		appendStringInfo(&lines, "%s = %s\n%s = " UINT64_FORMAT "\n",
						 staged_keys[i], places[i].staged, changed_keys[i], (uint64) places[i].changed);
	handover_open(&pgdata, ".");
	status = qc_text_write(&pgdata.io, QLOG_HANDOVER_FILE, lines.data, &err);
	qc_io_posix_close(&pgdata);
	if (status != QC_OK)
		qlog_report(ERROR, &err, "could not note where the queues of the old cluster are");
	handover_check(chmod(QLOG_HANDOVER_FILE, (mode_t) pg_file_create_mode) == 0, "set the mode of file", QLOG_HANDOVER_FILE);
}

/*
 * Read the handover file in PGDATA into `places`. Returns false if it is missing or unreadable,
 * and reports the latter at `level`.
 */
static bool
handover_read_note(Handover *places, int level)
{
	QcTextField fields[2 * QLOG_PLACES] = {0};
	QcIoPosix	pgdata;
	QcError		err;
	QcStatus	status;

	for (int i = 0; i < QLOG_PLACES; i++)
	{
		fields[2 * i].key = staged_keys[i];
		fields[2 * i + 1].key = changed_keys[i];
	}
	handover_open(&pgdata, ".");
	status = qc_text_read(&pgdata.io, QLOG_HANDOVER_FILE, fields, lengthof(fields), &err);
	qc_io_posix_close(&pgdata);
	for (int i = 0; i < QLOG_PLACES && status == QC_OK; i++)
	{
		places[i].staged = pstrdup(fields[2 * i].value);
		if (!qc_text_number(fields[2 * i + 1].value, &places[i].changed))
			status = qc_text_damaged(QLOG_HANDOVER_FILE, &err);
	}
	if (status != QC_OK && status != QC_MISSING)
		qlog_report(level, &err, "could not read where pg_upgrade has put the queues");
	return status == QC_OK;
}

/* Fail the upgrade because `target`, the new path of this place, has another cluster's files. */
static void
handover_refuse_leftovers(int place, const char *target)
{
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("the queues of the old cluster have no place in the new one"),
			 errdetail("The directory \"%s\" has the files of another cluster.", target),
			 errhint("If a rehearsal has left these files, remove them. Otherwise correct \"%s\" in the new cluster. Then upgrade again.",
					 qlog_place_kinds[place].setting)));
}

/*
 * Fail the upgrade because the new cluster's setting for this place is unusable, as `detail` says.
 */
static void
handover_refuse(int place, const char *detail)
{
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("the queues of the old cluster have no place in the new one"),
			 errdetail_internal("%s", detail),
			 errhint("Correct \"%s\" in the new cluster, and upgrade again. "
					 "To copy the directory yourself, or to leave the messages behind, turn \"qlog.upgrade_queues\" off there.", qlog_place_kinds[place].setting)));
}

/* Return the path that a place will have in the new cluster, or "" for a site that is not set. */
static const char *
handover_planned_target(const QlogOldCluster *old, int place)
{
	/* If qlog is preloaded, this server's own settings apply. */
	if (qlog_shared != NULL)
		return qlog_place_path(place);

	/* Otherwise it has none, and is expected to get the settings of the old server. */
	if (place != QLOG_MAIN_PLACE)
		return old->sites.path[place];
	return is_absolute_path(old->setting) ? old->setting : psprintf("%s/%s", DataDir, old->setting);
}

/* Read the identity of this server's data directory. */
static QcIdentity
handover_identity(void)
{
	QcIdentity	identity = {0};
	QcError		err;

	if (qc_dir_read_ids(qlog_io(), &identity, &err) != QC_OK)
		qlog_report(ERROR, &err, "could not examine the data directory of qlog");
	return identity;
}

/*
 * Remove the files that the new server has created for itself, if it was started once before
 * pg_upgrade. They would be in the way of the old cluster's files. Nothing is removed if the
 * directory has queues, or belongs to another cluster.
 */
static void
handover_clear_own(void)
{
	QcIdentity	own;

	if (qlog_shared == NULL)
		return;

	/*
	 * The witness file in PGDATA records whether this server has had a directory, and how many
	 * queues were in it.
	 */
	if (qlog_witness_directory(".") == 0 || qlog_witness_queues(".") > 0)
		return;
	if (qlog_root_system(qlog_directory()) != GetSystemIdentifier())
		return;

	/*
	 * Clear the journal and the checkpoint only if they belong to this data directory. By now
	 * their settings may name the directories of the old cluster, or of any other.
	 */
	own = handover_identity();
	for (QcSite site = 0; site < QC_SITES; site++)
		if (qlog_site(site)[0] != '\0' && qlog_place_belongs_to(qlog_site(site), site, &own))
			handover_clear(qlog_site(site), qlog_place_kinds[site].prefix);

	/* Empty the data directory, remove it if it lies in PGDATA, and remove the witness file. */
	handover_clear(qlog_directory(), "");
	(void) unlink(psprintf("%s/" QC_RESERVE_NAME, qlog_directory()));
	if (qlog_root_in_pgdata(qlog_directory()))
		(void) rmdir(qlog_directory());
	handover_check(unlink(QLOG_WITNESS_FILE) == 0, "remove file", QLOG_WITNESS_FILE);
}

/*
 * Choose where the files for `target` wait until the first start: inside it if it exists, as it
 * may be a mount point, and otherwise beside it. A path in PGDATA is returned as a relative one.
 */
static const char *
handover_staged_path(const char *target)
{
	char	   *path = psprintf("%s.staged", target);

	if (access(target, F_OK) == 0)
	{
		/* An abandoned upgrade may have left its files beside the directory. */
		(void) handover_remove(path);
		path = psprintf("%s/qlog.staged", target);
	}
	return path_is_prefix_of_path(DataDir, path) ? path + strlen(DataDir) + 1 : path;
}

/* Sync the directory that contains `path`, to make the creation or renaming of `path` durable. */
static void
handover_sync_parent(const char *path)
{
	char	   *parent = pstrdup(path);

	get_parent_directory(parent);
	fsync_fname(parent[0] != '\0' ? parent : ".", true);
}

/*
 * Copy the entries of the directory `source` whose names begin with `prefix` into the directory
 * `copy`, recursively, and sync them. Symbolic links are followed. copydir() is not used because
 * it would skip them silently.
 */
static void
handover_copy(const char *source, const char *prefix, const char *copy)
{
	ListCell   *cell;

	/* An upgrade that has failed may have left a link or files here. */
	(void) unlink(copy);
	handover_check(MakePGDirectory(copy) == 0 || errno == EEXIST, "create directory", copy);
	handover_clear(copy, prefix);
	foreach(cell, qlog_place_list(source, prefix))
	{
		char	   *from = psprintf("%s/%s", source, (char *) lfirst(cell));
		char	   *to = psprintf("%s/%s", copy, (char *) lfirst(cell));
		struct stat st;

		handover_check(stat(from, &st) == 0, "stat file", from);
		if (S_ISDIR(st.st_mode))
			handover_copy(from, "", to);
		else
		{
			copy_file(from, to);
			fsync_fname(to, false);
		}
	}
	fsync_fname(copy, true);
}

/* Does the path lie in the old PGDATA, which the administrator is going to delete? */
static bool
handover_goes_with_old(const QlogOldCluster *old, const char *path)
{
	const char *old_pgdata = handover_resolve(old->pgdata);
	const char *new_pgdata = handover_resolve(DataDir);
	const char *real = handover_resolve(path);

	/* The new PGDATA may lie inside the old one. pg_upgrade then writes no script for deleting. */
	if (path_is_prefix_of_path(old_pgdata, new_pgdata) && path_is_prefix_of_path(new_pgdata, real))
		return false;
	if (path_is_prefix_of_path(old_pgdata, real))
		return true;

	/* A symbolic link in the old PGDATA is deleted too, even if it leads elsewhere. */
	return path_is_prefix_of_path(old->pgdata, path) && !path_is_prefix_of_path(DataDir, path);
}

/*
 * Make one directory of the old cluster available to the new one: leave it where it is, link to
 * it, or copy it. Returns what the handover file must record about it. Raises an error if the new
 * cluster's path for it is unusable.
 */
static Handover
handover_stage_place(const QlogOldCluster *old, int place)
{
	const QlogPlaceKind *kind = &qlog_place_kinds[place];
	const char *old_path = place == QLOG_MAIN_PLACE ? old->directory : old->sites.path[place];
	const char *target = handover_planned_target(old, place);
	const char *source = handover_resolve(old_path);
	bool		is_in_old_pgdata = path_is_prefix_of_path(handover_resolve(old->pgdata), source);
	bool		is_occupied = handover_exists(target, kind->identity) || handover_exists(target, kind->contents);
	bool		is_link_from_pgdata = !is_in_old_pgdata && path_is_prefix_of_path(old->pgdata, old_path);
	Handover	result = {.staged = ""};

	/* An empty path means that the journal or the checkpoint lies in the data directory. */
	if ((old_path[0] == '\0') != (target[0] == '\0'))
		handover_refuse(place, "The setting must be empty in both clusters, or in neither.");
	if (old_path[0] == '\0')
		return result;
	if (handover_goes_with_old(old, target))
		handover_refuse(place, psprintf("The directory \"%s\" would be deleted with the old cluster.", target));

	/* If both clusters name the same directory, its files stay where they are. */
	if (strcmp(handover_resolve(target), source) == 0)
	{
		result.changed = handover_last_change(source, kind->prefix);
		return result;
	}

	/*
	 * Files at the target are accepted only if they are a copy of this directory, made by the
	 * administrator. That copy may still be brought up to date, so its age is left to
	 * qlog_adopt().
	 */
	if (is_occupied && !qlog_place_same_identity(source, target, place))
		handover_refuse_leftovers(place, target);
	result.staged = handover_staged_path(target);

	/*
	 * If the old PGDATA has only a symbolic link to the directory, and the target is a new path in
	 * the new PGDATA, make the same link. In all other cases, copy the files.
	 */
	if (is_link_from_pgdata && path_is_prefix_of_path(DataDir, target) && access(target, F_OK) != 0)
	{
		handover_check(handover_remove(result.staged) && symlink(source, result.staged) == 0, "create symbolic link", result.staged);
		result.changed = handover_last_change(source, kind->prefix);
	}
	else
		handover_copy(source, kind->prefix, result.staged);
	handover_sync_parent(result.staged);
	return result;
}

/*
 * During pg_upgrade, copy or link the old cluster's directories, and record them in the handover
 * file. Any backend of the new server may call this, but only the first does the work.
 */
void
qlog_handover_stage(void)
{
	static bool has_looked = false;
	bool		was_syncing = enableFsync;
	QlogOldCluster old;
	Handover	places[QLOG_PLACES];

	if (has_looked || !qlog_upgrade_queues)
		return;

	/*
	 * With --jobs, several databases are restored at once, so take a cluster-wide lock. If the
	 * handover file exists, another backend has done the work.
	 */
	LockSharedObject(ExtensionRelationId, InvalidOid, 0, ExclusiveLock);
	if (access(QLOG_HANDOVER_FILE, F_OK) != 0 && qlog_old_cluster_find(&old))
	{
		/*
		 * pg_upgrade turns fsync off, and later syncs at most PGDATA, so turn it on for the
		 * copies. It need not be restored after an error, because pg_upgrade then stops this
		 * server.
		 */
		enableFsync = true;
		handover_clear_own();
		for (int i = 0; i < QLOG_PLACES; i++)
			places[i] = handover_stage_place(&old, i);
		handover_write_note(places);
		enableFsync = was_syncing;
	}
	UnlockSharedObject(ExtensionRelationId, InvalidOid, 0, ExclusiveLock);
	has_looked = true;
}

/*
 * Move the entry `name` from the directory `staged` into the directory `target`. A failure is
 * FATAL.
 */
static void
handover_move_entry(const char *staged, const char *target, const char *name)
{
	if (rename(psprintf("%s/%s", staged, name), psprintf("%s/%s", target, name)) != 0)
		ereport(FATAL,
				(errcode_for_file_access(),
				 errmsg("could not move \"%s/%s\" to \"%s\": %m", staged, name, target),
				 errhint("\"%s\" has the queues from before pg_upgrade. Move its contents by hand, and start again.", staged)));
}

/*
 * Move the staged files into the target directory. The identity file goes last, so the next start
 * resumes a move that was interrupted.
 */
static void
handover_move(const char *staged, const char *target, const QlogPlaceKind *kind)
{
	ListCell   *cell;

	/* If the target is missing or empty, one rename of the whole directory is enough. */
	if (rename(staged, target) == 0)
	{
		handover_sync_parent(target);
		return;
	}

	/* Otherwise move the entries one by one. */
	handover_check(MakePGDirectory(target) == 0 || errno == EEXIST, "create directory", target);
	foreach(cell, qlog_place_list(staged, kind->prefix))
	{
		if (strcmp(lfirst(cell), kind->identity) != 0)
			handover_move_entry(staged, target, lfirst(cell));
	}
	fsync_fname(target, true);
	handover_move_entry(staged, target, kind->identity);
	fsync_fname(target, true);
	(void) rmdir(staged);
}

/*
 * At the first start, check whether the old cluster has run again since pg_upgrade, on files that
 * were not copied. These files would no longer match the upgraded tables. If so, log a warning and
 * return true.
 */
static bool
handover_is_outdated(const Handover *places)
{
	for (int i = 0; i < QLOG_PLACES; i++)
	{
		const QlogPlaceKind *kind = &qlog_place_kinds[i];
		const char *path = qlog_place_path(i);
		bool		is_in_use;

		/* The old cluster cannot change a copy. */
		if (places[i].changed == 0)
			continue;

		/* Find the files: at their final path, or else still behind the staged link. */
		if (!handover_exists(path, kind->identity))
			path = places[i].staged;
		if (!handover_exists(path, kind->identity))
			continue;

		/* They are good if no server holds their lock file, and none has been modified. */
		is_in_use = qlog_root_is_locked(path, kind->lock);
		if (!is_in_use && handover_last_change(path, kind->prefix) == places[i].changed)
			continue;
		ereport(WARNING,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("qlog: the queues of the old cluster are not taken over"),
				 errdetail("The directory \"%s\" is in use, or has changed since pg_upgrade.", path),
				 errhint("If the old server has run again, repeat pg_upgrade.")));
		return true;
	}
	return false;
}

/*
 * Write the file that tells this start to take over the old cluster's data directory, as
 * qlog_adopt() would.
 */
static void
handover_request_adoption(void)
{
	QlogAdoption *adoption = palloc0(sizeof(QlogAdoption));
	QcIoPosix	root;
	QcError		err;

	adoption->system = GetSystemIdentifier();
	handover_open(&root, qlog_directory());
	if (qlog_adoption_write(&root.io, adoption, &err) != QC_OK)
		qlog_report(FATAL, &err, "could not ask for the adoption");
	qc_io_posix_close(&root);
	pfree(adoption);
}

/* Is `path` a directory that has the identity file of this place? An empty path gives false. */
static bool
handover_has_files(const char *path, int place)
{
	return path[0] != '\0' && handover_exists(path, qlog_place_kinds[place].identity);
}

/*
 * At the first start after pg_upgrade, move the staged files into place, and ask for their
 * adoption by this cluster.
 */
void
qlog_handover_install(void)
{
	Handover	places[QLOG_PLACES];
	bool		has_moved_all = true;

	/* There is work only after pg_upgrade has ended, and has left the handover file. */
	if (IsBinaryUpgrade || !handover_read_note(places, FATAL))
		return;

	/* The directory may belong to this cluster already. */
	if (qlog_root_system(qlog_directory()) == GetSystemIdentifier())
		return;

	/* An adoption that is under way has changed the files itself, so they would seem outdated. */
	if (handover_exists(qlog_directory(), QC_ADOPT_NAME))
		return;
	if (handover_is_outdated(places))
		return;

	/* Move the staged files to their places, but never over other files. */
	for (int i = 0; i < QLOG_PLACES; i++)
	{
		const char *target = qlog_place_path(i);

		if (!handover_has_files(places[i].staged, i))
			continue;
		if (target[0] == '\0' || handover_has_files(target, i))
			has_moved_all = false;
		else
			handover_move(places[i].staged, target, &qlog_place_kinds[i]);
	}

	/* If staged files are left, the administrator must choose, and call qlog_adopt(). */
	if (!has_moved_all)
		return;

	/*
	 * A server that starts in recovery must not adopt. A standby that was upgraded with rsync gets
	 * the adopted directory from its primary.
	 */
	if (access(STANDBY_SIGNAL_FILE, F_OK) == 0 || access(RECOVERY_SIGNAL_FILE, F_OK) == 0)
		return;

	/* Adopt the directory, unless it is missing or is that of a standby. */
	if (qlog_root_system(qlog_directory()) != 0 && !handover_exists(qlog_directory(), QC_FOLLOWING_PATH))
		handover_request_adoption();
}

/*
 * Before qlog_adopt(), check that each directory equals the copy that pg_upgrade has staged for
 * it, if any, and that the journal and the checkpoint belong to the data directory.
 */
void
qlog_handover_check_copies(void)
{
	QcIdentity	identity = handover_identity();
	Handover	places[QLOG_PLACES];
	bool		has_note = handover_read_note(places, ERROR);

	for (int i = 0; i < QLOG_PLACES; i++)
	{
		const char *target = qlog_place_path(i);
		const char *difference = NULL;

		/* The start reports a place that is missing. */
		if (!handover_has_files(target, i))
			continue;
		if (has_note && handover_has_files(places[i].staged, i))
			difference = qlog_place_find_difference(places[i].staged, target, i);
		if (difference != NULL)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("the directory \"%s\" differs from the copy that pg_upgrade has made", target),
					 errdetail("The file \"%s\" is different or missing. The copy in \"%s\" is from the same stop as the tables.",
							   difference, places[i].staged),
					 errhint("Stop this server, move qlog's other files out of that directory, and start again. The start then takes the copy. "
							 "To adopt the directory as it is, move the copy away instead.")));
		if (i != QLOG_MAIN_PLACE && !qlog_place_belongs_to(target, (QcSite) i, &identity))
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("the directory \"%s\" has the files of another cluster", target),
					 errdetail("They were not last used together with \"%s\". A rehearsal of the upgrade may have left them.", qlog_directory()),
					 errhint("Stop this server, and replace them with the files from the old cluster's \"%s\".", qlog_place_kinds[i].setting)));
	}
}

/* After the adoption, remove any staged files that are left, and then the handover file. */
void
qlog_handover_finish(void)
{
	Handover	places[QLOG_PLACES];

	if (!handover_read_note(places, LOG))
		return;
	for (int i = 0; i < QLOG_PLACES; i++)
		if (places[i].staged[0] != '\0' && !handover_remove(places[i].staged))
			return;
	qlog_witness_note_adoption();
	(void) durable_unlink(QLOG_HANDOVER_FILE, LOG);
}
