/*
 * walrec.c
 *		Bodies of the resource manager's WAL records, and records of the stash file.
 *
 * Works on memory only and checks structure, not meaning: whose directory, epoch and seq a
 * record names is judged by recovery.  Called by the joint commit path, redo, recovery and tools.
 */
#include "core/format/walrec.h"

#include <assert.h>

#include "core/base/assertion.h"
#include "core/base/hash_inline.h"
#include "core/format/entry.h"

/* A WAL record is either carried or referenced, never both or neither. */
static bool
walrec_flags_valid(uint16_t flags)
{
	return flags == QC_ENTRY_CARRIED || flags == QC_ENTRY_REFERENCED;
}

/* Write the head of the short form, from its flags on. */
static void
walrec_put_solo(QcWriter *w, const QcWalEntry *entry, uint16_t flags)
{
	assert(qc_wal_solo_fits(entry->log, entry->seq, entry->previous));
	qc_put_u16(w, (uint16_t) (flags | QC_WALREC_SOLO | (entry->xid != 0 ? QC_WALREC_JOINT : 0)));
	qc_put_u64(w, entry->epoch);
	qc_put_u32(w, entry->log);
	qc_put_u16(w, (uint16_t) (entry->previous == 0 ? 0 : entry->seq - entry->previous));
	if (entry->xid == 0)
		return;
	qc_put_u64(w, entry->directory);
	qc_put_u64(w, entry->xid);
	qc_put_u64(w, entry->durable_seq);
}

void
qc_wal_entry_put(QcWriter *w, const QcWalEntry *entry)
{
	uint16_t	flags = (uint16_t) (entry->flags | (entry->replicated ? QC_WALREC_REPLICATED : 0));

	assert(walrec_flags_valid(entry->flags));
	qc_put_u16(w, QC_WALREC_VERSION);
	if (entry->solo)
	{
		walrec_put_solo(w, entry, flags);
		return;
	}
	qc_put_u16(w, flags);
	qc_put_u64(w, entry->directory);
	qc_put_u64(w, entry->epoch);
	qc_put_u64(w, entry->seq);
	qc_put_u64(w, entry->xid);
	if (entry->replicated)
		qc_put_u64(w, entry->previous);
	if (entry->flags == QC_ENTRY_CARRIED)
		qc_put_u32(w, entry->nparts);
	else
	{
		qc_put_u64(w, entry->digest);
		qc_put_u32(w, entry->entry_len);
	}
}

void
qc_wal_part_put_head(QcWriter *w, uint64_t log, uint32_t record_size)
{
	qc_put_u64(w, log);
	qc_put_u32(w, record_size);
}

void
qc_wal_mark_put(QcWriter *w, const QcWalMark *mark)
{
	qc_put_u16(w, QC_WALREC_VERSION);
	qc_put_u16(w, mark->replicated ? QC_WALREC_REPLICATED : 0);
	qc_put_u64(w, mark->directory);
	qc_put_u64(w, mark->epoch);
	qc_put_u64(w, mark->seq);
	if (mark->replicated)
		qc_put_u64(w, mark->previous);
}

static QcStatus
walrec_check_version(const QcReader *r, uint16_t version, QcError *err)
{
	if (r->bad)
		return qc_error_set(err, QC_DAMAGED, "WAL record is too short");
	if (version != QC_WALREC_VERSION)
		return qc_error_set(err, QC_VERSION, "WAL record has version %u, this program knows %u",
							version, QC_WALREC_VERSION);
	return QC_OK;
}

QcStatus
qc_wal_part_get(QcReader *parts, uint64_t *log, const uint8_t **record, uint32_t *size,
				QcError *err)
{
	uint64_t	record_size;

	if (!parts->bad && qc_reader_left(parts) == 0)
		return QC_END;
	*log = qc_get_u64(parts);
	*size = qc_get_u32(parts);
	*record = qc_get_bytes(parts, *size);
	if (parts->bad)
		return qc_error_set(err, QC_DAMAGED, "part of a carried entry exceeds the WAL record");
	if (qc_record_peek(*record, *size, &record_size, NULL) != QC_OK || record_size != *size)
		return qc_error_set(err, QC_DAMAGED, "part of a carried entry is not one record");
	return QC_OK;
}

/* Check that exactly nparts parts, at least one, fill the rest of a carried entry. */
static QcStatus
walrec_check_parts(const QcWalEntry *entry, QcError *err)
{
	QcReader	parts = entry->parts;
	uint64_t	log;
	const uint8_t *record;
	uint32_t	size;
	uint32_t	seen = 0;
	QcStatus	status;

	qc_assert(entry->flags == QC_ENTRY_CARRIED);
	qc_assert(!parts.bad);
	while ((status = qc_wal_part_get(&parts, &log, &record, &size, err)) == QC_OK)
		seen++;
	if (status != QC_END)
		return status;
	if (seen == 0 || seen != entry->nparts)
		return qc_error_set(err, QC_DAMAGED, "carried entry has %u parts instead of %u", seen,
							entry->nparts);
	return QC_OK;
}

/* Decode the rest of the short form. Its seq is that of its record. */
static QcStatus
walrec_decode_solo(QcReader *r, bool joint, QcWalEntry *entry, QcError *err)
{
	uint16_t	distance;
	uint64_t	size;
	const uint8_t *record;

	qc_assert(entry->solo);
	entry->epoch = qc_get_u64(r);
	entry->log = qc_get_u32(r);
	distance = qc_get_u16(r);
	if (joint)
	{
		entry->directory = qc_get_u64(r);
		entry->xid = qc_get_u64(r);
		entry->durable_seq = qc_get_u64(r);
	}
	entry->nparts = 1;
	entry->parts = *r;
	record = qc_get_bytes(r, QC_RECORD_HEADER_SIZE);
	if (r->bad || entry->flags != QC_ENTRY_CARRIED || qc_record_peek(record, QC_RECORD_HEADER_SIZE, &size, NULL) != QC_OK ||
		size != qc_reader_left(&entry->parts))
		return qc_error_set(err, QC_DAMAGED, "WAL record of a single push is not one record");
	if (joint && entry->xid == 0)
		return qc_error_set(err, QC_DAMAGED, "WAL record of a joint push has no transaction");
	entry->seq = qc_load_u64(record + 12);
	if (distance >= entry->seq)
		return qc_error_set(err, QC_DAMAGED, "WAL record follows an impossible entry");
	entry->previous = distance == 0 ? 0 : entry->seq - distance;
	return QC_OK;
}

void
qc_wal_implied_entry(const QcWalEntry *entry, const QcRecord *messages, uint8_t record[QC_WALREC_IMPLIED_SIZE])
{
	QcAppend	append = {messages->partition, entry->log, messages->first, messages->count, 1};
	QcWriter	w;

	qc_assert(entry->solo && entry->xid != 0);
	qc_writer_init(&w, record + QC_RECORD_HEADER_SIZE, QC_WALREC_IMPLIED_SIZE - QC_RECORD_HEADER_SIZE);
	qc_entry_put_head(&w, QC_ENTRY_CARRIED, entry->durable_seq, entry->xid, &append.log, 1, 1);
	qc_effect_put(&w, QC_EFFECT_APPEND, &append, 0);
	assert(!w.full && w.len == w.cap);
	qc_record_seal_entry(record, w.len, entry->seq, 1, entry->epoch, messages->created_at);
}

QcStatus
qc_wal_entry_decode(const uint8_t *body, size_t len, QcWalEntry *entry, QcError *err)
{
	QcReader	r;
	uint16_t	version;
	bool		joint;
	QcStatus	status;

	memset(entry, 0, sizeof(*entry));
	qc_reader_init(&r, body, len);
	version = qc_get_u16(&r);
	entry->flags = qc_get_u16(&r);
	entry->replicated = (entry->flags & QC_WALREC_REPLICATED) != 0;
	entry->solo = (entry->flags & QC_WALREC_SOLO) != 0;
	joint = entry->solo && (entry->flags & QC_WALREC_JOINT) != 0;
	entry->flags &= (uint16_t) ~(QC_WALREC_REPLICATED | QC_WALREC_SOLO | (joint ? QC_WALREC_JOINT : 0));
	status = walrec_check_version(&r, version, err);
	if (status != QC_OK)
		return status;
	if (!walrec_flags_valid(entry->flags))
		return qc_error_set(err, QC_VERSION, "WAL record has unknown flags 0x%04x", entry->flags);
	if (entry->solo)
		return walrec_decode_solo(&r, joint, entry, err);
	entry->directory = qc_get_u64(&r);
	entry->epoch = qc_get_u64(&r);
	entry->seq = qc_get_u64(&r);
	entry->xid = qc_get_u64(&r);
	entry->previous = entry->replicated ? qc_get_u64(&r) : 0;
	if (entry->flags == QC_ENTRY_REFERENCED)
	{
		entry->digest = qc_get_u64(&r);
		entry->entry_len = qc_get_u32(&r);
	}
	else
		entry->nparts = qc_get_u32(&r);
	if (r.bad)
		return qc_error_set(err, QC_DAMAGED, "WAL record is too short");
	if (entry->flags == QC_ENTRY_REFERENCED)
		return qc_reader_left(&r) == 0 ? QC_OK :
			qc_error_set(err, QC_DAMAGED, "WAL record is too long");
	entry->parts = r;
	return walrec_check_parts(entry, err);
}

QcStatus
qc_wal_mark_decode(const uint8_t *body, size_t len, QcWalMark *mark, QcError *err)
{
	QcReader	r;
	uint16_t	version;
	uint16_t	flags;
	QcStatus	status;

	memset(mark, 0, sizeof(*mark));
	qc_reader_init(&r, body, len);
	version = qc_get_u16(&r);
	flags = qc_get_u16(&r);
	status = walrec_check_version(&r, version, err);
	if (status != QC_OK)
		return status;
	mark->replicated = flags == QC_WALREC_REPLICATED;
	if (flags != 0 && !mark->replicated)
		return qc_error_set(err, QC_VERSION, "WAL record has unknown flags 0x%04x", flags);
	mark->directory = qc_get_u64(&r);
	mark->epoch = qc_get_u64(&r);
	mark->seq = qc_get_u64(&r);
	mark->previous = mark->replicated ? qc_get_u64(&r) : 0;
	if (r.bad || qc_reader_left(&r) != 0)
		return qc_error_set(err, QC_DAMAGED, "WAL record has the wrong length");
	return QC_OK;
}

QcStatus
qc_wal_decode(QcWalKind kind, const uint8_t *body, size_t len, QcWalEntry *entry, QcError *err)
{
	QcWalMark	mark;
	QcStatus	status;

	if (kind != QC_WAL_BARRIER)
		return qc_wal_entry_decode(body, len, entry, err);
	status = qc_wal_mark_decode(body, len, &mark, err);
	*entry = (QcWalEntry)
	{
		.directory = mark.directory, .epoch = mark.epoch, .seq = mark.seq,
		.replicated = mark.replicated, .previous = mark.previous
	};
	return status;
}

/* XXH3_64bits of the head's first 24 bytes followed by the body. */
static uint64_t
walrec_stash_digest(const uint8_t *head, const uint8_t *body, uint32_t body_len)
{
	XXH3_state_t state;

	XXH3_INITSTATE(&state);
	(void) XXH3_64bits_reset(&state);
	(void) XXH3_64bits_update(&state, head, QC_STASH_HEAD_SIZE - 8);
	(void) XXH3_64bits_update(&state, body, body_len);
	return XXH3_64bits_digest(&state);
}

void
qc_stash_put_head(uint8_t head[QC_STASH_HEAD_SIZE], const QcStashRecord *record)
{
	qc_store_u32(head, record->body_len);
	qc_store_u32(head + 4, (uint32_t) record->kind);
	qc_store_u32(head + 8, record->timeline);
	qc_store_u32(head + 12, 0);
	qc_store_u64(head + 16, record->end_lsn);
	qc_store_u64(head + 24, walrec_stash_digest(head, record->body, record->body_len));
}

void
qc_stash_put_field(uint8_t field[QC_STASH_FIELD_SIZE], uint64_t value)
{
	qc_store_u64(field, value);
	qc_store_u64(field + 8, XXH3_64bits(field, 8));
}

/* Read a number of the header; false if its checksum is wrong. */
static bool
walrec_stash_get_field(const uint8_t *field, uint64_t *value)
{
	*value = qc_load_u64(field);
	return qc_load_u64(field + 8) == XXH3_64bits(field, 8);
}

/* The salt is stored twice because no record can be read without it. */
void
qc_stash_put_begin(uint8_t begin[QC_STASH_BEGIN_SIZE], uint64_t salt)
{
	memcpy(begin, QC_STASH_SALTED, QC_STASH_MAGIC_SIZE);
	qc_stash_put_field(begin + QC_STASH_MAGIC_SIZE, salt);
	qc_stash_put_field(begin + QC_STASH_MAGIC_SIZE + QC_STASH_FIELD_SIZE, salt);
	qc_stash_put_field(begin + QC_STASH_SYNCED_AT, 0);
}

size_t
qc_stash_begin(const uint8_t *buf, size_t len, uint64_t *salt)
{
	/* Look for a salt first: one damaged byte can turn one magic into the other. */
	if (len >= QC_STASH_BEGIN_SIZE &&
		(walrec_stash_get_field(buf + QC_STASH_MAGIC_SIZE, salt) ||
		 walrec_stash_get_field(buf + QC_STASH_MAGIC_SIZE + QC_STASH_FIELD_SIZE, salt)))
		return memcmp(buf, QC_STASH_SALTED, QC_STASH_MAGIC_SIZE) == 0 ? QC_STASH_BEGIN_SIZE : 0;
	*salt = 0;
	if (len >= QC_STASH_MAGIC_SIZE && memcmp(buf, QC_STASH_MAGIC, QC_STASH_MAGIC_SIZE) == 0)
		return QC_STASH_MAGIC_SIZE;
	return 0;
}

uint64_t
qc_stash_synced(const uint8_t *buf, size_t len)
{
	uint64_t	synced;

	return len >= QC_STASH_BEGIN_SIZE && walrec_stash_get_field(buf + QC_STASH_SYNCED_AT, &synced) ? synced : 0;
}

size_t
qc_stash_damage_end(const uint8_t *buf, size_t len, size_t at, uint64_t salt)
{
	uint64_t	synced = qc_stash_synced(buf, len);

	qc_assert(at <= len);
	for (size_t i = at + 1; i + QC_STASH_HEAD_SIZE <= len; i++)
	{
		QcStashRecord record;
		size_t		size;

		/* The cheap test comes first: a checksum at every byte would take too long. */
		if (qc_stash_plausible(buf + i, len - i) &&
			qc_stash_get_salted(buf + i, len - i, salt, &record, &size, NULL) == QC_OK)
			return i;
	}
	return at < synced && synced <= len ? len : 0;
}

void
qc_stash_salt(uint8_t head[QC_STASH_HEAD_SIZE], uint64_t salt)
{
	qc_store_u64(head + 24, qc_load_u64(head + 24) ^ salt);
}

static bool
walrec_kind_valid(uint32_t kind)
{
	return kind == QC_WAL_ENTRY || kind == QC_WAL_BARRIER || kind == QC_WAL_EPOCH;
}

bool
qc_stash_plausible(const uint8_t head[QC_STASH_HEAD_SIZE], uint64_t left)
{
	return walrec_kind_valid(qc_load_u32(head + 4)) && qc_load_u32(head + 12) == 0 &&
		left >= QC_STASH_HEAD_SIZE && qc_load_u32(head) <= left - QC_STASH_HEAD_SIZE;
}

QcStatus
qc_stash_get(const uint8_t *buf, size_t avail, QcStashRecord *record, size_t *size, QcError *err)
{
	return qc_stash_get_salted(buf, avail, 0, record, size, err);
}

QcStatus
qc_stash_get_salted(const uint8_t *buf, size_t avail, uint64_t salt, QcStashRecord *record,
					size_t *size, QcError *err)
{
	uint32_t	kind;

	if (avail == 0)
		return QC_END;
	if (avail < QC_STASH_HEAD_SIZE)
		return qc_error_set(err, QC_SHORT, "head of a stash record is cut off");
	memset(record, 0, sizeof(*record));
	record->body_len = qc_load_u32(buf);
	kind = qc_load_u32(buf + 4);
	record->timeline = qc_load_u32(buf + 8);
	record->end_lsn = qc_load_u64(buf + 16);
	record->body = buf + QC_STASH_HEAD_SIZE;
	if (record->body_len > avail - QC_STASH_HEAD_SIZE)
		return qc_error_set(err, QC_SHORT, "body of a stash record is cut off");
	if (qc_load_u64(buf + 24) != (walrec_stash_digest(buf, record->body, record->body_len) ^ salt))
		return qc_error_set(err, QC_DAMAGED, "stash record has a wrong checksum");
	record->kind = (QcWalKind) kind;
	*size = QC_STASH_HEAD_SIZE + (size_t) record->body_len;
	qc_assert(*size <= avail);
	if (qc_load_u32(buf + 12) != 0 || !walrec_kind_valid(kind))
		return qc_error_set(err, QC_VERSION, "stash record has the unknown type 0x%x", kind);
	return QC_OK;
}
