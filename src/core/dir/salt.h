/*
 * salt.h
 *		Salts of log files, which keep the bytes of a message from passing for a record.
 *
 * After damage the next record is searched byte by byte, and producers choose the bytes of
 * messages. A record's checksum is therefore XORed with a salt per file that producers do not
 * know. A copied or forged record inside a message then has a wrong checksum. Records in the WAL
 * and in plans are unsalted until they are put into a file.
 *
 * The salt is derived from the log id, the file id and the directory id, which is a strong random
 * number that SQL does not show. The file header holds a copy for tools. If the header is damaged,
 * the salt can be derived again.
 *
 * The salt is the checksum of the directory id, the log id and the file id (u64 each), or 1 if that is 0.
 */
#ifndef QC_DIR_SALT_H
#define QC_DIR_SALT_H

#include "core/dir/file_cache.h"
#include "core/format/record.h"

/* Derive the salt of a new file. It is 0, which means no salt, only if directory_id is 0. */
extern uint64_t qc_file_salt(uint64_t directory_id, uint64_t log, uint64_t file);

/* Get the salt of a log file that holds a record. It is cached with the file's handle. */
extern QcStatus qc_files_salt(QcFiles *files, uint64_t log, uint64_t file, uint64_t *salt, QcError *err);

typedef enum QcFileOwner
{
	QC_OWNER_THIS_LOG,			/* the header has the derived salt, or none */
	QC_OWNER_FOREIGN,			/* the header and a record agree on another salt */
	QC_OWNER_UNKNOWN			/* the header is damaged, or no record confirms it */
} QcFileOwner;

/* Find out whether a file belongs to the log in whose directory it lies. *salt is that of its header. */
extern QcStatus qc_files_owner(QcFiles *files, uint64_t log, uint64_t file, QcFileOwner *owner, uint64_t *salt,
							   QcError *err);

/* Decode a record that was read from this file, under the file's salt (see qc_record_decode). */
extern QcStatus qc_files_decode(QcFiles *files, uint64_t log, uint64_t file, const uint8_t *buf,
								size_t avail, QcRecord *record, QcError *err);

#endif							/* QC_DIR_SALT_H */
