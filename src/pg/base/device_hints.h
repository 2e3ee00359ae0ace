/*
 * device_hints.h
 *		The advice about devices that errors, findings and checks have in common.
 */
#ifndef QLOG_BASE_DEVICE_HINTS_H
#define QLOG_BASE_DEVICE_HINTS_H

#include "postgres.h"

#include "common/string.h"

#include "core/base/error.h"

#define QLOG_HINT_MOUNT "If a device with files of qlog is not mounted, mount it and restart the server."

#define QLOG_HINT_READ_ONLY \
	"The file system is read-only. Look for errors of its device in the kernel's log. " \
	"Then stop the server, check the file system, and mount it for writing."

#define QLOG_HINT_SWAPPED \
	"Devices may be mounted in each other's places. Stop the server, put each log back in its own directory, " \
	"and start the server. No log has been changed."

/* Was a start refused because it found a file of another log (core/recover/placement.c)? */
static inline bool
qlog_is_misplaced_log(const QcError *err)
{
	return err->code == QC_FOREIGN && pg_str_endswith(err->file, ".qlog");
}

#endif							/* QLOG_BASE_DEVICE_HINTS_H */
