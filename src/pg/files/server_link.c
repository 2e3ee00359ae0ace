/*
 * server_link.c
 *		Which server a directory of qlog outside PGDATA belongs to.
 *
 * The record also identifies the directory, by its lock file and its path. A copy has another lock
 * file, and a snapshot that is mounted beside its original has another path. The record that came with
 * either says nothing.
 */
#include "pg/files/server_link.h"

#include <fcntl.h>
#include <sys/stat.h>

#include "access/xlog.h"
#include "common/file_perm.h"
#include "miscadmin.h"
#include "storage/fd.h"

#include "pg/base/settings.h"
#include "pg/files/copy_check.h"
#include "pg/files/root.h"
#include "pg/files/witness.h"

#include "core/dir/dir.h"
#include "core/dir/io_posix.h"
#include "core/dir/text_file.h"

/* The sites, and then the data directory. */
#define PLACES (QC_SITES + 1)

/* One directory that may lie outside PGDATA. */
typedef struct LinkPlace
{
	const char *path;			/* "" if it is not in use */
	const char *setting;
	const char *record;
	const char *lock;
} LinkPlace;

static LinkPlace
link_place(int number)
{
	if (number == QC_SITE_JOURNAL)
		return (LinkPlace) {qlog_site(QC_SITE_JOURNAL), "qlog.journal_directory", "q0.SERVER", "q0.LOCK"};
	if (number == QC_SITE_CHECKPOINT)
		return (LinkPlace) {qlog_site(QC_SITE_CHECKPOINT), "qlog.checkpoint_directory", "store.SERVER", "store.LOCK"};
	return (LinkPlace) {qlog_directory(), "qlog.data_directory", QC_SERVER_NAME, "LOCK"};
}

static bool
link_is_outside(const LinkPlace *place)
{
	return place->path[0] != '\0' && !qlog_root_in_pgdata(place->path);
}

/* Does `path` exist, and lead to another directory than `own`? */
static bool
link_leads_elsewhere(const char *path, const char *own)
{
	struct stat a;
	struct stat b;

	return stat(path, &a) == 0 && stat(own, &b) == 0 && (a.st_dev != b.st_dev || a.st_ino != b.st_ino);
}

/* Read the path of the PGDATA that the place has recorded. Returns false if it has no record of its own. */
static bool
link_read(const LinkPlace *place, char server[QC_TEXT_VALUE])
{
	QcTextField fields[4] = {{.key = "server"}, {.key = "inode"}, {.key = "born"}, {.key = "directory"}};
	QlogFileIdentity recorded;
	QlogFileIdentity actual;
	QcIoPosix	root;
	QcError		ignored;
	QcStatus	status;

	if (qc_io_posix_open(&root, place->path) != 0)
		return false;
	status = qc_text_read(&root.io, place->record, fields, lengthof(fields), &ignored);
	qc_io_posix_close(&root);
	strlcpy(server, fields[0].value, QC_TEXT_VALUE);
	return status == QC_OK && !link_leads_elsewhere(fields[3].value, place->path) &&
		qc_text_number(fields[1].value, &recorded.inode) && qc_text_number(fields[2].value, &recorded.born) &&
		qlog_copy_identify(place->path, place->lock, &actual, &ignored) == QC_OK && qlog_copy_same_file(&recorded, &actual);
}

/* Is PGDATA a restored backup? pg_rewind writes a label too, but its target keeps its own directories. */
static bool
link_finds_backup(void)
{
	char		line[MAXPGPATH];
	FILE	   *label = AllocateFile(BACKUP_LABEL_FILE, "r");
	bool		rewound = false;

	if (label == NULL)
		return false;
	while (fgets(line, sizeof(line), label) != NULL)
		rewound |= strcmp(line, "BACKUP METHOD: pg_rewind\n") == 0;
	FreeFile(label);
	return !rewound;
}

/*
 * A PGDATA that was moved leaves no witness at its old place. The new cluster of a pg_upgrade has no
 * witness of this directory, and goes on to adopt it.
 */
void
qlog_server_link_check(void)
{
	uint64		directory = qlog_witness_directory(".");

	for (int i = 0; i < PLACES && directory != 0; i++)
	{
		LinkPlace	place = link_place(i);
		char		server[QC_TEXT_VALUE];

		if (!link_is_outside(&place) || !link_read(&place, server))
			continue;
		if (link_leads_elsewhere(server, ".") && qlog_witness_directory(server) == directory)
			ereport(FATAL,
					(errcode(ERRCODE_OBJECT_IN_USE),
					 errmsg("the directory \"%s\" of qlog belongs to the server in \"%s\"", place.path, server),
					 errdetail("This server is a copy of that server, and would change its queues."),
					 errhint("Give this server its own copy of the directory, in \"%s\". "
							 "If this server replaces the other server permanently, delete \"%s/" QLOG_WITNESS_FILE "\".", place.setting, server)));
		if (link_finds_backup())
			ereport(FATAL,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("the directory \"%s\" of qlog was not restored with this backup", place.path),
					 errdetail("The directory may be newer than the tables. This start would then permanently undo queue work."),
					 errhint("Restore a copy of the directory that was made with the backup. "
							 "If this is a disk snapshot that was taken during the backup, delete \"%s/%s\".", place.path, place.record)));
	}
}

static QcStatus
link_write(const LinkPlace *place, QcError *err)
{
	char		lines[QC_TEXT_MAX];
	QlogFileIdentity lock;
	QcIoPosix	root;
	QcStatus	status = qlog_copy_identify(place->path, place->lock, &lock, err);
	int			rc;

	if (status != QC_OK)
		return status;
	rc = qc_io_posix_open(&root, place->path);
	if (rc != 0)
		return qc_error_sys(err, rc, place->path, "could not open directory");
	snprintf(lines, sizeof(lines), "server = %s\ninode = " UINT64_FORMAT "\nborn = " UINT64_FORMAT "\ndirectory = %s\n",
			 DataDir, (uint64) lock.inode, (uint64) lock.born, place->path);
	status = qc_text_write(&root.io, place->record, lines, err);
	if (status == QC_OK && fchmodat(root.root, place->record, (mode_t) pg_file_create_mode, 0) != 0)
		status = qc_error_sys(err, errno, place->record, "could not set the mode of file");
	qc_io_posix_close(&root);
	return status;
}

QcStatus
qlog_server_link_note(QcError *err)
{
	QcStatus	status = QC_OK;

	for (int i = 0; i < PLACES && status == QC_OK; i++)
	{
		LinkPlace	place = link_place(i);
		char		server[QC_TEXT_VALUE];

		if (link_is_outside(&place) && !(link_read(&place, server) && strcmp(server, DataDir) == 0))
			status = link_write(&place, err);
	}
	return status;
}
