/*
 * table_restore.c
 *		Restoring a queue whose messages several tables of a dump bring (table_restore.h).
 */
#include "pg/dump/table_restore.h"

#include "access/xact.h"
#include "common/hashfn.h"
#include "utils/hsearch.h"
#include "utils/memutils.h"

#include "pg/catalog/restore.h"
#include "pg/dump/table_dump.h"

#define MARKS_MIN	16
#define MARKS_MAX	10000000	/* of one restore; they take 240 MB */

/* The hashes of a restored message. */
typedef struct Mark
{
	uint64		id;
	uint64		payload;
	uint32		partition;
	uint32		matched;		/* in the first of equal marks: the rows that have repeated them */
} Mark;

typedef int (*MarkOrder) (const void *a, const void *b);

/* What the restore has brought to one queue. */
typedef struct RestoredQueue
{
	char		name[QLOG_NAME_MAX + 1];
	Oid			first;			/* the first table with rows */
	Oid			source;			/* the table whose messages are marked, or InvalidOid */
	Mark	   *marks;
	uint32		nmarks;
	uint32		room;

	/* The table that brings rows now. With --inserts, it has a statement for each. */
	Oid			current;
	MarkOrder	order;			/* by which the marks are sorted for it, or NULL */
	bool		is_covered;		/* by the source, so its rows may be skipped */
	bool		has_skipped;
	bool		has_pushed;
} RestoredQueue;

/* The last restore of this session. */
static struct
{
	MemoryContext memory;
	uint64		number;			/* see qlog_restore_number */
	HTAB	   *queues;			/* of RestoredQueue */
	List	   *tables;			/* for qlog_table_covers_rival */
	uint32		nmarks;
	SubTransactionId marked_in; /* the highest one of this transaction that has added a mark */
}			restored;

static void
restore_forget_marks(void)
{
	HASH_SEQ_STATUS scan;
	RestoredQueue *queue;

	hash_seq_init(&scan, restored.queues);
	while ((queue = hash_seq_search(&scan)) != NULL)
		queue->nmarks = 0;
}

/* A prepared transaction may still be rolled back. */
static void
restore_on_xact(XactEvent event, void *arg)
{
	(void) arg;
	if (event != XACT_EVENT_COMMIT && event != XACT_EVENT_ABORT && event != XACT_EVENT_PREPARE)
		return;
	if (event != XACT_EVENT_COMMIT && restored.marked_in != InvalidSubTransactionId)
		restore_forget_marks();
	restored.marked_in = InvalidSubTransactionId;
}

static void
restore_on_subxact(SubXactEvent event, SubTransactionId own, SubTransactionId parent, void *arg)
{
	(void) parent;
	(void) arg;
	if (event == SUBXACT_EVENT_ABORT_SUB && restored.marked_in >= own)
		restore_forget_marks();
}

/* Forget the last restore. A dump defines all tables before its first row, so they are listed only once. */
static void
restore_start(void)
{
	HASHCTL		control = {.keysize = QLOG_NAME_MAX + 1, .entrysize = sizeof(RestoredQueue)};

	if (restored.memory == NULL)
	{
		RegisterXactCallback(restore_on_xact, NULL);
		RegisterSubXactCallback(restore_on_subxact, NULL);
		restored.memory = AllocSetContextCreate(TopMemoryContext, "qlog restored messages", ALLOCSET_DEFAULT_SIZES);
	}
	restored.queues = NULL;
	restored.nmarks = 0;
	restored.marked_in = InvalidSubTransactionId;
	MemoryContextReset(restored.memory);
	restored.number = qlog_restore_number();
	restored.tables = qlog_table_list_loadable(restored.memory);
	control.hcxt = restored.memory;
	restored.queues = hash_create("qlog restored queues", 16, &control, HASH_ELEM | HASH_STRINGS | HASH_CONTEXT);
}

/* Return the entry of a queue, and make the table its current one. */
static RestoredQueue *
restore_queue(Oid table, QlogName name)
{
	RestoredQueue fresh = {.first = table};
	RestoredQueue *queue;
	bool		found;

	if (restored.queues == NULL || restored.number != qlog_restore_number())
		restore_start();
	memcpy(fresh.name, name.text, name.len);
	queue = hash_search(restored.queues, fresh.name, HASH_ENTER, &found);
	if (!found)
		*queue = fresh;
	if (queue->current == table)
		return queue;
	queue->current = table;
	queue->order = NULL;
	queue->has_skipped = false;
	queue->has_pushed = false;
	if (queue->nmarks == 0)
		queue->source = qlog_table_covers_rival(restored.tables, table, queue->name) ? table : InvalidOid;
	queue->is_covered = queue->nmarks > 0 && queue->source != table && qlog_table_covers(queue->source, table);
	return queue;
}

bool
qlog_restored_begin(Oid table, QlogName name)
{
	const RestoredQueue *queue = restore_queue(table, name);

	return queue->first != table || queue->source == table;
}

static Mark
restore_mark(const QlogRestoredRow *row)
{
	Mark		mark = {0};

	if (row->id != NULL)
		mark.id = hash_bytes_extended(row->id, QC_ID_SIZE, 0);
	mark.payload = hash_bytes_extended((const unsigned char *) row->payload, (int) row->payload_len, 0);
	mark.partition = hash_bytes((const unsigned char *) row->partition.text, (int) row->partition.len);
	return mark;
}

static int
restore_compare(uint64 a, uint64 b)
{
	return (a > b) - (a < b);
}

static int
restore_by_id(const void *a, const void *b)
{
	return restore_compare(((const Mark *) a)->id, ((const Mark *) b)->id);
}

static int
restore_by_payload(const void *a, const void *b)
{
	return restore_compare(((const Mark *) a)->payload, ((const Mark *) b)->payload);
}

static int
restore_by_payload_and_partition(const void *a, const void *b)
{
	int			order = restore_by_payload(a, b);

	return order != 0 ? order : restore_compare(((const Mark *) a)->partition, ((const Mark *) b)->partition);
}

/* Find a mark equal to `wanted` that no row of the current table has repeated yet, and use it up. */
static bool
restore_use_mark(RestoredQueue *queue, const Mark *wanted)
{
	uint32		first = 0;
	uint32		next;

	for (uint32 end = queue->nmarks; first < end;)
	{
		uint32		middle = (first + end) / 2;

		if (queue->order(&queue->marks[middle], wanted) < 0)
			first = middle + 1;
		else
			end = middle;
	}
	next = first < queue->nmarks ? first + queue->marks[first].matched : first;
	if (next >= queue->nmarks || queue->order(&queue->marks[next], wanted) != 0)
		return false;
	queue->marks[first].matched++;
	return true;
}

/* Does a row of the current table repeat a marked message? */
static bool
restore_repeats(RestoredQueue *queue, const QlogRestoredRow *row)
{
	MarkOrder	by_content = row->has_partition ? restore_by_payload_and_partition : restore_by_payload;
	MarkOrder	order = row->id != NULL ? restore_by_id : by_content;
	Mark		wanted = restore_mark(row);

	/* A dedup id says more than a payload, and the push looks at it. */
	if (queue->nmarks == 0 || !queue->is_covered || (row->id == NULL && row->has_dedup_id))
		return false;
	if (queue->order == NULL)
	{
		qsort(queue->marks, queue->nmarks, sizeof(Mark), order);
		for (uint32 i = 0; i < queue->nmarks; i++)
			queue->marks[i].matched = 0;
		queue->order = order;
	}

	/* In a dump, all rows of a table have an id or none has. */
	return order == queue->order && restore_use_mark(queue, &wanted);
}

bool
qlog_restored_skips(Oid table, QlogName name, const QlogRestoredRow *row)
{
	RestoredQueue *queue = restore_queue(table, name);

	if (queue->first == table)
		return false;
	if (!restore_repeats(queue, row))
	{
		if (!queue->has_pushed)
			qlog_table_warn_of_copies(name, queue->first, table);
		queue->has_pushed = true;
		return false;
	}
	if (!queue->has_skipped)
		ereport(WARNING,
				(errmsg("rows of table %s are skipped, because the dump has the messages of queue \"%.*s\" more than once",
						qlog_table_name(table), QLOG_NAME(name)),
				 errdetail("Table %s has restored these messages already.", qlog_table_name(queue->source)),
				 errhint("Leave out the rows of further tables with pg_dump --exclude-table-data.")));
	queue->has_skipped = true;
	return true;
}

void
qlog_restored_note(Oid table, QlogName name, const QlogRestoredRow *row)
{
	RestoredQueue *queue = restore_queue(table, name);

	if (queue->source != table || row->id == NULL || restored.nmarks == MARKS_MAX)
		return;
	if (queue->nmarks == queue->room)
	{
		uint32		room = Min(Max(2 * queue->room, MARKS_MIN), MARKS_MAX);

		if (queue->marks == NULL)
			queue->marks = MemoryContextAlloc(restored.memory, room * sizeof(Mark));
		else
			queue->marks = repalloc(queue->marks, room * sizeof(Mark));
		queue->room = room;
	}
	queue->marks[queue->nmarks++] = restore_mark(row);
	restored.nmarks++;
	restored.marked_in = Max(restored.marked_in, GetCurrentSubTransactionId());
}
