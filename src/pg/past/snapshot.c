/*
 * snapshot.c
 *		Copying the inventory and the buffer of one moment (snapshot.h).
 */
#include "pg/past/snapshot.h"

#include "datatype/timestamp.h"
#include "miscadmin.h"

QlogPastSnapshot
qlog_past_snapshot(void)
{
	for (;;)
	{
		QlogBufferFigures figures;
		QlogPastSnapshot snapshot = {.inventory = qlog_archive_inventory(&figures), .horizon = qlog_past_horizon()};

		snapshot.len = figures.head - figures.tail;
		snapshot.records = palloc(snapshot.len);
		if (figures.lost.queues != 0)
			qc_past_inventory_add_gap(snapshot.inventory, figures.lost, USECS_PER_MINUTE);
		if (snapshot.len == 0 || qlog_buffer_copy(snapshot.records, figures.tail, snapshot.len))
			return snapshot;
		pfree(snapshot.inventory);
		pfree(snapshot.records);
		CHECK_FOR_INTERRUPTS();
	}
}

void
qlog_past_snapshot_read(const QlogPastSnapshot *snapshot, QlogBufferedReader reader)
{
	qlog_buffered_read(&reader, snapshot->records, snapshot->len);
	if (reader.nlost > 0)
		qc_past_inventory_add_gap(snapshot->inventory, reader.lost, USECS_PER_MINUTE);
}

bool
qlog_past_file_has_gone(const QcPastFile *file)
{
	QcPastInventory *now = qlog_archive_inventory(NULL);
	bool		has_gone = qc_past_inventory_find(now, file->number) == NULL;

	pfree(now);
	return has_gone;
}
