/*
 * run.c
 *		The top level of qlog_dump: it decides what the given path is, and dumps it.
 *
 * The I/O table is rooted at the given directory, or at the parent of the given file. A file's
 * name decides its kind: *.qidx is an index, *.qhsh and *.qdup hold dedup ids, *.qids message ids, *.cut.*
 * bytes that recovery cut off, and "stash.*" is part of the stash. Any other file is read as a log file.
 */
#define _POSIX_C_SOURCE 200809L

#include "bin/qlog_dump.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "core/dir/io_posix.h"
#include "core/dir/legacy_stash.h"
#include "core/dir/stash_segments.h"

#define PATH_SIZE 4096

/* ---- one file ---- */

/* Compare a single log file with the derived file of this kind beside it, if there is one. */
static void
run_check_derived(Dump *dump, const DumpDerived *derived, const DumpFile *log_file, const char *log_name,
				  uint64_t file_id, uint64_t log_length)
{
	char		name[32];
	char		path[PATH_SIZE];
	int			directory = (int) (strlen(log_file->path) - strlen(log_name));
	DumpFile	file;
	QcError		err;
	QcStatus	status;

	(void) snprintf(name, sizeof(name), "r%08" PRIu64 ".%s", file_id, derived->suffix);
	(void) snprintf(path, sizeof(path), "%.*s%s", directory, log_file->path, name);
	status = dump_read_file(dump, name, &file, &err);
	if (status == QC_MISSING)
		return;
	if (status != QC_OK)
		dump_fail(dump, &err);
	else
	{
		file.path = path;
		derived->dump(dump, &file, file_id, log_file, log_length);
	}
	free(file.bytes);
}

/*
 * Dump a single log file. The log id and file id are checked only if the names of the directory
 * and the file give them. --verify also checks the derived files.
 */
static void
run_on_log_file(Dump *dump, const DumpFile *file, const char *directory, const char *name)
{
	const char *slash = strrchr(directory, '/');
	DumpLog		log = {0};
	uint64_t	file_id;
	uint64_t	length;
	bool		named = qc_name_parse_file(name, "qlog", &file_id);

	log.known = qc_name_parse_log(slash == NULL ? directory : slash + 1, &log.id);
	length = dump_log_file(dump, &log, file, named ? file_id : 0, NULL, NULL);
	for (int i = 0; named && dump->options.verify && i < DUMP_DERIVED; i++)
		run_check_derived(dump, &dump_derived[i], file, name, file_id, length);
	dump_stats_add(&dump->total, &log.stats);
}

/* Return the kind of derived file that has this name's suffix, or NULL. */
static const DumpDerived *
run_derived_kind(const char *name)
{
	const char *dot = strrchr(name, '.');

	for (int i = 0; dot != NULL && i < DUMP_DERIVED; i++)
		if (strcmp(dot + 1, dump_derived[i].suffix) == 0)
			return &dump_derived[i];
	return NULL;
}

/* Read a single file, and dump it as the kind that its name indicates. */
static void
run_on_file(Dump *dump, const char *directory, const char *name)
{
	const DumpDerived *derived;
	DumpLog		log = {.known = false};
	DumpFile	file;
	QcError		err;

	if (dump_read_file(dump, name, &file, &err) != QC_OK)
	{
		dump_fail(dump, &err);
		return;
	}
	file.path = dump->options.path;
	dump_find_salt(dump, &file, UINT64_MAX, strstr(name, ".cut.") != NULL ? 0 : 1);
	if (strstr(name, ".cut.") != NULL)
	{
		dump_cut_file(dump, &log, &file);
		dump_stats_add(&dump->total, &log.stats);
	}
	else if ((derived = run_derived_kind(name)) != NULL)
		derived->dump(dump, &file, 0, NULL, 0);
	else if (strncmp(name, QC_STASH_PREFIX, strlen(QC_STASH_PREFIX)) == 0 || strcmp(name, QC_LEGACY_STASH_NAME) == 0)
		dump_stash(dump, &file);
	else
		run_on_log_file(dump, &file, directory, name);
	free(file.bytes);
}

/* ---- main ---- */

/* Split a path into its directory and its name. Return false if the directory is too long. */
static bool
run_split_path(const char *path, char directory[PATH_SIZE], const char **name)
{
	const char *slash = strrchr(path, '/');
	int			len = slash == NULL ? 1 : (int) (slash - path);

	*name = slash == NULL ? path : slash + 1;
	if (len >= PATH_SIZE)
		return false;
	(void) snprintf(directory, PATH_SIZE, "%.*s", len == 0 ? 1 : len, slash == NULL ? "." : path);
	return true;
}

/* Set up the I/O table for the path on the command line, and dump that directory or file. */
static void
run_on_path(Dump *dump)
{
	const char *path = dump->options.path;
	char		directory[PATH_SIZE];
	const char *name = NULL;
	struct stat st;
	QcIoPosix	posix;
	DumpSites	sites;
	QcError		err;
	int			rc = stat(path, &st) == 0 ? 0 : errno;

	if (rc == 0 && !S_ISDIR(st.st_mode) && !run_split_path(path, directory, &name))
		rc = ENAMETOOLONG;
	if (rc == 0)
		rc = qc_io_posix_open(&posix, name == NULL ? path : directory);
	if (rc != 0)
	{
		(void) qc_error_sys(&err, rc, path, "could not open");
		dump_fail(dump, &err);
		return;
	}
	dump->io = &posix.io;
	if (name == NULL)
	{
		dump_sites_open(dump, &sites);
		dump_directory(dump);
		dump_sites_close(&sites);
	}
	else if (dump->options.summary || dump->options.follow || dump->options.queue != NULL)
	{
		(void) qc_error_at(&err, QC_INVALID, path, UINT64_MAX, "this needs a data directory");
		dump_fail(dump, &err);
	}
	else
		run_on_file(dump, directory, name);
	qc_io_posix_close(&posix);
}

int
dump_main(int argc, char **argv, FILE *out, FILE *errors)
{
	Dump		dump = {.errors = errors};

	switch (dump_parse(argc, argv, &dump.options, out, errors))
	{
		case DUMP_PARSED_DONE:
			return DUMP_EXIT_CLEAN;
		case DUMP_PARSED_WRONG:
			return DUMP_EXIT_FAILED;
		case DUMP_PARSED_RUN:
			break;
	}
	dump.row.out = out;
	dump.row.json = dump.options.json;
	run_on_path(&dump);
	if (!dump.options.quiet && (dump.options.verify || dump.options.stats) && dump.io != NULL)
		dump_stats_print(&dump, "total", NULL, &dump.total);
	free(dump.raw);
	if (fflush(out) != 0)
		dump.failed = true;
	if (dump.total.damages > 0)
		return DUMP_EXIT_DAMAGE;
	return dump.failed ? DUMP_EXIT_FAILED : DUMP_EXIT_CLEAN;
}
