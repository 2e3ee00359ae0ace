/*
 * salt.h
 *		Salts of log files: what keeps the bytes of messages from being taken for records.
 *
 * Where a record should stand and none does, the next one is searched byte by byte, and whoever may push chooses bytes.  So the stored
 * checksum of a record is XORed with a salt of its file that pushers do not know: the image of a record, copied from anywhere or
 * made by hand, has a wrong checksum there.	In the WAL, and in plans, records have no salt; they get that of the file they land in.
 *
 * The salt follows from the directory's id, which is a strong random number that SQL does not show, and from log and file; the
 * header of the file holds it, for tools.	A damaged header hides it from nobody who knows the directory.
 */
#ifndef QC_DIR_SALT_H
#define QC_DIR_SALT_H

#include "core/dir/file_cache.h"
#include "core/format/record.h"

/* The salt of a new file, never 0; but a directory whose id is 0 has none. */
extern uint64_t qc_file_salt(uint64_t directory_id, uint64_t log, uint64_t file);

/* The salt of a log file that holds a record. */
extern QcStatus qc_files_salt(QcFiles *files, uint64_t log, uint64_t file, uint64_t *salt, QcError *err);

/* qc_record_decode of bytes that were read from this file. */
extern QcStatus qc_files_decode(QcFiles *files, uint64_t log, uint64_t file, const uint8_t *buf,
								size_t avail, QcRecord *record, QcError *err);

#endif							/* QC_DIR_SALT_H */
