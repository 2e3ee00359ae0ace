/*
 * spool.c
 *		The temporary file of a restore (spool.h).
 *
 * The file is a row of blocks, each of which begins with its size. In a block, each message is an aligned bytea. That
 * begins with a big-endian key, so that PostgreSQL's sort of byteas puts the messages in order.
 */
#include "pg/dump/spool.h"

#include "catalog/pg_operator.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "port/pg_bswap.h"
#include "utils/wait_event.h"

#include "pg/base/compat.h"

#define BLOCK_BYTES (256 * 1024)
#define BLOCK_HEAD	((int) sizeof(int32))

/* The beginning of a message. The name of its partition, its deliveries, their reasons and its frame follow. */
typedef struct SpooledHead
{
	uint32		queue;			/* these four are big-endian */
	uint32		state;
	uint64		due;
	uint64		ordinal;
	uint32		partition_len;
	uint32		ndeliveries;
} SpooledHead;

void
qlog_spool_begin(QlogSpool *spool)
{
	*spool = (QlogSpool) {0};
	initStringInfo(&spool->block);
	spool->block.len = BLOCK_HEAD;
}

void
qlog_spool_close(QlogSpool *spool)
{
	if (spool->file != 0)
		FileClose(spool->file);
	spool->file = 0;
}

/* Append the block to the file, and begin the next. */
static void
spool_write_block(QlogSpool *spool)
{
	StringInfo	block = &spool->block;

	if (spool->file == 0)
		spool->file = OpenTemporaryFile( /* interXact */ true);
	memcpy(block->data, &block->len, BLOCK_HEAD);
	if (FileWrite(spool->file, block->data, block->len, spool->size, WAIT_EVENT_BUFFILE_WRITE) != block->len)
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not write the restored messages to a temporary file: %m")));
	spool->size += block->len;
	block->len = BLOCK_HEAD;
}

static void
spool_read_bytes(const QlogSpool *spool, void *to, int len, off_t offset)
{
	if (FileRead(spool->file, to, len, offset, WAIT_EVENT_BUFFILE_READ) != len)
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not read the restored messages from a temporary file: %m")));
}

void
qlog_spool_add(QlogSpool *spool, const QlogSpooled *message)
{
	StringInfo	block = &spool->block;
	SpooledHead head = {.partition_len = message->partition.len, .ndeliveries = message->ndeliveries};
	size_t		deliveries_size = message->ndeliveries * sizeof(QlogSpooledDelivery);
	size_t		size = VARHDRSZ + sizeof(head) + head.partition_len + deliveries_size + qc_frame_size(&message->frame);
	char	   *at;
	QcWriter	w;

	Assert(message->due >= 0 && message->ordinal >= 0);
	head.queue = pg_hton32(message->queue);
	head.state = pg_hton32(message->state);
	head.due = pg_hton64(message->due);
	head.ordinal = pg_hton64(message->ordinal);
	for (int i = 0; i < message->ndeliveries; i++)
		size += message->deliveries[i].reason.len;

	enlargeStringInfo(block, (int) INTALIGN(size));
	at = block->data + block->len;
	SET_VARSIZE(at, size);
	qc_writer_init(&w, VARDATA(at), size - VARHDRSZ);
	qc_put_bytes(&w, &head, sizeof(head));
	qc_put_bytes(&w, message->partition.text, head.partition_len);
	qc_put_bytes(&w, message->deliveries, deliveries_size);
	for (int i = 0; i < message->ndeliveries; i++)
		qc_put_bytes(&w, message->deliveries[i].reason.bytes, message->deliveries[i].reason.len);
	qc_frame_put(&w, &message->frame);
	memset(at + size, 0, INTALIGN(size) - size);
	block->len += (int) INTALIGN(size);
	if (block->len >= BLOCK_BYTES)
		spool_write_block(spool);
}

/* Give the sort those messages of a block that belong to one of the queues. */
static void
spool_sort_block(const StringInfoData *block, const Bitmapset *queues, Tuplesortstate *sort)
{
	for (char *at = block->data + BLOCK_HEAD; at < block->data + block->len; at += INTALIGN(VARSIZE(at)))
	{
		SpooledHead head;

		memcpy(&head, VARDATA(at), sizeof(head));
		if (bms_is_member((int) pg_ntoh32(head.queue), queues))
			tuplesort_putdatum(sort, PointerGetDatum(at), false);
	}
}

Tuplesortstate *
qlog_spool_sort(QlogSpool *spool, const Bitmapset *queues)
{
	Tuplesortstate *sort = tuplesort_begin_datum(BYTEAOID, ByteaLessOperator, InvalidOid, false, work_mem, NULL, TUPLESORT_NONE);
	StringInfo	block = &spool->block;

	/* The messages go to the sort in their order, because they are mostly sorted already. */
	if (spool->file == 0)
		spool_sort_block(block, queues, sort);
	else
		spool_write_block(spool);

	/* Each block was made in this buffer, and so fits into it. */
	for (off_t offset = 0; offset < spool->size; offset += block->len)
	{
		CHECK_FOR_INTERRUPTS();
		spool_read_bytes(spool, &block->len, BLOCK_HEAD, offset);
		spool_read_bytes(spool, block->data, block->len, offset);
		spool_sort_block(block, queues, sort);
	}
	qlog_spool_close(spool);
	tuplesort_performsort(sort);
	return sort;
}

bool
qlog_spool_next(Tuplesortstate *sort, QlogSpooled *message)
{
	Datum		value;
	bool		null;
	SpooledHead head;
	size_t		deliveries_size;
	QcReader	r;

	if (!QLOG_SORTED_DATUM(sort, &value, &null))
		return false;
	memcpy(&head, VARDATA(DatumGetPointer(value)), sizeof(head));
	message->queue = pg_ntoh32(head.queue);
	message->state = pg_ntoh32(head.state);
	message->due = (int64) pg_ntoh64(head.due);
	message->ordinal = (int64) pg_ntoh64(head.ordinal);
	message->ndeliveries = (uint8) head.ndeliveries;
	deliveries_size = head.ndeliveries * sizeof(QlogSpooledDelivery);

	message->partition = (QlogName) {VARDATA(DatumGetPointer(value)) + sizeof(head), (uint16) head.partition_len};
	memcpy(message->deliveries, &message->partition.text[head.partition_len], deliveries_size);
	qc_reader_init(&r, VARDATA(DatumGetPointer(value)), VARSIZE(DatumGetPointer(value)) - VARHDRSZ);
	(void) qc_get_bytes(&r, sizeof(head) + head.partition_len + deliveries_size);
	for (int i = 0; i < message->ndeliveries; i++)
		message->deliveries[i].reason.bytes = qc_get_bytes(&r, message->deliveries[i].reason.len);
	if (qc_frame_get(&r, &message->frame, NULL) != QC_OK)
		elog(ERROR, "a restored message is damaged in its temporary file");
	return true;
}
