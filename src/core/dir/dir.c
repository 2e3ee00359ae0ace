/*
 * dir.c
 *		Opening and creating the data directory (contracts in dir.h).
 *
 * A directory is created in this order, and each step is synced before the next: IDENTITY.tmp,
 * subdirectories, LANES, SHARDS, sites, q0 and the shared logs, the node marker, and finally the
 * rename to IDENTITY. A directory that has IDENTITY is therefore complete.
 *
 * A non-empty directory without IDENTITY counts as new only if IDENTITY.tmp shows an interrupted
 * creation and its logs hold no record. Any other is refused, so that lost files never pass for a
 * fresh start.
 *
 * Except for the low-water mark, all of this runs at startup, before any session is served.
 */
#include "core/dir/dir.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/base/assertion.h"
#include "core/dir/file_cache.h"
#include "core/dir/legacy_stash.h"
#include "core/dir/log_files.h"
#include "core/dir/text_file.h"
#include "core/dir/whole_file.h"

#define IDENTITY_PATH	"IDENTITY"
#define IDENTITY_TMP	"IDENTITY.tmp"
#define LAYOUT_PATH		"qlog/LANES"
#define SHARDS_PATH		"qlog/SHARDS"
#define LOW_WATER_PATH		"FLOOR"

/* ---- IDENTITY, LANES, marker ---- */

static const char *
dir_layout_name(QcLayout layout)
{
	qc_assert(layout == QC_LAYOUT_FLAT || layout == QC_LAYOUT_HIERARCHICAL);
	return layout == QC_LAYOUT_FLAT ? "flat" : "hierarchical";
}

static bool
dir_parse_rmgr_id(const char *text, uint32_t *id)
{
	uint64_t	number = 0;
	bool		valid = qc_text_number(text, &number);

	*id = (uint32_t) number;
	return valid && (number == 0 || (number >= QC_RMGR_ID_DEFAULT && number <= QC_RMGR_ID_MAX));
}

/* Read the version and the ids from IDENTITY or IDENTITY.tmp. The other fields are left alone. */
static QcStatus
dir_read_identity(const QcIo *io, const char *path, QcIdentity *identity, QcError *err)
{
	QcTextField fields[5] = {{.key = "directory_id"}, {.key = "system_identifier"}, {.key = "node_id"},
		{.key = "rmgr_id"}, {.key = "former_rmgr_id"}};
	QcStatus	status = qc_text_read_versioned(io, path, QC_DIR_VERSION, &identity->version, fields, 5, err);

	qc_assert(strcmp(path, IDENTITY_PATH) == 0 || strcmp(path, IDENTITY_TMP) == 0);
	if (status != QC_OK)
		return status;
	if (!qc_text_number(fields[0].value, &identity->directory_id) ||
		!qc_text_number(fields[1].value, &identity->system_identifier) ||
		!qc_text_number(fields[2].value, &identity->node_id))
		return qc_text_damaged(path, err);
	identity->rmgr_id = QC_RMGR_ID_DEFAULT;
	identity->former_rmgr_id = 0;
	if (identity->version == 1 ? fields[3].seen || fields[4].seen :
		!dir_parse_rmgr_id(fields[3].value, &identity->rmgr_id) || !dir_parse_rmgr_id(fields[4].value, &identity->former_rmgr_id))
		return qc_text_damaged(path, err);
	return QC_OK;
}

QcStatus
qc_dir_read_ids(const QcIo *io, QcIdentity *identity, QcError *err)
{
	return dir_read_identity(io, IDENTITY_PATH, identity, err);
}

/* Read the layout from LANES. On failure *layout is left alone. */
static QcStatus
dir_read_layout(const QcIo *io, QcLayout *layout, QcError *err)
{
	QcTextField fields[1] = {{.key = "layout"}};
	QcStatus	status = qc_text_read(io, LAYOUT_PATH, fields, 1, err);

	if (status != QC_OK)
		return status;
	for (int i = QC_LAYOUT_FLAT; i <= QC_LAYOUT_HIERARCHICAL; i++)
	{
		if (strcmp(fields[0].value, dir_layout_name((QcLayout) i)) == 0)
		{
			*layout = (QcLayout) i;
			return QC_OK;
		}
	}
	return qc_text_damaged(LAYOUT_PATH, err);
}

/* Read the number of shared logs. If SHARDS is missing it is 0: each queue has its own log. */
static QcStatus
dir_read_shards(const QcIo *io, uint32_t *shards, QcError *err)
{
	QcTextField fields[1] = {{.key = "shards"}};
	uint64_t	number;
	bool		missing;
	QcStatus	status = qc_text_read(io, SHARDS_PATH, fields, 1, err);

	*shards = 0;
	status = qc_text_or_missing(status, &missing, err);
	if (status != QC_OK || missing)
		return status;
	if (!qc_text_number(fields[0].value, &number) || number == 0 || number > QC_SHARDS_MAX)
		return qc_text_damaged(SHARDS_PATH, err);
	*shards = (uint32_t) number;
	return QC_OK;
}

/*
 * Set identity->copied. The directory is a copy if its node marker is missing or names another
 * node than identity->node_id.
 */
static QcStatus
dir_read_marker(const QcIo *io, QcIdentity *identity, QcError *err)
{
	QcTextField fields[1] = {{.key = "node_id"}};
	uint64_t	node;
	bool		missing;
	QcStatus	status = qc_text_read(io, QC_MARKER_NAME, fields, 1, err);

	identity->copied = true;
	status = qc_text_or_missing(status, &missing, err);
	if (status != QC_OK || missing)
		return status;
	if (!qc_text_number(fields[0].value, &node))
		return qc_text_damaged(QC_MARKER_NAME, err);
	identity->copied = node != identity->node_id;
	return QC_OK;
}

QcStatus
qc_dir_read_low_water(const QcIo *io, uint64_t *seq, QcError *err)
{
	QcTextField fields[1] = {{.key = "seq"}};
	bool		missing;
	QcStatus	status = qc_text_read(io, LOW_WATER_PATH, fields, 1, err);

	*seq = 0;
	status = qc_text_or_missing(status, &missing, err);
	if (status != QC_OK || missing)
		return status;
	return qc_text_number(fields[0].value, seq) ? QC_OK : qc_text_damaged(LOW_WATER_PATH, err);
}

QcStatus
qc_dir_write_low_water(const QcIo *io, uint64_t seq, QcError *err)
{
	char		lines[64];

	(void) snprintf(lines, sizeof(lines), "seq = %" PRIu64 "\n", seq);
	return qc_text_write(io, LOW_WATER_PATH, lines, err);
}

static size_t
dir_identity_text(char out[QC_TEXT_MAX], const QcIdentity *identity)
{
	return (size_t) snprintf(out, QC_TEXT_MAX,
							 "format_version = %d\ndirectory_id = %" PRIu64
							 "\nsystem_identifier = %" PRIu64 "\nnode_id = %" PRIu64
							 "\nrmgr_id = %" PRIu32 "\nformer_rmgr_id = %" PRIu32 "\n",
							 QC_DIR_VERSION, identity->directory_id,
							 identity->system_identifier, identity->node_id,
							 identity->rmgr_id, identity->former_rmgr_id);
}

QcStatus
qc_dir_upgrade(const QcIo *io, uint32_t rmgr_id, QcIdentity *identity, QcError *err)
{
	char		text[QC_TEXT_MAX];

	if (identity->version == QC_DIR_VERSION && identity->rmgr_id == rmgr_id)
		return QC_OK;
	if (identity->rmgr_id != rmgr_id)
		identity->former_rmgr_id = identity->rmgr_id;
	identity->rmgr_id = rmgr_id;
	identity->version = QC_DIR_VERSION;
	return qc_dir_write_file(io, IDENTITY_PATH, text, dir_identity_text(text, identity), err);
}

static QcStatus
dir_write_marker(const QcIo *io, uint64_t node, QcError *err)
{
	char		lines[64];

	(void) snprintf(lines, sizeof(lines), "node_id = %" PRIu64 "\n", node);
	return qc_text_write(io, QC_MARKER_NAME, lines, err);
}

static QcStatus
dir_write_layout(const QcIo *io, QcLayout layout, QcError *err)
{
	char		lines[64];

	(void) snprintf(lines, sizeof(lines), "layout = %s\n", dir_layout_name(layout));
	return qc_text_write(io, LAYOUT_PATH, lines, err);
}

static QcStatus
dir_write_shards(const QcIo *io, uint32_t shards, QcError *err)
{
	char		lines[64];

	qc_assert(shards <= QC_SHARDS_MAX);
	(void) snprintf(lines, sizeof(lines), "shards = %" PRIu32 "\n", shards);
	return shards == 0 ? QC_OK : qc_text_write(io, SHARDS_PATH, lines, err);
}

QcStatus
qc_dir_adopt(const QcIo *io, uint64_t new_node, QcIdentity *identity, QcError *err)
{
	QcIdentity	adopted = *identity;
	char		text[QC_TEXT_MAX];
	QcStatus	status;

	/*
	 * The marker is written last. Until then the directory still counts as a copy, whose sites may
	 * name any node, so a crash in between is harmless.
	 */
	adopted.node_id = new_node;
	adopted.copied = false;
	status = qc_dir_write_file(io, IDENTITY_PATH, text, dir_identity_text(text, &adopted), err);
	if (status == QC_OK)
		status = qc_sites_adopt(io, identity->layout, identity->directory_id, new_node, err);
	if (status == QC_OK)
		status = dir_write_marker(io, new_node, err);
	if (status == QC_OK)
		*identity = adopted;
	return status;
}

/* ---- opening and creating ---- */

/* The kinds of names that a listing of the data directory has found. */
typedef struct DirContents
{
	bool		site;			/* input: store* is in a site, and is checked there */
	bool		follows;		/* input: what redo writes does not count */
	bool		identity;
	bool		identity_tmp;
	bool		other;			/* anything that is not the server's lock */
} DirContents;

/* A QcNameVisitor that notes one name of the data directory in a DirContents. */
static bool
dir_classify_name(void *context, const char *name, bool is_directory)
{
	DirContents *found = context;

	qc_assert(strchr(name, '/') == NULL);
	(void) is_directory;
	if (strcmp(name, IDENTITY_PATH) == 0)
		found->identity = true;
	else if (strcmp(name, IDENTITY_TMP) == 0)
		found->identity_tmp = true;
	else if (found->site && strncmp(name, "store", 5) == 0 && (name[5] == '\0' || name[5] == '.'))
		return true;
	else if (strcmp(name, "LOCK") != 0 && !(found->follows && (strcmp(name, "replication") == 0 || strcmp(name, "past") == 0)))
		found->other = true;
	return true;
}

/* Does this file of a log hold no record? */
static QcStatus
dir_check_file_is_blank(QcFiles *files, uint64_t log, uint64_t file, bool *blank, QcError *err)
{
	uint8_t		len[4] = {0};
	QcStatus	status = qc_files_read(files, log, file, QC_FILE_HEADER_SIZE, len, sizeof(len), err);

	*blank = status == QC_SHORT || qc_load_u32(len) == 0;
	return status == QC_SHORT ? QC_OK : status;
}

/*
 * Remove a log that an interrupted creation left. If it holds a record, the directory was in use
 * and has lost its IDENTITY: return QC_MISSING and remove nothing.
 */
static QcStatus
dir_remove_blank_log(const QcIo *io, QcLayout layout, uint64_t log, QcError *err)
{
	QcFiles		files;
	uint64_t   *ids;
	uint32_t	n;
	char		path[QC_PATH_MAX];
	bool		blank = true;
	int			rc = 0;
	QcStatus	status = qc_dir_files(io, layout, log, &ids, &n, err);

	qc_assert(log <= QC_SHARDS_MAX);
	qc_files_init(&files, io, layout);
	for (uint32_t i = 0; i < n && status == QC_OK && blank; i++)
		status = dir_check_file_is_blank(&files, log, ids[i], &blank, err);
	qc_files_close(&files);
	if (status == QC_OK && !blank)
		status = qc_error_at(err, QC_MISSING, IDENTITY_PATH, UINT64_MAX,
							 "file is missing from a directory that holds records");
	for (uint32_t i = 0; i < n && status == QC_OK && rc == 0; i++)
	{
		qc_path_file(path, layout, log, ids[i], "qlog");
		rc = io->unlink(io->context, path);
	}
	free(ids);
	if (status != QC_OK)
		return status;
	qc_path_log(path, layout, log);
	if (rc == 0)
		rc = io->remove_directory(io->context, path);
	return rc == 0 ? qc_dir_sync_parent(io, path, err) : qc_error_sys(err, rc, path, "could not remove");
}

/* Remove SHARDS. This comes last, because the file identifies the logs that the creation made. */
static QcStatus
dir_remove_shards(const QcIo *io, QcError *err)
{
	int			rc = io->unlink(io->context, SHARDS_PATH);

	if (rc == ENOENT)
		return QC_OK;
	return rc == 0 ? qc_dir_sync_parent(io, SHARDS_PATH, err) :
		qc_error_sys(err, rc, SHARDS_PATH, "could not remove");
}

/*
 * Undo an interrupted creation; the caller has seen IDENTITY.tmp. That creation may have used
 * other settings, so its own LANES and SHARDS apply. Return QC_MISSING if a queue's log or any
 * record shows that the directory was in use.
 */
static QcStatus
dir_undo_creation(const QcIo *io, QcLayout layout, QcError *err)
{
	uint64_t   *logs;
	uint32_t	nlogs;
	uint32_t	shards = 0;
	QcIdentity	unfinished;
	QcStatus	status = dir_read_layout(io, &layout, err);

	if (status == QC_MISSING)
		status = QC_OK;
	if (status != QC_OK)
		return status;

	/* The creation may have ended before it had written its id. */
	if (dir_read_identity(io, IDENTITY_TMP, &unfinished, NULL) != QC_OK)
		unfinished.directory_id = 0;
	status = qc_sites_undo(io, layout, unfinished.directory_id, err);
	if (status == QC_OK)
		status = dir_read_shards(io, &shards, err);
	if (status == QC_OK)
		status = qc_dir_logs(io, layout, &logs, &nlogs, err);
	if (status == QC_MISSING)
		return QC_OK;
	if (status != QC_OK)
		return status;
	if (nlogs > 0 && logs[nlogs - 1] > shards)
		status = qc_error_at(err, QC_MISSING, IDENTITY_PATH, UINT64_MAX,
							 "file is missing from a directory that holds logs");
	for (uint32_t i = 0; i < nlogs && status == QC_OK; i++)
		status = dir_remove_blank_log(io, layout, logs[i], err);
	free(logs);
	return status == QC_OK ? dir_remove_shards(io, err) : status;
}

/* Create the fixed subdirectories durably. An earlier attempt may have made some of them. */
static QcStatus
dir_make_subdirectories(const QcIo *io, QcError *err)
{
	static const char *const names[] = {"qlog", "store", "replication", "snapshots"};

	for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
	{
		int			rc = io->make_directory(io->context, names[i]);

		if (rc != 0 && rc != EEXIST)
			return qc_error_sys(err, rc, names[i], "could not create directory");
	}
	return qc_dir_sync_parent(io, "qlog", err);
}

/* Create q0 and the shared logs, which last as long as the directory. */
static QcStatus
dir_make_permanent_logs(const QcIo *io, const QcIdentity *identity, QcError *err)
{
	QcFiles		files;
	QcStatus	status = QC_OK;

	qc_assert(identity->created);
	qc_files_init(&files, io, identity->layout);
	files.directory_id = identity->directory_id;
	for (uint64_t log = 0; log <= identity->shards && status == QC_OK; log++)
		status = qc_log_create_files(&files, log, QC_EXTEND_MIN, err);
	qc_files_close(&files);
	return status;
}

/* Create the contents of a new directory, in the order given at the top of this file. */
static QcStatus
dir_create(const QcIo *io, const QcDirChoice *choice, const QcIdentity *identity, QcError *err)
{
	char		text[QC_TEXT_MAX];
	QcStatus	status;

	qc_assert(identity->created && !identity->copied);
	qc_assert(identity->layout == choice->layout && identity->shards == choice->shards);
	status = qc_dir_write_new(io, IDENTITY_TMP, text, dir_identity_text(text, identity), err);
	if (status == QC_OK)
		status = qc_dir_sync_parent(io, IDENTITY_TMP, err);
	if (status == QC_OK)
		status = dir_make_subdirectories(io, err);
	if (status == QC_OK)
		status = dir_write_layout(io, identity->layout, err);
	if (status == QC_OK)
		status = dir_write_shards(io, identity->shards, err);
	if (status == QC_OK)
		status = qc_sites_create(io, choice->layout, &choice->sites, identity->directory_id,
								 identity->node_id, err);
	if (status == QC_OK)
		status = dir_make_permanent_logs(io, identity, err);
	if (status == QC_OK)
		status = dir_write_marker(io, identity->node_id, err);
	return status == QC_OK ? qc_dir_rename(io, IDENTITY_TMP, IDENTITY_PATH, err) : status;
}

/*
 * Read the layout and the number of shared logs into *identity. Both were fixed at creation, so
 * return QC_CONFLICT if the settings ask for others.
 */
static QcStatus
dir_check_layout(const QcIo *io, const QcDirChoice *choice, QcIdentity *identity, QcError *err)
{
	QcStatus	status = dir_read_layout(io, &identity->layout, err);

	if (status == QC_OK)
		status = dir_read_shards(io, &identity->shards, err);
	if (status != QC_OK)
		return status;
	if (identity->layout != choice->layout)
		return qc_error_at(err, QC_CONFLICT, LAYOUT_PATH, UINT64_MAX,
						   "directory has the %s layout, the %s one was asked for",
						   dir_layout_name(identity->layout), dir_layout_name(choice->layout));
	if (identity->shards != choice->shards)
		return qc_error_at(err, QC_CONFLICT, SHARDS_PATH, UINT64_MAX,
						   "directory has %" PRIu32 " shared logs, %" PRIu32 " were asked for",
						   identity->shards, choice->shards);
	return QC_OK;
}

/*
 * Open a directory that has IDENTITY, and fill *identity. It must belong to this cluster, match
 * the settings, own its sites and have the log q0.
 */
static QcStatus
dir_open_existing(const QcIo *io, uint64_t system_identifier, const QcDirChoice *choice,
				  QcIdentity *identity, QcError *err)
{
	uint64_t   *files;
	uint32_t	nfiles;
	QcStatus	status = dir_read_identity(io, IDENTITY_PATH, identity, err);

	qc_assert(!identity->created);
	if (status != QC_OK)
		return status;
	if (identity->system_identifier != system_identifier)
		return qc_error_at(err, QC_FOREIGN, IDENTITY_PATH, UINT64_MAX,
						   "directory belongs to system %" PRIu64 ", this is system %" PRIu64,
						   identity->system_identifier, system_identifier);
	status = dir_check_layout(io, choice, identity, err);
	if (status == QC_OK)
		status = dir_read_marker(io, identity, err);
	if (status == QC_OK)
		status = qc_sites_check(io, choice->layout, &choice->sites, identity->directory_id,
								identity->copied ? 0 : identity->node_id, err);
	if (status != QC_OK)
		return status;
	status = qc_dir_files(io, choice->layout, 0, &files, &nfiles, err);
	free(files);

	/* The process that renamed these files may have died before it synced the directory. */
	return status == QC_OK ? qc_dir_sync_parent(io, IDENTITY_PATH, err) : status;
}

QcStatus
qc_dir_open(const QcIo *io, uint64_t system_identifier, const QcDirChoice *choice, uint64_t new_id,
			uint64_t new_node, QcIdentity *identity, QcError *err)
{
	DirContents found = {.site = choice->sites.path[QC_SITE_CHECKPOINT][0] != '\0', .follows = choice->follows};
	uint32_t	rmgr_id = choice->rmgr_id != 0 ? choice->rmgr_id : QC_RMGR_ID_DEFAULT;
	QcStatus	status = QC_OK;
	int			rc = io->list(io->context, "", dir_classify_name, &found);

	memset(identity, 0, sizeof(*identity));
	if (rc != 0)
		return qc_error_sys(err, rc, "", "could not list the data directory");
	if (found.identity)
	{
		status = dir_open_existing(io, system_identifier, choice, identity, err);
		if (status == QC_OK)
			status = qc_dir_upgrade(io, rmgr_id, identity, err);
		return status == QC_OK ? qc_legacy_stash_import(io, err) : status;
	}
	if (found.other && !found.identity_tmp)
		return qc_error_at(err, QC_MISSING, IDENTITY_PATH, UINT64_MAX,
						   "directory is not empty and has no such file");
	if (found.other)
		status = dir_undo_creation(io, choice->layout, err);
	if (status == QC_OK)
		status = qc_sites_check_free(io, choice->layout, &choice->sites, err);
	if (status != QC_OK)
		return status;
	identity->directory_id = new_id;
	identity->system_identifier = system_identifier;
	identity->node_id = new_node;
	identity->version = QC_DIR_VERSION;
	identity->rmgr_id = rmgr_id;
	identity->layout = choice->layout;
	identity->shards = choice->shards;
	identity->created = true;
	return dir_create(io, choice, identity, err);
}
