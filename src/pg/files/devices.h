/*
 * devices.h
 *		The parts of the data directory, and the file systems that hold them.
 *
 * A part is a directory that lasts as long as the data directory, so it may lie on a device of its
 * own. A site gets there by its setting, and any other part by being a mount point. The log of a
 * single queue is no part, because it is removed with its queue.
 *
 * Each call asks the kernel afresh, so there is no cache that could go stale. Nothing here
 * allocates memory, takes a lock or raises an error, so a critical section may call it.
 */
#ifndef QLOG_FILES_DEVICES_H
#define QLOG_FILES_DEVICES_H

#include "postgres.h"

#include <sys/stat.h>

#include "core/dir/dir.h"

/* The number of a part. Shared log n is QLOG_PART_LOG_0 + n. */
typedef int QlogPart;

#define QLOG_PART_NONE			(-1)
#define QLOG_PART_DATA			0
#define QLOG_PART_JOURNAL		1	/* the sites */
#define QLOG_PART_CHECKPOINT	2
#define QLOG_PART_LOGS			3	/* the parent of the logs */
#define QLOG_PART_LOG_0			4	/* the system log, unless it is in a site */
#define QLOG_PARTS_MAX			(QLOG_PART_LOG_0 + 1 + QC_SHARDS_MAX)

/* The distinct devices, in the order of their first parts. That of the data directory is the first. */
typedef struct QlogDevices
{
	int			count;
	dev_t		device[QLOG_PARTS_MAX];
	QlogPart	first_part[QLOG_PARTS_MAX];
} QlogDevices;

/* Return the number of parts. */
extern int	qlog_part_count(void);

/* Write the absolute path of a part. A site that is not set has that of the data directory. */
extern void qlog_part_directory(QlogPart part, char path[MAXPGPATH]);

/* Return the part's setting, or else its quoted path, for a message. It is valid until the next call. */
extern const char *qlog_part_name(QlogPart part);

extern dev_t qlog_part_device(QlogPart part);

/* Return the device of a path, or of its nearest existing ancestor; 0 if unknown. */
extern dev_t qlog_disk_device(const char *path);

/* Return the first part on a device, or QLOG_PART_NONE. */
extern QlogPart qlog_device_first_part(dev_t device);

extern void qlog_devices_list(QlogDevices *devices);

#endif							/* QLOG_FILES_DEVICES_H */
