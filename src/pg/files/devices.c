/*
 * devices.c
 *		Finding the file systems that hold the parts of the data directory (devices.h).
 *
 * The paths come from the settings. A start is refused if those differ from the directory's layout.
 *
 * A "part" is a directory of qlog that may lie on a file system of its own: the data directory,
 * the journal, the checkpoint, the parent of the logs, or one shared log. The journal and the
 * checkpoint are "sites", which a setting can place outside the data directory.
 */
#include "pg/files/devices.h"

#include "pg/base/settings.h"

/*
 * Count qlog's directories that may each lie on a file system of their own: the fixed ones, log 0,
 * and one log for each shard.
 */
int
qlog_part_count(void)
{
	return QLOG_PART_LOG_0 + 1 + qlog_shards;
}

/* Write the absolute path of a part into `path`. */
void
qlog_part_directory(QlogPart part, char path[MAXPGPATH])
{
	Assert(part >= 0 && part < qlog_part_count());
	if (part >= QLOG_PART_LOG_0)
	{
		char		log[QC_PATH_MAX];

		qc_path_log(log, (QcLayout) qlog_directory_layout, (uint64) (part - QLOG_PART_LOG_0));
		snprintf(path, MAXPGPATH, "%s/%s", qlog_directory(), log);
	}
	else if (part == QLOG_PART_LOGS)
		snprintf(path, MAXPGPATH, "%s/qlog", qlog_directory());
	else if (part == QLOG_PART_DATA)
		strlcpy(path, qlog_directory(), MAXPGPATH);
	else
	{
		const char *site = qlog_site(part == QLOG_PART_JOURNAL ? QC_SITE_JOURNAL : QC_SITE_CHECKPOINT);

		/* A site whose setting is empty lies in the data directory. */
		strlcpy(path, site[0] != '\0' ? site : qlog_directory(), MAXPGPATH);
	}
}

/*
 * Return the name of a part for use in a message: the name of its setting if it has one, and
 * otherwise its quoted path. The result is valid until the next call.
 */
const char *
qlog_part_name(QlogPart part)
{
	static const char *const settings[QLOG_PART_LOGS] = {
		[QLOG_PART_DATA] = "qlog.data_directory",
		[QLOG_PART_JOURNAL] = "qlog.journal_directory",
		[QLOG_PART_CHECKPOINT] = "qlog.checkpoint_directory"
	};
	static char quoted[MAXPGPATH + 2];
	char		path[MAXPGPATH];

	if (part < QLOG_PART_LOGS)
		return settings[part];
	qlog_part_directory(part, path);
	snprintf(quoted, sizeof(quoted), "\"%s\"", path);
	return quoted;
}

/*
 * Return the device of a path, or of its nearest ancestor below the root that exists. Returns 0 if
 * there is none.
 */
dev_t
qlog_disk_device(const char *path)
{
	char		at[MAXPGPATH];
	struct stat st;

	strlcpy(at, path, sizeof(at));
	while (stat(at, &st) != 0)
	{
		char	   *slash = strrchr(at, '/');

		if (slash == NULL || slash == at)
			return 0;
		*slash = '\0';
	}
	return st.st_dev;
}

/* Return the device number of the file system that holds a part, or 0 if it is unknown. */
dev_t
qlog_part_device(QlogPart part)
{
	char		path[MAXPGPATH];

	qlog_part_directory(part, path);
	return qlog_disk_device(path);
}

/* Return the lowest-numbered part that lies on this device, or QLOG_PART_NONE if none does. */
QlogPart
qlog_device_first_part(dev_t device)
{
	for (QlogPart part = 0; part < qlog_part_count(); part++)
	{
		if (qlog_part_device(part) == device)
			return part;
	}
	return QLOG_PART_NONE;
}

/*
 * List the distinct file systems of qlog's directories, each with the first directory that lies on
 * it.
 */
void
qlog_devices_list(QlogDevices *devices)
{
	devices->count = 0;
	for (QlogPart part = 0; part < qlog_part_count(); part++)
	{
		dev_t		device = qlog_part_device(part);
		bool		is_listed = false;

		for (int i = 0; i < devices->count && !is_listed; i++)
			is_listed = devices->device[i] == device;
		if (is_listed)
			continue;
		devices->device[devices->count] = device;
		devices->first_part[devices->count] = part;
		devices->count++;
	}
}
