/*
 * devices.c
 *		Finding the file systems that hold the parts of the data directory (devices.h).
 *
 * The paths come from the settings. A start is refused if those differ from the directory's layout.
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

		strlcpy(path, site[0] != '\0' ? site : qlog_directory(), MAXPGPATH);
	}
}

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

dev_t
qlog_part_device(QlogPart part)
{
	char		path[MAXPGPATH];

	qlog_part_directory(part, path);
	return qlog_disk_device(path);
}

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
