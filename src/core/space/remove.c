/*
 * remove.c
 *		Deleting closed log files and leftovers. The steps are explained in remove.h.
 */
#include "core/space/remove.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "core/base/assertion.h"
#include "core/base/mutant.h"

#define LEFTOVERS_MAX	32		/* names taken from one listing of the directory */

static const char *const derived[] = {"qidx", "qhsh"};

#define DERIVED	(sizeof(derived) / sizeof(derived[0]))

/* Unlink a file, which need not exist. */
static QcStatus
remove_if_exists(const QcIo *io, const char *path, QcError *err)
{
	int			rc = io->unlink(io->context, path);

	return rc == 0 || rc == ENOENT ? QC_OK :
		qc_error_sys(err, rc, path, "could not remove file");
}

static QcStatus
remove_sync_directory(QcFiles *files, uint64_t log, QcError *err)
{
	char		path[QC_PATH_MAX];
	int			rc;

	qc_path_log(path, files->layout, log);
	rc = files->io->sync_directory(files->io->context, path);
	return rc == 0 ? QC_OK : qc_error_sys(err, rc, path, "could not sync directory");
}

/* The path of a log file between its rename and its deletion. */
static void
remove_dead_path(char out[QC_PATH_MAX + 8], const QcFiles *files, uint64_t log, uint64_t file)
{
	char		path[QC_PATH_MAX];

	qc_assert(file != 0);
	qc_path_file(path, files->layout, log, file, "qlog");
	(void) snprintf(out, QC_PATH_MAX + 8, "%s.dead", path);
}

/* The first half of a deletion: unlink the derived files, and rename the log file to *.dead. */
static QcStatus
remove_rename_to_dead(QcFiles *files, uint64_t log, uint64_t file, QcError *err)
{
	const QcIo *io = files->io;
	char		path[QC_PATH_MAX];
	char		dead[QC_PATH_MAX + 8];
	QcStatus	status = QC_OK;
	int			rc;

	qc_files_forget(files, log, file);
	for (size_t i = 0; i < DERIVED && status == QC_OK; i++)
	{
		qc_path_file(path, files->layout, log, file, derived[i]);
		status = remove_if_exists(io, path, err);
	}
	if (status != QC_OK)
		return status;
	qc_path_file(path, files->layout, log, file, "qlog");
	remove_dead_path(dead, files, log, file);
	rc = io->rename(io->context, path, dead);
	return rc == 0 || rc == ENOENT ? QC_OK : qc_error_sys(err, rc, path, "could not rename");
}

/* The second half of a deletion. The file need not exist. */
static QcStatus
remove_truncate_and_unlink(const QcIo *io, const char *path, QcError *err)
{
	QcHandle	handle;
	int			rc = io->open(io->context, path, QC_OPEN_WRITE, &handle);

	if (rc == ENOENT)
		return QC_OK;
	if (rc == 0)
	{
		/* Unlinking alone frees no space while another process has the file open. */
		rc = io->truncate(io->context, handle, 0);
		io->close(io->context, handle);
	}
	if (rc != 0)
		return qc_error_sys(err, rc, path, "could not empty file");
	return remove_if_exists(io, path, err);
}

static void
remove_report_step(QcStepHook step, void *context, const char *what)
{
	if (step != NULL)
		step(context, what);
}

QcStatus
qc_remove_files(QcFiles *files, uint64_t log, const uint64_t *ids, uint32_t n, QcStepHook step,
				void *step_context, QcError *err)
{
	QcStatus	status = QC_OK;

	qc_assert(n == 0 || ids[0] <= ids[n - 1]);
	for (uint32_t i = 0; i < n && status == QC_OK; i++)
	{
		status = remove_rename_to_dead(files, log, ids[i], err);
		remove_report_step(step, step_context, "renamed");
	}
	if (status == QC_OK)
		status = remove_sync_directory(files, log, err);
	remove_report_step(step, step_context, "synced");
	for (uint32_t i = 0; i < n && status == QC_OK && !QC_MUTATED(QC_MUTANT_LEAVE_DEAD); i++)
	{
		char		dead[QC_PATH_MAX + 8];

		remove_dead_path(dead, files, log, ids[i]);
		status = remove_truncate_and_unlink(files->io, dead, err);
		remove_report_step(step, step_context, "unlinked");
	}
	return status;
}

/* ---- leftovers ---- */

/* A batch of names from a log's directory that are candidates for removal. */
typedef struct Leftovers
{
	uint64_t	below;
	uint32_t	n;
	char		names[LEFTOVERS_MAX][64];
	bool		indexes;		/* collect derived files rather than *.dead and *.tmp */
} Leftovers;

/* Is this the name of a log file, followed by the suffix? */
static bool
remove_name_has_suffix(const char *name, const char *suffix)
{
	size_t		len = strlen(name);
	size_t		cut = strlen(suffix);
	char		stem[64];
	uint64_t	id;

	qc_assert(suffix[0] == '.');
	if (len <= cut || len - cut >= sizeof(stem) || strcmp(name + len - cut, suffix) != 0)
		return false;
	memcpy(stem, name, len - cut);
	stem[len - cut] = '\0';
	return qc_name_parse_file(stem, "qlog", &id);
}

static bool
remove_is_old_index(const Leftovers *left, const char *name)
{
	uint64_t	id;

	qc_assert(left->indexes);
	for (size_t i = 0; i < DERIVED; i++)
		if (qc_name_parse_file(name, derived[i], &id))
			return id < left->below;
	return false;
}

/* Directory visitor: collect a candidate, and stop once the batch is full. */
static bool
remove_list_visit(void *context, const char *name, bool is_directory)
{
	Leftovers  *left = context;

	qc_assert(left->n < LEFTOVERS_MAX);
	if (is_directory || strlen(name) >= sizeof(left->names[0]))
		return true;
	if (left->indexes ? remove_is_old_index(left, name) :
		remove_name_has_suffix(name, ".dead") || remove_name_has_suffix(name, ".tmp"))
		(void) snprintf(left->names[left->n++], sizeof(left->names[0]), "%s", name);
	return left->n < LEFTOVERS_MAX;
}

static QcStatus
remove_list_leftovers(QcFiles *files, uint64_t log, Leftovers *left, QcError *err)
{
	char		path[QC_PATH_MAX];
	int			rc;

	left->n = 0;
	qc_path_log(path, files->layout, log);
	rc = files->io->list(files->io->context, path, remove_list_visit, left);
	return rc == 0 ? QC_OK : qc_error_sys(err, rc, path, "could not list log directory");
}

static void
remove_leftover_path(char out[QC_PATH_MAX + 66], const QcFiles *files, uint64_t log, const char *name)
{
	char		directory[QC_PATH_MAX];

	qc_path_log(directory, files->layout, log);
	(void) snprintf(out, QC_PATH_MAX + 66, "%s/%s", directory, name);
}

/* Remove the listed derived files whose log file does not exist. */
static QcStatus
remove_orphans(QcFiles *files, uint64_t log, const Leftovers *left, QcError *err)
{
	const QcIo *io = files->io;
	QcStatus	status = QC_OK;

	qc_assert(left->indexes);
	for (uint32_t i = 0; i < left->n && status == QC_OK; i++)
	{
		char		path[QC_PATH_MAX + 66];
		char		log_file[QC_PATH_MAX];
		QcHandle	handle;
		uint64_t	id;
		int			rc;

		if (!qc_name_parse_file(left->names[i], "qidx", &id))
			(void) qc_name_parse_file(left->names[i], "qhsh", &id);
		qc_path_file(log_file, files->layout, log, id, "qlog");
		rc = io->open(io->context, log_file, 0, &handle);
		if (rc == 0)
			io->close(io->context, handle);
		if (rc != ENOENT)
			continue;
		remove_leftover_path(path, files, log, left->names[i]);
		status = remove_if_exists(io, path, err);
	}
	return status;
}

QcStatus
qc_remove_leftovers(QcFiles *files, uint64_t log, uint64_t below, QcError *err)
{
	Leftovers	left = {.below = below};
	QcStatus	status;

	while ((status = remove_list_leftovers(files, log, &left, err)) == QC_OK && left.n > 0)
	{
		for (uint32_t i = 0; i < left.n && status == QC_OK; i++)
		{
			char		path[QC_PATH_MAX + 66];

			remove_leftover_path(path, files, log, left.names[i]);
			status = remove_truncate_and_unlink(files->io, path, err);
		}
		if (status != QC_OK)
			return status;
	}
	left.indexes = true;

	/* Only one batch of derived files is checked. An orphan that is missed does no harm. */
	if (status == QC_OK)
		status = remove_list_leftovers(files, log, &left, err);
	return status == QC_OK ? remove_orphans(files, log, &left, err) : status;
}
