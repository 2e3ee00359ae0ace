/*
 * old_cluster.c
 *		Finding and checking the directory that pg_upgrade would leave behind (old_cluster.h).
 *
 * This runs in the new cluster's server during pg_upgrade, which does not tell that server where
 * the old cluster is. So the old PGDATA is read from pg_upgrade's log, and the old server's
 * program is asked for its qlog.data_directory.
 */
#include "pg/files/old_cluster.h"

#include <fcntl.h>
#include <glob.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/string.h"
#include "storage/fd.h"

#include "pg/base/report.h"
#include "pg/files/last_stop.h"
#include "pg/files/place.h"
#include "pg/files/witness.h"

#include "core/dir/dir.h"
#include "core/dir/io_posix.h"
#include "core/dir/legacy_stash.h"

#define UTILITY_LOGS "pg_upgrade_output.d/[0-9]*/log/pg_upgrade_utility.log"
#define COPY_BEGIN "command: cp -Rf \""
#define COPY_MIDDLE "/pg_xact\" \""
#define BETWEEN_ARGUMENTS "\" \""

/* Fail the upgrade because the old cluster's queues cannot be used, for the reason in `detail`. */
static _Noreturn void
old_refuse(const char *detail)
{
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("the queues of the old cluster cannot be upgraded"),
			 errdetail_internal("%s", detail),
			 errhint("Start the old server with qlog, wait until qlog_upgrade_check succeeds, stop it cleanly, and upgrade again. "
					 "To copy the directory yourself, or to leave the messages behind, turn \"qlog.upgrade_queues\" off in the new cluster.")));
}

/* Return the first line of a file that begins with `prefix`, without the prefix, or NULL. */
static char *
old_find_line(const char *path, const char *prefix)
{
	FILE	   *file = AllocateFile(path, "r");
	char	   *line;

	if (file == NULL)
		return NULL;
	do
		line = pg_get_line(file, NULL);
	while (line != NULL && strncmp(line, prefix, strlen(prefix)) != 0);
	FreeFile(file);
	if (line == NULL)
		return NULL;
	(void) pg_strip_crlf(line);
	return line + strlen(prefix);
}

/*
 * Return the path of the running pg_upgrade's utility log, or NULL. Earlier runs may have left
 * their logs too, so the one that was modified last is taken.
 */
static char *
old_find_log(void)
{
	glob_t		logs;
	char	   *newest = NULL;
	time_t		changed = 0;
	struct stat st;

	if (glob(UTILITY_LOGS, 0, NULL, &logs) != 0)
		return NULL;
	for (size_t i = 0; i < logs.gl_pathc; i++)
		if (stat(logs.gl_pathv[i], &st) == 0 && st.st_mtime >= changed)
		{
			changed = st.st_mtime;
			newest = pstrdup(logs.gl_pathv[i]);
		}
	globfree(&logs);
	return newest;
}

/* Return `path` in canonical form. If it is relative, it is taken as relative to `base`. */
static char *
old_path_from(const char *base, const char *path)
{
	char	   *joined = is_absolute_path(path) ? pstrdup(path) : psprintf("%s/%s", base, path);

	canonicalize_path(joined);
	return joined;
}

/*
 * Return the old PGDATA, or raise an error. It is taken from this line in pg_upgrade's log:
 *
 * command: cp -Rf "OLD_PGDATA/pg_xact" "NEW_PGDATA/pg_xact"
 *
 * A relative path there begins at `upgrade_cwd`, the working directory of pg_upgrade.
 */
static char *
old_find_pgdata(const char *upgrade_cwd)
{
	char	   *log = old_find_log();
	char	   *source = log == NULL ? NULL : old_find_line(log, COPY_BEGIN);
	char	   *end = source == NULL ? NULL : strstr(source, COPY_MIDDLE);

	if (end == NULL)
		old_refuse("The log of pg_upgrade does not name the old cluster.");
	return old_path_from(upgrade_cwd, pnstrdup(source, (Size) (end - source)));
}

/*
 * Build the argv for execv() that makes the old server's program print a setting: the server's
 * last command line, with "-C setting" added.
 *
 * The command line is read from postmaster.opts. That has the program, and then each argument in
 * double quotes, without any escapes.
 */
static char **
old_build_command(const char *pgdata, const char *setting)
{
	char	   *line = old_find_line(psprintf("%s/postmaster.opts", pgdata), "");
	const char *end = line == NULL ? NULL : strstr(line, " \"");
	const char *argument;
	char	  **argv;
	int			argc = 0;

	/* The program's name ends before the first quoted argument, and the line ends with a quote. */
	if (end == NULL || !pg_str_endswith(end + strlen(" \""), "\""))
		old_refuse(psprintf("The file \"%s/postmaster.opts\" cannot be read.", pgdata));

	/* The length of the line bounds its number of words. Add 3 for "-C", the setting and NULL. */
	argv = palloc((strlen(line) + 3) * sizeof(char *));
	argv[argc++] = pnstrdup(line, (Size) (end - line));
	argument = end + strlen(" \"");
	while ((end = strstr(argument, BETWEEN_ARGUMENTS)) != NULL)
	{
		argv[argc++] = pnstrdup(argument, (Size) (end - argument));
		argument = end + strlen(BETWEEN_ARGUMENTS);
	}

	/* The last argument ends before the quote that ends the line. */
	argv[argc++] = pnstrdup(argument, Max(strlen(argument), 1) - 1);
	argv[argc++] = pstrdup("-C");
	argv[argc++] = pstrdup(setting);
	argv[argc] = NULL;
	return argv;
}

/* Run a program in a directory, without a shell. Returns the first line of its output, or NULL if it fails. */
static char *
old_run_program(char *const *argv, const char *directory)
{
	File		output = OpenTemporaryFile(false);
	int			discard = OpenTransientFile(DEVNULL, O_WRONLY);
	char		line[PATH_MAX] = "";
	int			status;
	pid_t		child;

	if (discard < 0)
		ereport(ERROR, (errcode_for_file_access(), errmsg("could not open file \"%s\": %m", DEVNULL)));

	/* Start the program, with its output going to the temporary file and its errors discarded. */
	child = fork();
	if (child < 0)
		ereport(ERROR, (errcode_for_file_access(), errmsg("could not execute \"%s\": %m", argv[0])));
	if (child == 0)
	{
		bool		is_redirected = dup2(FileGetRawDesc(output), STDOUT_FILENO) >= 0 && dup2(discard, STDERR_FILENO) >= 0;

		if (is_redirected && chdir(directory) == 0)
			(void) execv(argv[0], argv);
		_exit(EXIT_FAILURE);
	}

	/* Wait for its end, and read the beginning of its output. */
	while (waitpid(child, &status, 0) < 0)
	{
		if (errno != EINTR)
			ereport(ERROR, (errcode_for_file_access(), errmsg("could not wait for \"%s\": %m", argv[0])));
	}
	if (FileRead(output, line, sizeof(line) - 1, 0, 0) < 0)
		ereport(ERROR, (errcode_for_file_access(), errmsg("could not read the output of \"%s\": %m", argv[0])));
	(void) CloseTransientFile(discard);
	FileClose(output);
	if (status != 0 || line[0] == '\0')
		return NULL;
	return pnstrdup(line, strcspn(line, "\r\n"));
}

/* Return the old cluster's qlog.data_directory, as the old server's program prints it with -C. */
static char *
old_find_setting(const char *pgdata, const char *upgrade_cwd)
{
	char	   *value = old_run_program(old_build_command(pgdata, "qlog.data_directory"), upgrade_cwd);

	/*
	 * With -C the program does not load qlog, so it fails unless the setting is configured. Assume
	 * the default then.
	 */
	if (value == NULL)
		return pstrdup("qlog");
	return value;
}

/*
 * Return the working directory of pg_upgrade, or "/" if it is unknown. This server has changed its
 * own to PGDATA, but has inherited $PWD from the shell that pg_upgrade started it with.
 *
 * Symbolic links in $PWD are resolved, because a ".." in pg_upgrade's paths begins at the real
 * directory.
 */
static char *
old_find_upgrade_cwd(void)
{
	const char *recorded = getenv("PWD");
	char		real[PATH_MAX];

	if (recorded == NULL)
		return pstrdup("/");
	return pstrdup(realpath(recorded, real) != NULL ? real : recorded);
}

/*
 * Read a cluster's system identifier, with which pg_control begins in all versions of PostgreSQL.
 * Returns 0 on failure.
 */
static uint64
old_system_identifier(const char *pgdata)
{
	FILE	   *file = AllocateFile(psprintf("%s/global/pg_control", pgdata), PG_BINARY_R);
	uint64		system = 0;

	if (file != NULL && fread(&system, sizeof(system), 1, file) != 1)
		system = 0;
	if (file != NULL)
		FreeFile(file);
	return system;
}

/*
 * Read the files that describe the old data directory, which is open as `root`. Its ids go into
 * *identity, and the paths of its journal and checkpoint into old->sites. *is_current is set to
 * whether the directory has all queue work of the old cluster. The result only says whether the
 * files could be read.
 */
static QcStatus
old_examine(const QcIoPosix *root, QlogOldCluster *old, QcIdentity *identity, bool *is_current, QcError *err)
{
	QlogLastStop stop;
	uint64_t	stashed = 0;
	bool		has_stash;
	QcStatus	status = qc_dir_read_ids(&root->io, identity, err);

	if (status == QC_OK)
		status = qc_sites_read(&root->io, &old->sites, err);
	if (status == QC_OK)
		status = qc_stash_bytes(&root->io, &stashed, err);
	if (status != QC_OK)
		return status;

	/*
	 * The directory must be the old cluster's. Also, its stash must be empty: that holds WAL
	 * records which redo has saved, and which may not have been applied to the queues.
	 */
	has_stash = stashed > 0 || faccessat(root->root, QC_LEGACY_STASH_PATH, F_OK, 0) == 0;
	*is_current = !has_stash && identity->system_identifier == old_system_identifier(old->pgdata);

	/*
	 * It must also be from the cluster's last clean stop. A next_xid of 0 means that the server
	 * was running, or has crashed.
	 */
	status = qlog_last_stop_read(&root->io, &stop, err);
	if (status == QC_OK && (stop.next_xid == 0 || qlog_last_stop_is_outdated(&stop)))
		*is_current = false;

	/* Versions before 1.2 do not record their stops. */
	return status == QC_MISSING ? QC_OK : status;
}

/*
 * Fill *old with the paths of the cluster that pg_upgrade is reading, and check that its queues
 * can be upgraded. Returns false if that cluster has no data directory of qlog and had no queues.
 * Raises an error if the directory is missing or may be incomplete.
 */
bool
qlog_old_cluster_find(QlogOldCluster *old)
{
	const char *upgrade_cwd = old_find_upgrade_cwd();
	bool		is_current = false;
	QcIdentity	identity = {0};
	QcIoPosix	root;
	QcError		err;
	QcStatus	status;

	/* Find the old PGDATA, and from there qlog's data directory. */
	old->pgdata = old_find_pgdata(upgrade_cwd);
	old->setting = old_find_setting(old->pgdata, upgrade_cwd);
	old->directory = old_path_from(old->pgdata, old->setting);

	/* The old cluster may itself come from an upgrade whose queues are still staged. */
	if (qlog_witness_awaits_queues(old->pgdata) && access(psprintf("%s/" QLOG_HANDOVER_FILE, old->pgdata), F_OK) == 0)
		old_refuse("The old cluster has not yet taken over the queues from its own upgrade.");

	/* A missing directory is fine only if the old PGDATA has no record of any queues. */
	if (access(psprintf("%s/IDENTITY", old->directory), F_OK) != 0)
	{
		if (errno != ENOENT || qlog_witness_queues(old->pgdata) > 0)
			old_refuse(psprintf("The file \"%s/IDENTITY\" cannot be found.", old->directory));
		return false;
	}

	/* Check that the directory is from the old cluster's last clean stop. */
	errno = qc_io_posix_open(&root, old->directory);
	if (errno != 0)
		ereport(ERROR, (errcode_for_file_access(), errmsg("could not open directory \"%s\": %m", old->directory)));
	status = old_examine(&root, old, &identity, &is_current, &err);
	qc_io_posix_close(&root);
	if (status != QC_OK)
		qlog_report(ERROR, &err, "could not examine the directory of the old cluster");
	if (!is_current)
		old_refuse(psprintf("The directory \"%s\" is not from a clean stop at the end of the old cluster's last run.", old->directory));

	/*
	 * A separate journal or checkpoint directory (a site) must still belong to the data directory.
	 * A trial upgrade of a copy, with the same path for the site, would have taken it over.
	 */
	for (QcSite site = 0; site < QC_SITES; site++)
		if (old->sites.path[site][0] != '\0' && !qlog_place_belongs_to(old->sites.path[site], site, &identity))
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("the queues of the old cluster cannot be upgraded"),
					 errdetail("Its directory \"%s\" is missing, or another cluster has used it since.", old->sites.path[site]),
					 errhint("Mount that directory, or restore the old cluster with all its directories. In a rehearsal, give \"%s\" another path.",
							 qlog_place_kinds[site].setting)));
	return true;
}
