/*
 * change.h
 *		The WAL record that repeats a change of the history's files on standbys and in redo.
 *
 *		u64		XXH3_64 of the rest of this head, by which redo knows the record under any id of the resource manager
 *		u8		QcPastChangeKind
 *		u8		the series of the file
 *		u64		its number
 *		u32		the offset in it
 *		bytes	what is written there, or the whole inventory
 */
#ifndef QC_PAST_CHANGE_H
#define QC_PAST_CHANGE_H

#include "core/past/inventory.h"

#define QC_WAL_PAST			0x40	/* the type of the record, beside those of QcWalKind */
#define QC_PAST_CHANGE_HEAD 22

typedef enum QcPastChangeKind
{
	QC_CHANGE_BLOCKS,
	QC_CHANGE_FILTER,
	QC_CHANGE_INVENTORY,		/* the files that it does not list are deleted */
	QC_CHANGE_KINDS
} QcPastChangeKind;

/* A change. The bytes are borrowed. */
typedef struct QcPastChange
{
	uint8_t		kind;
	uint8_t		series;
	uint32_t	offset;
	uint64_t	number;
	const uint8_t *bytes;
	size_t		len;
} QcPastChange;

extern void qc_past_change_put(uint8_t head[QC_PAST_CHANGE_HEAD], const QcPastChange *change);

/* Decode the body of a record. Returns false if it is no such change. */
extern bool qc_past_change_get(const uint8_t *body, size_t len, QcPastChange *change);

#endif							/* QC_PAST_CHANGE_H */
