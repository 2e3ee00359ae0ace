/*
 * inventory.h
 *		The inventory of the history: its files, and the periods of which it lacks something.
 *
 * The file INVENTORY is replaced whole. It has "QPI1", the u64 XXH3_64 of the rest, and then varints: the fields of
 * QcPastInventory up to `nfiles`, those of each gap, and those of each file, all in the order of their declarations.
 */
#ifndef QC_PAST_INVENTORY_H
#define QC_PAST_INVENTORY_H

#include "core/past/filter.h"

#define QC_PAST_FILES_MAX	2048
#define QC_PAST_GAPS_MAX	256
#define QC_PAST_FILE_MAX	(128 * 1024 * 1024) /* bytes of blocks; no writer comes near it */
#define QC_PAST_INVENTORY_MAX (128 + 100 * QC_PAST_FILES_MAX + 40 * QC_PAST_GAPS_MAX)	/* encoded */
#define QC_PAST_HAS_TRACES	QC_PAST_BIT(31)
#define QC_PAST_ALL_QUEUES	UINT64_MAX

/* All queues share each series of files. Above the size limit, the largest series loses its oldest file. */
typedef enum QcPastSeries
{
	QC_SERIES_ROWS,
	QC_SERIES_BUSY,				/* the everyday rows of busy queues, which must not push out all
								 * others */
	QC_SERIES_TEXTS,			/* a copy of each row that has a text, with that text */
	QC_SERIES_TOTALS,
	QC_SERIES
} QcPastSeries;

/* A file: blocks, and once it is closed perhaps a filter. */
typedef struct QcPastFile
{
	uint64_t	number;			/* it is never used again, even on another timeline */
	int64_t		opened_at;
	uint8_t		series;
	bool		is_closed;
	uint32_t	bytes;			/* of its blocks */
	uint32_t	counted;		/* of these, so many are in the totals */

	/* These are known once it is closed. */
	uint32_t	ncells;
	uint32_t	kinds;			/* QC_PAST_BIT of each, and QC_PAST_HAS_TRACES */
	uint64_t	queues;			/* qc_past_queue_bit of each */
	int64_t		oldest;
	int64_t		newest;
} QcPastFile;

/* CAUSE(NAME, "name in SQL", rows are missing, totals are too low). The place in this list is stored. */
#define QC_GAP_CAUSE_LIST(CAUSE) \
	CAUSE(NOT_BEGUN, "not recorded", true, true) \
	CAUSE(CRASH, "crash", true, true) \
	CAUSE(DROPPED, "dropped", true, true) \
	CAUSE(UNREADABLE, "unreadable", true, true) \
	CAUSE(UNREADABLE_TOTALS, "unreadable", false, true) \
	CAUSE(EVICTED_ROWS, "evicted", true, false) \
	CAUSE(EVICTED_BUSY, "evicted", true, false) \
	CAUSE(EVICTED_TOTALS, "evicted", false, true) \
	CAUSE(AGED_OUT, "aged out", true, true) \
	CAUSE(SWITCHED_OFF, "not recorded", true, true)

typedef enum QcGapCause
{
#define QC_GAP_CAUSE_ENUM(NAME, name, rows, totals) QC_GAP_##NAME,
	QC_GAP_CAUSE_LIST(QC_GAP_CAUSE_ENUM)
#undef QC_GAP_CAUSE_ENUM
	QC_GAP_CAUSES
} QcGapCause;

/* A period that may lack rows or totals. Both ends belong to it, and either may be infinite. */
typedef struct QcPastGap
{
	uint8_t		cause;
	uint64_t	queues;			/* qc_past_queue_bit of each */
	int64_t		since;
	int64_t		until;
} QcPastGap;

/* Both lists have the oldest entry first. */
typedef struct QcPastInventory
{
	bool		is_stopped;		/* its server has stopped, and has filed all rows before */
	int64_t		saved_at;
	int64_t		filed_at;		/* all older rows were in the files by then */
	int64_t		forgotten;		/* rows up to this time were deleted for their age */
	uint64_t	last_number;	/* of a file */
	uint64_t	converted;		/* the last file of older releases' traces that is converted */
	uint64_t	tentative;		/* files from this number on belong to an unfinished conversion,
								 * unless it is 0 */
	uint32_t	ngaps;
	uint32_t	nfiles;
	QcPastGap	gaps[QC_PAST_GAPS_MAX];
	QcPastFile	files[QC_PAST_FILES_MAX];
} QcPastInventory;

static inline uint64_t
qc_past_file_size(const QcPastFile *file)
{
	return file->bytes + (uint64_t) file->ncells * QC_PAST_CELL_SIZE;
}

/* Write the name of a file, such as "busy.1799971200000000", or take one apart. */
extern void qc_past_file_name(char *name, size_t size, const QcPastFile *file);
extern bool qc_past_file_parse(const char *name, QcPastFile *file);

extern const char *qc_gap_cause_name(QcGapCause cause);
extern bool qc_gap_lacks(QcGapCause cause, bool of_totals);

/* Copy the parts that are in use. */
extern void qc_past_inventory_copy(QcPastInventory *to, const QcPastInventory *from);

/* Return the encoded size. */
extern size_t qc_past_inventory_put(uint8_t out[QC_PAST_INVENTORY_MAX], const QcPastInventory *inventory);

/* Returns false if the bytes are damaged. The inventory is then undefined. */
extern bool qc_past_inventory_get(const uint8_t *bytes, size_t len, QcPastInventory *inventory);

/* Return the file with this number, or NULL. */
extern QcPastFile *qc_past_inventory_find(QcPastInventory *inventory, uint64_t number);

/* Take a file out. Later ones move. */
extern void qc_past_inventory_remove(QcPastInventory *inventory, QcPastFile *file);

/*
 * Add a gap. It joins the last one of its cause if they would span at most `span` together. If the list is full,
 * the oldest two of one cause are joined.
 */
extern void qc_past_inventory_add_gap(QcPastInventory *inventory, QcPastGap gap, int64_t span);

#endif							/* QC_PAST_INVENTORY_H */
