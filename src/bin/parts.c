/*
 * parts.c
 *		For --verify: comparing the parts that an entry has in several logs, after all were read.
 *
 * A stub that contradicts its whole entry is damage. A part that is missing after the first record
 * of its log is damage if its seq was known to be durable and is above the low-water mark. If the
 * seq was not durable, a crash explains the gap, and recovery cuts there. A part that would
 * precede the log's first record may have been reclaimed. Only the checkpoint knows, so that entry
 * is merely reported as incomplete.
 */
#include "bin/qlog_dump.h"

#include <stdlib.h>
#include <string.h>

#include "core/base/array.h"
#include "core/base/assertion.h"
#include "core/format/entry.h"

/* The records of one entry in one log. They end with the whole entry, a stub or a solo record. */
typedef struct Part
{
	uint64_t	seq;
	uint64_t	log;
	uint64_t	digest;			/* of the entry's payload */
	uint32_t	len;			/* of the entry's payload */
	uint32_t	copies;
	uint32_t	records;		/* message records of the seq in this log */
	bool		whole;
	bool		solo;
	size_t		shares_at;		/* of a whole entry: its shares in the pool */
	uint32_t	nshares;
} Part;

/* The part that a whole entry expects in one of its logs. */
typedef struct Share
{
	uint64_t	log;
	uint64_t	records;		/* message records that its append effects name */
} Share;

/* The point at which the surviving records of a log begin. */
typedef struct LogStart
{
	uint64_t	log;
	bool		reclaimed;		/* its first file is gone */
	uint64_t	first_seq;		/* 0 = no record */
} LogStart;

/* Everything collected from the logs so far. The last element of `logs` is being read. */
struct DumpParts
{
	Part	   *parts;
	uint32_t	nparts;
	uint32_t	parts_cap;
	Share	   *shares;
	uint32_t	nshares;
	uint32_t	shares_cap;
	LogStart   *logs;
	uint32_t	nlogs;
	uint32_t	logs_cap;
	uint64_t	current_seq;	/* entry whose message records were added last */
	uint32_t	current_records;
	uint64_t	durable_seq;	/* the largest that any entry states */
	uint64_t	last_seq;
	bool		no_memory;
};

DumpParts *
dump_parts_create(void)
{
	return calloc(1, sizeof(DumpParts));
}

void
dump_parts_free(DumpParts *parts)
{
	if (parts == NULL)
		return;
	free(parts->parts);
	free(parts->shares);
	free(parts->logs);
	free(parts);
}

/* Make room for one more element. Once memory has run out, this always returns false. */
static bool
parts_grow(DumpParts *parts, void *array, uint32_t count, uint32_t *cap, size_t element)
{
	if (qc_array_grow(array, cap, count + 1, element, NULL) != QC_OK)
		parts->no_memory = true;
	return !parts->no_memory;
}

void
dump_parts_log(DumpParts *parts, uint64_t log, bool reclaimed)
{

	parts->current_seq = 0;
	parts->current_records = 0;
	if (!parts_grow(parts, &parts->logs, parts->nlogs, &parts->logs_cap, sizeof(LogStart)))
		return;
	parts->logs[parts->nlogs++] = (LogStart)
	{
		.log = log, .reclaimed = reclaimed
	};
}

/* Record, for each log of a whole entry, how many message records its append effects name. */
static void
parts_add_shares(DumpParts *parts, Part *part, const QcEntry *entry)
{
	part->shares_at = parts->nshares;
	part->nshares = entry->nlogs;
	for (uint32_t i = 0; i < entry->nlogs; i++)
	{
		uint64_t	log = qc_entry_log(entry, i);
		uint64_t	records = 0;
		QcReader	effects = entry->effects;
		QcEffect	effect;

		while (qc_effect_get(&effects, &effect, NULL) == QC_OK)
		{
			if (effect.kind == QC_EFFECT_APPEND && effect.u.append.log == log)
				records += effect.u.append.records;
		}
		if (!parts_grow(parts, &parts->shares, parts->nshares, &parts->shares_cap, sizeof(Share)))
			return;
		parts->shares[parts->nshares].log = log;
		parts->shares[parts->nshares++].records = records;
	}
}

static void
parts_note_durable(DumpParts *parts, uint64_t durable_seq)
{
	if (durable_seq > parts->durable_seq)
		parts->durable_seq = durable_seq;
}

/*
 * Fill *part from a record that ends a part: a solo record, a whole entry or a stub. Return false
 * for any other record and for an undecodable entry.
 */
static bool
parts_from_record(DumpParts *parts, const QcRecord *record, Part *part)
{
	QcEntry		entry;

	switch (record->kind)
	{
		case QC_KIND_SOLO:
			parts_note_durable(parts, record->durable_seq);
			part->solo = true;
			return true;
		case QC_KIND_ENTRY:
			if (qc_entry_decode(record->payload, record->payload_len, &entry, NULL) != QC_OK)
				return false;
			parts_note_durable(parts, entry.durable_seq);
			part->whole = true;
			part->copies = record->copies;
			part->len = record->payload_len;
			part->digest = qc_digest(record->payload, record->payload_len);
			parts_add_shares(parts, part, &entry);
			return true;
		case QC_KIND_STUB:
			part->copies = record->copies;
			part->digest = qc_load_u64(record->payload);
			part->len = qc_load_u32(record->payload + 8);
			return true;
		case QC_KIND_MESSAGES:
		case QC_KIND_PAD:
			break;
	}
	return false;
}

void
dump_parts_add(DumpParts *parts, const QcRecord *record)
{
	Part		part = {.seq = record->seq};

	qc_assert(parts->no_memory || parts->nlogs > 0);
	if (parts->no_memory || record->kind == QC_KIND_PAD)
		return;
	if (record->seq > parts->last_seq)
		parts->last_seq = record->seq;
	if (record->seq != parts->current_seq)
		parts->current_records = 0;
	if (parts->logs[parts->nlogs - 1].first_seq == 0)
		parts->logs[parts->nlogs - 1].first_seq = record->seq;
	parts->current_seq = record->seq;
	parts->current_records += record->kind == QC_KIND_MESSAGES;
	if (!parts_from_record(parts, record, &part) || parts->no_memory)
		return;
	part.log = parts->logs[parts->nlogs - 1].log;
	part.records = parts->current_records;
	if (!parts_grow(parts, &parts->parts, parts->nparts, &parts->parts_cap, sizeof(Part)))
		return;
	parts->parts[parts->nparts++] = part;
}

/* ---- comparing ---- */

static int
parts_order_by_seq(const void *a, const void *b)
{
	const Part *left = a;
	const Part *right = b;

	if (left->seq != right->seq)
		return left->seq < right->seq ? -1 : 1;
	if (left->log != right->log)
		return left->log < right->log ? -1 : 1;
	return 0;
}

static const Part *
parts_lookup(const DumpParts *parts, uint64_t seq, uint64_t log)
{
	Part		key = {.seq = seq, .log = log};

	return bsearch(&key, parts->parts, parts->nparts, sizeof(Part), parts_order_by_seq);
}

static const LogStart *
parts_find_log(const DumpParts *parts, uint64_t log)
{
	for (size_t i = 0; i < parts->nlogs; i++)
	{
		if (parts->logs[i].log == log)
			return &parts->logs[i];
	}
	return NULL;
}

/* Report an entry that lacks something in a log. This does not count as damage. */
static void
parts_print_incomplete(Dump *dump, const Part *part, uint64_t log, const char *reason)
{
	DumpRow    *row = &dump->row;

	if (dump->options.quiet)
		return;
	dump_row_begin(row, "incomplete");
	dump_row_u64(row, "seq", part->seq);
	dump_row_u64(row, "log", log);
	dump_row_word(row, "reason", reason);
	dump_row_end(row);
}

static void
parts_report_damage(Dump *dump, uint64_t seq, uint64_t log, const char *what)
{
	char		path[48];
	char		reason[160];

	(void) snprintf(path, sizeof(path), "q%llu", (unsigned long long) log);
	(void) snprintf(reason, sizeof(reason), "entry %llu: %s", (unsigned long long) seq, what);
	dump_damage(dump, &dump->total, path, UINT64_MAX, 0, reason);
}

/*
 * Report that a whole entry has no part in one of its logs. That is damage if the entry was
 * durable and the part cannot have been reclaimed; otherwise the entry is incomplete.
 */
static void
parts_judge_missing(Dump *dump, const Part *whole, uint64_t log)
{
	const DumpParts *parts = dump->parts;
	const LogStart *start = parts_find_log(parts, log);

	qc_assert(whole->whole);
	/* The log may have gone with its queue, or the part may be below the low-water mark. */
	if (start == NULL || whole->seq <= dump->low_water)
		return;
	if (whole->seq <= parts->durable_seq &&
		(!start->reclaimed || (start->first_seq != 0 && start->first_seq <= whole->seq)))
		parts_report_damage(dump, whole->seq, log, "its part was durable and is not there");
	else
		parts_print_incomplete(dump, whole, log, "part is missing");
}

/* Check that each log of a whole entry has a matching part with all its message records. */
static void
parts_judge_entry(Dump *dump, const Part *whole)
{
	const DumpParts *parts = dump->parts;

	qc_assert(whole->whole);
	for (uint32_t i = 0; i < whole->nshares; i++)
	{
		const Share *share = &parts->shares[whole->shares_at + i];
		const Part *part = parts_lookup(parts, whole->seq, share->log);

		if (part == NULL)
			parts_judge_missing(dump, whole, share->log);
		else if (part->solo || part->copies != whole->copies || part->len != whole->len ||
				 part->digest != whole->digest)
			parts_report_damage(dump, whole->seq, share->log, "its part here is of another entry");
		else if (part->records < share->records && whole->seq > dump->low_water)
			parts_print_incomplete(dump, whole, share->log, "message records are missing");
	}
}

/*
 * Report a stub without a whole entry, unless the entry is old enough to have been reclaimed. The
 * whole entry is in the lowest log, so it sorts before its stubs.
 */
static void
parts_judge_stub(Dump *dump, const Part *stub)
{
	const DumpParts *parts = dump->parts;

	qc_assert(!stub->whole && !stub->solo);
	for (const Part *p = stub; p >= parts->parts && p->seq == stub->seq; p--)
	{
		if (p->whole)
			return;
	}
	if (stub->seq > parts->durable_seq && stub->seq > dump->low_water)
		parts_print_incomplete(dump, stub, stub->log, "the whole entry of this stub is missing");
}

void
dump_parts_compare(Dump *dump)
{
	DumpParts  *parts = dump->parts;

	if (parts->no_memory)
	{
		QcError		err;

		(void) qc_error_set(&err, QC_FULL, "out of memory: logs were not compared with each other");
		dump_fail(dump, &err);
		return;
	}
	if (parts->nparts > 0)
		qsort(parts->parts, parts->nparts, sizeof(Part), parts_order_by_seq);
	for (size_t i = 0; i < parts->nparts; i++)
	{
		if (parts->parts[i].whole)
			parts_judge_entry(dump, &parts->parts[i]);
		else if (!parts->parts[i].solo)
			parts_judge_stub(dump, &parts->parts[i]);
	}
	if (parts->last_seq < parts->durable_seq)
		parts_report_damage(dump, parts->durable_seq, 0, "it was durable and no record of it is left");
}
