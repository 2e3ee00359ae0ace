/*
 * salt.c
 *		Salts of log files (contract in salt.h).
 */
#include "core/dir/salt.h"

#include "core/base/assertion.h"
#include "core/base/hash_inline.h"

#define CHECKED_FROM	12		/* first byte of a record that its checksum covers */

uint64_t
qc_file_salt(uint64_t directory_id, uint64_t log, uint64_t file)
{
	uint8_t		bytes[24];
	uint64_t	salt;

	if (directory_id == 0)
		return 0;
	qc_store_u64(bytes, directory_id);
	qc_store_u64(bytes + 8, log);
	qc_store_u64(bytes + 16, file);
	salt = qc_digest(bytes, sizeof(bytes));
	return salt != 0 ? salt : 1;
}

/*
 * Compute the salt that would make the checksum of the record at *at correct, and move *at behind
 * it. The record is read in pieces, to avoid an allocation. Returns QC_END if no whole record is there.
 */
static QcStatus
salt_of_record(QcFiles *files, uint64_t log, uint64_t file, uint64_t *at, uint64_t *salt, QcError *err)
{
	uint8_t		buf[4096];
	uint64_t	left;
	size_t		done;
	XXH3_state_t state;
	QcStatus	status = qc_files_read(files, log, file, *at, buf, QC_RECORD_HEADER_SIZE, err);

	if (status != QC_OK)
		return status == QC_SHORT ? QC_END : status;
	if (qc_record_peek(buf, QC_RECORD_HEADER_SIZE, &left, NULL) != QC_OK)
		return QC_END;
	*salt = qc_load_u64(buf + 4);
	XXH3_INITSTATE(&state);
	(void) XXH3_64bits_reset(&state);
	qc_assert(left > CHECKED_FROM);
	*at += CHECKED_FROM;
	for (left -= CHECKED_FROM; left > 0; *at += done, left -= done)
	{
		done = left < sizeof(buf) ? (size_t) left : sizeof(buf);
		status = qc_files_read(files, log, file, *at, buf, done, err);
		if (status != QC_OK)
			return status == QC_SHORT ? QC_END : status;
		(void) XXH3_64bits_update(&state, buf, done);
	}
	*salt ^= XXH3_64bits_digest(&state);
	return QC_OK;
}

/*
 * Determine the salt of a log file. The header is trusted if its magic is correct and its salt is
 * plausible, that is 0 or the one derived from the directory id. Otherwise the first record
 * decides among these two and the header's value, and the derived salt is the fallback.
 *
 * *final is set if the file holds a record. Until then the salt must not be cached, because the
 * header is rewritten along with the first record.
 */
static QcStatus
salt_find(QcFiles *files, uint64_t log, uint64_t file, uint64_t *salt, bool *final, QcError *err)
{
	uint64_t	derived = qc_file_salt(files->directory_id, log, file);
	uint8_t		bytes[QC_FILE_HEADER_SIZE + 4];
	QcFileHeader header;
	uint64_t	at = QC_FILE_HEADER_SIZE;
	uint64_t	first;
	QcStatus	status = qc_files_read(files, log, file, 0, bytes, sizeof(bytes), err);

	/* A file that is cut within the length of its first record still has a header. */
	if (status == QC_SHORT)
	{
		memset(bytes, 0, sizeof(bytes));
		status = qc_files_read(files, log, file, 0, bytes, QC_FILE_HEADER_SIZE, err);
	}
	if (status != QC_OK)
		return status;
	*salt = qc_load_u64(bytes + 24);
	*final = qc_load_u32(bytes + QC_FILE_HEADER_SIZE) != 0;
	if (qc_file_header_decode(bytes, sizeof(bytes), &header, NULL) == QC_OK &&
		(derived == 0 || *salt == derived || *salt == 0))
		return QC_OK;
	if (salt_of_record(files, log, file, &at, &first, NULL) == QC_OK && (first == derived || first == 0 || first == *salt))
		*salt = first;
	else if (derived != 0)
		*salt = derived;
	return QC_OK;
}

QcStatus
qc_files_salt(QcFiles *files, uint64_t log, uint64_t file, uint64_t *salt, QcError *err)
{
	QcOpenFile *slot = qc_files_slot(files, log, file);
	bool		final;
	QcStatus	status;

	qc_assert(file != 0);
	if (slot != NULL && slot->salted)
	{
		*salt = slot->salt;
		return QC_OK;
	}
	status = salt_find(files, log, file, salt, &final, err);
	slot = qc_files_slot(files, log, file);
	if (status == QC_OK && final && slot != NULL)
	{
		qc_assert(!slot->salted);
		slot->salted = true;
		slot->salt = *salt;
	}
	return status;
}

/*
 * The header has a salt that is not this log's. Let the first intact record decide whether the
 * header is damaged or the file is foreign.
 */
static QcStatus
salt_ask_records(QcFiles *files, uint64_t log, uint64_t file, uint64_t stated, QcFileOwner *owner, QcError *err)
{
	uint64_t	derived = qc_file_salt(files->directory_id, log, file);
	uint64_t	at = QC_FILE_HEADER_SIZE;
	uint64_t	salt;
	QcStatus	status;

	qc_assert(stated != 0 && stated != derived);
	while ((status = salt_of_record(files, log, file, &at, &salt, err)) == QC_OK)
	{
		if (salt == stated)
			*owner = QC_OWNER_FOREIGN;
		if (salt == stated || salt == derived || salt == 0)
			return QC_OK;
	}
	return status == QC_END ? QC_OK : status;
}

QcStatus
qc_files_owner(QcFiles *files, uint64_t log, uint64_t file, QcFileOwner *owner, uint64_t *salt, QcError *err)
{
	uint64_t	derived = qc_file_salt(files->directory_id, log, file);
	uint8_t		bytes[QC_FILE_HEADER_SIZE];
	QcFileHeader header;
	QcStatus	status = qc_files_read(files, log, file, 0, bytes, sizeof(bytes), err);

	*owner = QC_OWNER_UNKNOWN;
	*salt = 0;
	if (status != QC_OK)
		return status == QC_SHORT ? QC_OK : status;
	if (qc_file_header_decode(bytes, sizeof(bytes), &header, NULL) != QC_OK)
		return QC_OK;
	*salt = header.salt;
	if (derived == 0 || header.salt == 0 || header.salt == derived)
	{
		*owner = QC_OWNER_THIS_LOG;
		return QC_OK;
	}

	/* A file of this log that has got the name of another one counts as damage. */
	if (header.salt == qc_file_salt(files->directory_id, log, header.file_id))
		return QC_OK;
	return salt_ask_records(files, log, file, header.salt, owner, err);
}

QcStatus
qc_files_decode(QcFiles *files, uint64_t log, uint64_t file, const uint8_t *buf, size_t avail,
				QcRecord *record, QcError *err)
{
	uint64_t	salt;
	uint64_t	size;
	QcStatus	status = qc_record_peek(buf, avail, &size, err);

	if (status == QC_OK)
		status = qc_files_salt(files, log, file, &salt, err);
	return status == QC_OK ? qc_record_decode_salted(buf, avail, salt, record, err) : status;
}
