/*
 * batch.c
 *		Joining rows into columns of text, and reading them again (batch.h).
 */
#include "pg/dump/batch.h"

#define VALUE_SEPARATOR		"\001"
#define COLUMN_SEPARATOR	"\002"

void
qlog_batch_init(QlogDumpRows *rows)
{
	initStringInfo(&rows->text);
	for (int i = 0; i < QLOG_DUMP_COLUMNS; i++)
		initStringInfo(&rows->columns[i]);
}

void
qlog_batch_add(QlogDumpRows *rows, const QlogDumpRow *row)
{
	if (rows->nskipped > 0)
	{
		rows->nskipped--;
		return;
	}
	for (int i = 0; i < QLOG_DUMP_COLUMNS; i++)
	{
		StringInfo	column = &rows->columns[i];
		size_t		size = rows->nwaiting - rows->nseparators[i] + row->lengths[i];

		if (row->lengths[i] == 0)
			continue;
		if (column->len + size >= (size_t) column->maxlen)
			enlargeStringInfo(column, (int) Min(size, PG_INT32_MAX));
		for (; rows->nseparators[i] < rows->nwaiting; rows->nseparators[i]++)
			column->data[column->len++] = *VALUE_SEPARATOR;
		memcpy(column->data + column->len, row->texts[i], row->lengths[i]);
		column->len += (int) row->lengths[i];
		rows->bytes += size;
	}
	rows->nwaiting++;
	rows->count++;
}

void
qlog_batch_add_uncounted(QlogDumpRows *rows, const QlogDumpRow *row)
{
	if (rows->nskipped > 0)
		return;
	qlog_batch_add(rows, row);
	rows->count--;
}

char *
qlog_batch_take(QlogDumpRows *rows)
{
	resetStringInfo(&rows->text);
	for (int i = 0; rows->nwaiting > 0 && i < QLOG_DUMP_COLUMNS; i++)
	{
		if (i > 0)
			appendStringInfoChar(&rows->text, *COLUMN_SEPARATOR);
		appendBinaryStringInfo(&rows->text, rows->columns[i].data, rows->columns[i].len);
		resetStringInfo(&rows->columns[i]);
		rows->nseparators[i] = 0;
	}
	rows->nwaiting = 0;
	rows->bytes = 0;
	return rows->text.data;
}

void
qlog_batch_open(QlogBatchReader *reader, const char *batch)
{
	for (int i = 0; i < QLOG_DUMP_COLUMNS; i++)
	{
		reader->columns[i] = batch;
		batch += strcspn(batch, COLUMN_SEPARATOR);
		batch += *batch != '\0';
	}
}

bool
qlog_batch_read(QlogBatchReader *reader, QlogDumpRow *row)
{
	for (int i = 0; i < QLOG_DUMP_COLUMNS; i++)
	{
		const char *value = reader->columns[i];
		size_t		len = strcspn(value, VALUE_SEPARATOR COLUMN_SEPARATOR);

		row->texts[i] = value;
		row->lengths[i] = len;
		reader->columns[i] += len + (value[len] == *VALUE_SEPARATOR);
	}

	/* Each row has a kind. */
	return row->lengths[QLOG_DUMP_KIND] > 0;
}
