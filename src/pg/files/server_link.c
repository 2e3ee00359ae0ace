/*
 * server_link.c
 *		Which server a data directory outside PGDATA belongs to.
 */
#include "pg/files/server_link.h"

#include <sys/stat.h>

#include "miscadmin.h"

#include "pg/base/settings.h"
#include "pg/files/io.h"
#include "pg/files/root.h"
#include "pg/files/witness.h"

#include "core/dir/dir.h"
#include "core/dir/io_posix.h"
#include "core/dir/text_file.h"

/* Do both paths exist, and lead to one directory? */
static bool
link_is_same(const char *a, const char *b)
{
	struct stat x;
	struct stat y;

	return stat(a, &x) == 0 && stat(b, &y) == 0 && x.st_dev == y.st_dev && x.st_ino == y.st_ino;
}

/* Read the recorded paths. A file that names another directory was copied from there, and says nothing. */
static bool
link_read(const QcIo *io, QcTextField fields[2])
{
	QcError		ignored;

	fields[0] = (QcTextField) {.key = "directory"};
	fields[1] = (QcTextField) {.key = "server"};
	return qc_text_read(io, QC_SERVER_NAME, fields, 2, &ignored) == QC_OK && link_is_same(fields[0].value, qlog_directory());
}

/*
 * A PGDATA that was moved leaves no witness at its old place. The new cluster of a pg_upgrade has no
 * witness of this directory, and goes on to adopt it.
 */
void
qlog_server_link_check(void)
{
	QcIoPosix	root;
	QcTextField fields[2];
	uint64		directory = qlog_witness_directory(".");
	const char *other = fields[1].value;
	bool		linked;

	if (directory == 0 || qc_io_posix_open(&root, qlog_directory()) != 0)
		return;
	linked = link_read(&root.io, fields);
	qc_io_posix_close(&root);
	if (linked && !link_is_same(other, ".") && qlog_witness_directory(other) == directory)
		ereport(FATAL,
				(errcode(ERRCODE_OBJECT_IN_USE),
				 errmsg("the directory \"%s\" of qlog belongs to the server in \"%s\"", qlog_directory(), other),
				 errdetail("This server is a copy of that one, and would change its queues."),
				 errhint("Give this server its own copy of the directory, in \"qlog.data_directory\". "
						 "If it replaces the other server for good, delete \"%s/" QLOG_WITNESS_FILE "\".", other)));
}

QcStatus
qlog_server_link_note(QcError *err)
{
	QcTextField fields[2];
	char		lines[QC_TEXT_MAX];

	if (qlog_root_in_pgdata(qlog_directory()) || (link_read(qlog_io(), fields) && link_is_same(fields[1].value, ".")))
		return QC_OK;
	snprintf(lines, sizeof(lines), "directory = %s\nserver = %s\n", qlog_directory(), DataDir);
	return qc_text_write(qlog_io(), QC_SERVER_NAME, lines, err);
}
