/*
 * text_file.h
 *		Small text files of "key = value" lines: IDENTITY, LANES, SHARDS, SITES, FLOOR, the marker.
 *
 * The first line is "format_version = <number>". After it each key appears exactly once, and
 * nothing else is allowed. The files are read whole and replaced atomically.
 */
#ifndef QC_DIR_TEXT_FILE_H
#define QC_DIR_TEXT_FILE_H

#include "core/base/error.h"
#include "core/base/io.h"

#define QC_TEXT_VERSION 1		/* of all files but IDENTITY, which has the directory's */
#define QC_TEXT_VALUE	1024	/* longest value, terminator included */
#define QC_TEXT_MAX		4096	/* longest file */

/* A key that the caller expects, and the value that was read for it. */
typedef struct QcTextField
{
	const char *key;
	bool		seen;
	char		value[QC_TEXT_VALUE];
} QcTextField;

/*
 * Read a file into the fields, which must be zeroed except for their keys. Return QC_MISSING if
 * the file does not exist, QC_DAMAGED if a key is missing, repeated or unknown, QC_VERSION if the
 * format is newer, or QC_LIMIT if the file exceeds QC_TEXT_MAX.
 */
extern QcStatus qc_text_read(const QcIo *io, const char *path, QcTextField *fields, int nfields, QcError *err);

/*
 * The same for a file of any version up to `newest`, whose keys depend on *version: the caller
 * judges which of the fields must have been seen.
 */
extern QcStatus qc_text_read_versioned(const QcIo *io, const char *path, uint32_t newest, uint32_t *version,
									   QcTextField *fields, int nfields, QcError *err);

/* Replace the file with the version line followed by `lines`, each of which ends in a newline. */
extern QcStatus qc_text_write(const QcIo *io, const char *path, const char *lines, QcError *err);

/* Parse an unsigned decimal number. Return false on overflow or any other character. */
extern bool qc_text_number(const char *text, uint64_t *value);

/* Report a malformed text file as QC_DAMAGED. */
extern QcStatus qc_text_damaged(const char *path, QcError *err);

/* For optional files: turn QC_MISSING into QC_OK, clear the error and set *missing. */
extern QcStatus qc_text_or_missing(QcStatus status, bool *missing, QcError *err);

#endif							/* QC_DIR_TEXT_FILE_H */
