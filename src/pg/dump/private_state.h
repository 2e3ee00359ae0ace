/*
 * private_state.h
 *		A copy of the state as a dump's snapshot sees it, in the memory of the dumping backend (doc/internals/protocol.md, D2).
 *
 * It is made as in a start, from a snapshot of the checkpoint and from the logs up to the cut. No file of qlog is
 * written, and the copy needs no lock. Its partitions sleep in a temporary store.
 *
 * A failure must not cost the dump its tables, so these functions return a status. QC_FULL means that the machine lacks
 * memory, and QC_NOSPACE that it lacks disk space.
 */
#ifndef QLOG_DUMP_PRIVATE_STATE_H
#define QLOG_DUMP_PRIVATE_STATE_H

#include "pg/files/dumps.h"

#include "core/checkpoint/evict.h"
#include "core/read/scan.h"
#include "store/store.h"

/* Ids in ascending order. */
typedef struct QlogIds
{
	uint64	   *ids;
	size_t		n;
	size_t		cap;
} QlogIds;

/* The copy and its resources. The caller uses the first two fields. */
typedef struct QlogPrivateState
{
	QcState    *st;
	QcScan		scan;

	Size		size;			/* of the state's mapping */
	QcFiles		files;
	QsStore    *store;
	QcSleepHost host;
	QlogIds		queues;			/* of this database, while the rows are read */
	QlogIds		partitions;
	QcWriter	rows;			/* on their way to the store */
	int64		measure_at;		/* monotonic: when the free memory is next looked at */
	MemoryContextCallback release;
} QlogPrivateState;

/* Prepare a zeroed struct of the current memory context for scans. Its resources are released with that context. */
extern void qlog_private_init(QlogPrivateState *copy);

/* Make the copy, with the queues of this database alone. */
extern QcStatus qlog_private_replay(QlogPrivateState *copy, QlogDumpRange range, QcError *err);

/* Begin copy->scan at the start of a log, and end it. */
extern QcStatus qlog_private_begin_scan(QlogPrivateState *copy, uint64 log, QcError *err);
extern void qlog_private_end_scan(QlogPrivateState *copy);

#endif							/* QLOG_DUMP_PRIVATE_STATE_H */
