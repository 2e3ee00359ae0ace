/*
 * following.c
 *		The file that marks a standby's directory until its promotion is complete.
 */
#include "core/dir/following.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "core/base/assertion.h"
#include "core/dir/stash_segments.h"
#include "core/dir/text_file.h"
#include "core/dir/whole_file.h"
#include "core/format/walrec.h"

QcStatus
qc_following_read(const QcIo *io, bool *exists, QcFollowing *seqs, QcError *err)
{
	QcTextField fields[2] = {{.key = "vouched_seq"}, {.key = "used_seq"}};
	bool		missing = false;
	char		bytes[QC_TEXT_MAX];
	size_t		len = 0;
	QcStatus	status = qc_text_or_missing(qc_dir_read_file(io, QC_FOLLOWING_PATH, bytes, sizeof(bytes), &len, err), &missing, err);

	*exists = !missing;
	seqs->vouched = seqs->used = 0;
	if (status != QC_OK || len == 0)
		return status;
	status = qc_text_read(io, QC_FOLLOWING_PATH, fields, 2, err);
	if (status == QC_OK && qc_text_number(fields[0].value, &seqs->vouched) && qc_text_number(fields[1].value, &seqs->used))
		return QC_OK;

	/*
	 * A damaged file counts as the empty one of a new standby. If that makes a start cut too much,
	 * it finds the gap.
	 */
	seqs->vouched = seqs->used = 0;
	return status == QC_DAMAGED ? QC_OK : status;
}

QcStatus
qc_following_write(const QcIo *io, QcFollowing seqs, QcError *err)
{
	char		line[96];

	(void) snprintf(line, sizeof(line), "vouched_seq = %" PRIu64 "\nused_seq = %" PRIu64 "\n", seqs.vouched, seqs.used);
	return qc_text_write(io, QC_FOLLOWING_PATH, line, err);
}

QcStatus
qc_following_remove(const QcIo *io, QcError *err)
{
	int			rc = io->unlink(io->context, QC_FOLLOWING_PATH);

	if (rc == 0)
		return qc_dir_sync_parent(io, QC_FOLLOWING_PATH, err);
	return rc == ENOENT ? QC_OK : qc_error_sys(err, rc, QC_FOLLOWING_PATH, "could not remove file");
}

QcStatus
qc_following_origin(const QcIo *io, uint64_t limit, uint64_t *directory, QcError *err)
{
	QcStashReader reader = {.io = io};
	QcStashRecord record;
	QcWalEntry	wal;
	QcStatus	status = qc_stash_next(&reader, limit, &record, err);

	qc_assert(limit > 0);
	if (status == QC_OK)
		status = qc_wal_decode(record.kind, record.body, record.body_len, &wal, err);
	if (status == QC_OK && (record.kind != QC_WAL_EPOCH || wal.seq != 1))
		status = qc_error_set(err, QC_GAP, "the WAL has queue work, but this server has no copy of its data directory");
	if (status == QC_OK)
		*directory = wal.directory;
	free(reader.bytes);
	return status;
}
