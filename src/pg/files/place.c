/*
 * place.c
 *		Listing and comparing the places of qlog's files (place.h).
 *
 * A "place" is the data directory, or the separate directory of the journal or of the checkpoint.
 * The latter two are also called "sites".
 */
#include "pg/files/place.h"

#include <sys/stat.h>

#include "miscadmin.h"
#include "storage/fd.h"

#include "pg/base/settings.h"

#include "core/dir/io_posix.h"
#include "core/dir/text_file.h"

#define COMPARE_BYTES (64 * 1024)

const QlogPlaceKind qlog_place_kinds[QLOG_PLACES] = {
	[QC_SITE_JOURNAL] = {"qlog.journal_directory", "q0", "q0.IDENTITY", "q0", "q0.LOCK"},
	[QC_SITE_CHECKPOINT] = {"qlog.checkpoint_directory", "store", "store.IDENTITY", "store", "store.LOCK"},
	[QLOG_MAIN_PLACE] = {"qlog.data_directory", "", "IDENTITY", "qlog", "LOCK"}
};

/* Return the path of a place by this server's settings, or "" for a site that is not set. */
const char *
qlog_place_path(int place)
{
	return place == QLOG_MAIN_PLACE ? qlog_directory() : qlog_site((QcSite) place);
}

/*
 * Return the names of the directory's entries that begin with `prefix`, as a list of strings.
 * Entries that must not be copied, compared or removed with the queues are left out: lost+found,
 * the file that reserves disk space, and a request to adopt the directory.
 */
List *
qlog_place_list(const char *path, const char *prefix)
{
	static const char *const skipped[] = {".", "..", "lost+found", QC_RESERVE_NAME, QC_ADOPT_NAME, (QC_ADOPT_NAME ".tmp")};
	DIR		   *directory = AllocateDir(path);
	struct dirent *entry;
	List	   *names = NIL;

	while ((entry = ReadDir(directory, path)) != NULL)
	{
		bool		is_wanted = strncmp(entry->d_name, prefix, strlen(prefix)) == 0;

		for (size_t i = 0; i < lengthof(skipped); i++)
			is_wanted &= strcmp(entry->d_name, skipped[i]) != 0;
		if (is_wanted)
			names = lappend(names, pstrdup(entry->d_name));
	}
	FreeDir(directory);
	return names;
}

/*
 * Does the journal or checkpoint directory in `path` belong to the data directory with this
 * identity? Its identity file must have the same directory id and node id.
 */
bool
qlog_place_belongs_to(const char *path, QcSite site, const QcIdentity *identity)
{
	QcTextField fields[] = {{.key = "directory_id"}, {.key = "node_id"}, {.key = "role"}};
	uint64_t	directory;
	uint64_t	node;
	QcIoPosix	root;
	QcError		ignored;
	QcStatus	status;

	if (qc_io_posix_open(&root, path) != 0)
		return false;
	status = qc_text_read(&root.io, qlog_place_kinds[site].identity, fields, lengthof(fields), &ignored);
	qc_io_posix_close(&root);
	if (status != QC_OK || !qc_text_number(fields[0].value, &directory) || !qc_text_number(fields[1].value, &node))
		return false;
	return directory == identity->directory_id && node == identity->node_id;
}

/* Open a file for reading. Returns NULL if the file is missing. */
static FILE *
place_open_file(const char *path)
{
	FILE	   *file = AllocateFile(path, PG_BINARY_R);

	if (file == NULL && errno != ENOENT)
		ereport(ERROR, (errcode_for_file_access(), errmsg("could not open file \"%s\": %m", path)));
	return file;
}

/*
 * Read the next COMPARE_BYTES of a file into `bytes`. Returns their number, which is less at the
 * end.
 */
static size_t
place_read_file(FILE *file, const char *path, char *bytes)
{
	size_t		len = fread(bytes, 1, COMPARE_BYTES, file);

	if (ferror(file))
		ereport(ERROR, (errcode_for_file_access(), errmsg("could not read file \"%s\": %m", path)));
	return len;
}

/* Do both files exist, and have the same bytes? */
static bool
place_same_file(const char *original, const char *copy)
{
	FILE	   *original_file = place_open_file(original);
	FILE	   *copy_file = place_open_file(copy);
	char	   *original_bytes = palloc(COMPARE_BYTES);
	char	   *copy_bytes = palloc(COMPARE_BYTES);
	bool		is_same = original_file != NULL && copy_file != NULL;
	size_t		len = COMPARE_BYTES;

	while (is_same && len == COMPARE_BYTES)
	{
		CHECK_FOR_INTERRUPTS();
		len = place_read_file(original_file, original, original_bytes);
		is_same = place_read_file(copy_file, copy, copy_bytes) == len && memcmp(original_bytes, copy_bytes, len) == 0;
	}
	if (original_file != NULL)
		FreeFile(original_file);
	if (copy_file != NULL)
		FreeFile(copy_file);
	pfree(original_bytes);
	pfree(copy_bytes);
	return is_same;
}

/*
 * Do two directories have the same identity file for this place? Then one is a copy of the other,
 * though perhaps an old one.
 */
bool
qlog_place_same_identity(const char *original, const char *copy, int place)
{
	const char *name = qlog_place_kinds[place].identity;

	return place_same_file(psprintf("%s/%s", original, name), psprintf("%s/%s", copy, name));
}

/*
 * Is this a lock file or a temporary marker, which comparisons skip? Such files hold no queue
 * data, and a copy may lack them.
 */
static bool
place_is_transient(const char *name)
{
	return strstr(name, "LOCK") != NULL || strcmp(name, "lock.mdb") == 0 || strstr(name, "pgsql_tmp") != NULL;
}

/*
 * Compare two directories recursively, and return the path of the first file that is missing or
 * different in `copy`, or NULL.
 */
static char *
place_find_difference(const char *original, const char *copy, const char *prefix)
{
	ListCell   *cell;

	foreach(cell, qlog_place_list(original, prefix))
	{
		const char *name = lfirst(cell);
		char	   *original_path = psprintf("%s/%s", original, name);
		char	   *copy_path = psprintf("%s/%s", copy, name);
		char	   *difference = NULL;
		struct stat st;

		if (place_is_transient(name))
			continue;
		if (stat(original_path, &st) == 0 && S_ISDIR(st.st_mode))
			difference = place_find_difference(original_path, copy_path, "");
		else if (!place_same_file(original_path, copy_path))
			difference = copy_path;
		if (difference != NULL)
			return difference;
		pfree(original_path);
		pfree(copy_path);
	}
	return NULL;
}

/*
 * Compare two copies of a place. Returns the path of the first file that is missing or different
 * in `copy`, or NULL if there is none.
 */
char *
qlog_place_find_difference(const char *original, const char *copy, int place)
{
	return place_find_difference(original, copy, qlog_place_kinds[place].prefix);
}
