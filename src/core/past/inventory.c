/*
 * inventory.c
 *		Encoding and changing the inventory of the history (inventory.h).
 */
#include "core/past/inventory.h"

#include <assert.h>
#include <inttypes.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <xxhash.h>

#include "core/past/varint.h"

#define MAGIC		"QPI1"
#define MAGIC_SIZE	4
#define HEAD_SIZE	(MAGIC_SIZE + 8)

static const char *const series_names[QC_SERIES] = {"rows", "busy", "texts", "totals"};

/* The name of each cause of a gap, and what it leaves incomplete. */
static const struct
{
	const char *name;
	bool		lacks_rows;
	bool		lacks_totals;
}			causes[] = {
#define CAUSE_ROW(NAME, name, rows, totals) {name, rows, totals},
	QC_GAP_CAUSE_LIST(CAUSE_ROW)
#undef CAUSE_ROW
};

void
qc_past_file_name(char *name, size_t size, const QcPastFile *file)
{
	assert(file->series < QC_SERIES);
	snprintf(name, size, "%s.%" PRIu64, series_names[file->series], file->number);
}

/* Only the one spelling of a name counts, so the name is written again and compared. */
bool
qc_past_file_parse(const char *name, QcPastFile *file)
{
	const char *dot = strchr(name, '.');
	char		spelled[32];

	for (uint8_t series = 0; dot != NULL && series < QC_SERIES; series++)
	{
		*file = (QcPastFile) {.number = strtoull(dot + 1, NULL, 10), .series = series};
		qc_past_file_name(spelled, sizeof(spelled), file);
		if (strcmp(spelled, name) == 0)
			return true;
	}
	return false;
}

const char *
qc_gap_cause_name(QcGapCause cause)
{
	assert(cause < QC_GAP_CAUSES);
	return causes[cause].name;
}

bool
qc_gap_lacks(QcGapCause cause, bool of_totals)
{
	assert(cause < QC_GAP_CAUSES);
	return of_totals ? causes[cause].lacks_totals : causes[cause].lacks_rows;
}

void
qc_past_inventory_copy(QcPastInventory *to, const QcPastInventory *from)
{
	memcpy(to, from, offsetof(QcPastInventory, gaps) + from->ngaps * sizeof(QcPastGap));
	memcpy(to->files, from->files, from->nfiles * sizeof(QcPastFile));
}

/* ---- the file ---- */

static uint8_t *
inventory_put_numbers(uint8_t *at, const uint64_t *numbers, size_t size)
{
	for (size_t i = 0; i < size / sizeof(uint64_t); i++)
		at = qc_varint_put(at, numbers[i]);
	return at;
}

size_t
qc_past_inventory_put(uint8_t out[QC_PAST_INVENTORY_MAX], const QcPastInventory *inventory)
{
	uint64_t	head[] = {inventory->is_stopped, (uint64_t) inventory->saved_at, (uint64_t) inventory->filed_at, (uint64_t) inventory->forgotten,
		inventory->last_number,
		inventory->converted, inventory->tentative, inventory->ngaps, inventory->nfiles};
	uint8_t    *at = inventory_put_numbers(out + HEAD_SIZE, head, sizeof(head));

	for (const QcPastGap *gap = inventory->gaps; gap < inventory->gaps + inventory->ngaps; gap++)
	{
		uint64_t	fields[] = {gap->cause, gap->queues, (uint64_t) gap->since, (uint64_t) gap->until};

		at = inventory_put_numbers(at, fields, sizeof(fields));
	}
	for (const QcPastFile *file = inventory->files; file < inventory->files + inventory->nfiles; file++)
	{
		uint64_t	fields[] = {file->number, (uint64_t) file->opened_at, file->series, file->is_closed, file->bytes, file->counted,
			file->ncells, file->kinds, file->queues, (uint64_t) file->oldest, (uint64_t) file->newest};

		at = inventory_put_numbers(at, fields, sizeof(fields));
	}
	assert(at - out <= QC_PAST_INVENTORY_MAX);
	qc_store_u32(out, qc_load_u32((const uint8_t *) MAGIC));
	qc_store_u64(out + MAGIC_SIZE, XXH3_64bits(out + HEAD_SIZE, (size_t) (at - out) - HEAD_SIZE));
	return (size_t) (at - out);
}

/* Read a number. One above `max` makes the reader bad. */
static uint32_t
inventory_get_up_to(QcReader *r, uint32_t max)
{
	uint64_t	value = qc_varint_get(r);

	r->bad |= value > max;
	return r->bad ? 0 : (uint32_t) value;
}

static void
inventory_get_file(QcReader *r, QcPastFile *file)
{
	file->number = qc_varint_get(r);
	file->opened_at = (int64_t) qc_varint_get(r);
	file->series = (uint8_t) inventory_get_up_to(r, QC_SERIES - 1);
	file->is_closed = inventory_get_up_to(r, 1);
	file->bytes = inventory_get_up_to(r, QC_PAST_FILE_MAX);
	file->counted = inventory_get_up_to(r, file->bytes);
	file->ncells = inventory_get_up_to(r, QC_PAST_FILE_MAX / QC_PAST_CELL_SIZE);
	file->kinds = inventory_get_up_to(r, UINT32_MAX);
	file->queues = qc_varint_get(r);
	file->oldest = (int64_t) qc_varint_get(r);
	file->newest = (int64_t) qc_varint_get(r);
}

bool
qc_past_inventory_get(const uint8_t *bytes, size_t len, QcPastInventory *inventory)
{
	QcReader	r;

	if (len < HEAD_SIZE || memcmp(bytes, MAGIC, MAGIC_SIZE) != 0 || qc_load_u64(bytes + MAGIC_SIZE) != XXH3_64bits(bytes + HEAD_SIZE, len - HEAD_SIZE))
		return false;
	qc_reader_init(&r, bytes + HEAD_SIZE, len - HEAD_SIZE);
	inventory->is_stopped = inventory_get_up_to(&r, 1);
	inventory->saved_at = (int64_t) qc_varint_get(&r);
	inventory->filed_at = (int64_t) qc_varint_get(&r);
	inventory->forgotten = (int64_t) qc_varint_get(&r);
	inventory->last_number = qc_varint_get(&r);
	inventory->converted = qc_varint_get(&r);
	inventory->tentative = qc_varint_get(&r);
	inventory->ngaps = inventory_get_up_to(&r, QC_PAST_GAPS_MAX);
	inventory->nfiles = inventory_get_up_to(&r, QC_PAST_FILES_MAX);
	for (QcPastGap *gap = inventory->gaps; gap < inventory->gaps + inventory->ngaps; gap++)
	{
		gap->cause = (uint8_t) inventory_get_up_to(&r, QC_GAP_CAUSES - 1);
		gap->queues = qc_varint_get(&r);
		gap->since = (int64_t) qc_varint_get(&r);
		gap->until = (int64_t) qc_varint_get(&r);
	}
	for (uint32_t i = 0; i < inventory->nfiles; i++)
		inventory_get_file(&r, &inventory->files[i]);
	return !r.bad && qc_reader_left(&r) == 0;
}

/* ---- changes ---- */

/* The newest files are wanted most often. */
QcPastFile *
qc_past_inventory_find(QcPastInventory *inventory, uint64_t number)
{
	for (uint32_t i = inventory->nfiles; i-- > 0;)
	{
		if (inventory->files[i].number == number)
			return &inventory->files[i];
	}
	return NULL;
}

void
qc_past_inventory_remove(QcPastInventory *inventory, QcPastFile *file)
{
	assert(file >= inventory->files && file < inventory->files + inventory->nfiles);
	inventory->nfiles--;
	memmove(file, file + 1, (size_t) (inventory->files + inventory->nfiles - file) * sizeof(QcPastFile));
}

static QcPastGap
inventory_join_gaps(QcPastGap a, QcPastGap b)
{
	assert(a.cause == b.cause);
	return (QcPastGap) {a.cause, a.queues | b.queues, a.since < b.since ? a.since : b.since, a.until > b.until ? a.until : b.until};
}

/* A full list has more gaps than there are causes, so some two share theirs. */
static void
inventory_make_room_for_gap(QcPastInventory *inventory)
{
	QcPastGap  *first[QC_GAP_CAUSES] = {0};
	QcPastGap  *gap = inventory->gaps;

	for (; first[gap->cause] == NULL; gap++)
		first[gap->cause] = gap;
	*first[gap->cause] = inventory_join_gaps(*first[gap->cause], *gap);
	inventory->ngaps--;
	memmove(gap, gap + 1, (size_t) (inventory->gaps + inventory->ngaps - gap) * sizeof(QcPastGap));
}

void
qc_past_inventory_add_gap(QcPastInventory *inventory, QcPastGap gap, int64_t span)
{
	uint32_t	behind = inventory->ngaps;

	assert(gap.cause < QC_GAP_CAUSES);
	while (behind > 0 && inventory->gaps[behind - 1].cause != gap.cause)
		behind--;
	if (behind > 0)
	{
		QcPastGap	joined = inventory_join_gaps(inventory->gaps[behind - 1], gap);
		int64_t		length;

		if (!ckd_sub(&length, joined.until, joined.since) && length <= span)
		{
			inventory->gaps[behind - 1] = joined;
			return;
		}
	}
	if (inventory->ngaps == QC_PAST_GAPS_MAX)
		inventory_make_room_for_gap(inventory);
	inventory->gaps[inventory->ngaps++] = gap;
}
