/*
 * test_stock.c
 *		Stocks of credits: when they open, what closes them, and that they keep nothing from others.
 */
#include "core/apply/alter.h"
#include "core/apply/repair.h"
#include "core/apply/sweep.h"
#include "core/state/stock.h"
#include "core/state/succession.h"
#include "machine.h"
#include "staging.h"
#include "unit.h"

#define SEGMENT (64u << 20)

static Machine m;
static QcQueue *queue;
static uint64_t last;

/* Build the plan of one message, and take its credit as the server does. */
static QcStatus
credit(uint64_t partition, size_t size)
{
	QcLack		lack;
	QcExtend	extend;

	stage_clear();
	stage_push(partition, 1, 0, 1, size);
	CHECK_U64(build(0, 0, SEGMENT), QC_OK);
	m.ring->written = m.ring->head;
	if (qc_plan_credit_from_stock(m.st, m.ring, &plan, &last))
		return QC_OK;
	return qc_plan_credit(m.st, m.ring, &plan, SEGMENT, &lack, &extend, &m.err);
}

static void
commit(void)
{
	qc_plan_sequence(m.st, m.ring, &plan, SEGMENT, m.now, m.monotonic);
	machine_settle(&m, QC_AT(m.st, QcUnsettled, plan.unsettled), true);
}

/* Push n messages, and return the number of credits that came from a stock. */
static uint32_t
push(uint64_t partition, size_t size, uint32_t n)
{
	uint32_t	stocked = 0;

	while (n-- > 0 && CHECK_U64(credit(partition, size), QC_OK))
	{
		stocked += plan.stocked;
		commit();
	}
	return stocked;
}

/* Begin with a full stock for partition 101. */
static void
begin(void)
{
	machine_begin(&m);
	machine_queue(&m, 1, NULL);
	queue = qc_queue_by_id(m.st, 1);
	last = 0;
	CHECK_U64(push(101, 40, 2), 0);
	CHECK_U64(queue->pins, QC_STOCK_CREDITS);
}

/* After a recall, no credit of any kind is left. */
static void
end(void)
{
	(void) qc_stocks_recall(m.st, NULL);
	for (int i = 0; i < QC_CLASS_COUNT; i++)
		CHECK_U64(m.st->mem.pools[i].ncredited, 0);
	CHECK(m.st->npins == 0 && qc_log_by_id(m.st, 1)->credit == 0);
	CHECK(queue == NULL || (queue->stocked_bytes == 0 && queue->credited_bytes == 0));
	machine_end(&m);
	stage_clear();
}

static void
define(QcEffectKind kind, const void *fixed)
{
	machine_op_effect(&m, kind, fixed, NULL, 0, 0);
	machine_settle(&m, machine_log(&m, 900, false, NULL), true);
}

static void
alter(uint8_t flags, int64_t max_bytes)
{
	uint8_t		bytes[QC_OPTIONS_ENCODED_MAX];
	QcQueueAlter effect = {.queue = 1, .flags = flags, .name = {.bytes = (const uint8_t *) "q", .len = 1}};
	QcOptions	options = queue->options;
	QcWriter	w;

	options.value[QC_OPT_MAX_BYTES] = max_bytes;
	options.set |= 1u << QC_OPT_MAX_BYTES;
	qc_writer_init(&w, bytes, sizeof(bytes));
	qc_options_put(&w, &options);
	effect.options = (QcStr) {.bytes = bytes, .len = (uint16_t) w.len};
	define(QC_EFFECT_QUEUE_ALTER, &effect);
}

/* A stock never runs dry, grows with the records, and takes no harm from a rollback. */
static void
test_steady(void)
{
	begin();
	CHECK_U64(push(101, 40, 500), 500);
	CHECK_U64(push(101, 2000, 5), 4);
	CHECK_U64(push(101, QC_STOCK_RECORD_MAX, 5), 0);
	CHECK(credit(101, 40) == QC_OK && plan.stocked);
	qc_plan_uncredit(m.st, &plan);
	CHECK_U64(queue->visible, 512);
	end();
}

/* Another partition gets the place only after the first has been quiet for long. */
static void
test_same_place(void)
{
	begin();
	machine_partition(&m, 1, 101 + QC_STOCKS, "other", QC_SIDE_NONE);
	CHECK_U64(push(101 + QC_STOCKS, 40, 5), 0);
	CHECK_U64(push(101, 40, 1), 1);
	m.st->seq += 20000;
	CHECK_U64(push(101 + QC_STOCKS, 40, 5), 3);
	CHECK_U64(push(101, 40, 5), 0);
	end();
}

/* A push with an earlier credit commits and cannot reopen the stock. The next push is refused. */
static void
test_refusals(void)
{
	static const QcStatus refusals[] = {QC_PAUSED, QC_OVERFLOW, QC_DAMAGED, QC_RETRY, QC_BUSY, QC_NOTFOUND};

	for (int i = 0; i < 6; i++)
	{
		begin();
		CHECK(credit(101, 40) == QC_OK && plan.stocked);
		if (refusals[i] == QC_PAUSED)
			alter(QC_QUEUE_NO_PUSH, QC_FOREVER);
		else if (refusals[i] == QC_OVERFLOW)
			alter(0, 1);
		else if (refusals[i] == QC_DAMAGED)
			CHECK(qc_queue_damage(m.st, queue, 1, 100));
		else if (refusals[i] == QC_RETRY)
			qc_handover_set(m.st, queue, QC_HANDOVER_FROZEN);
		else if (refusals[i] == QC_BUSY)
			qc_alter_mark_changing(m.st, 1, true);
		else
			define(QC_EFFECT_QUEUE_DROP, &(QcQueueDrop) {.queue = 1});
		plan.refills = true;
		commit();
		CHECK_U64(credit(101, 40), refusals[i]);
		(void) qc_queue_sweep(m.st, 1000);
		queue = qc_queue_by_id(m.st, 1);
		CHECK((queue == NULL) == (refusals[i] == QC_NOTFOUND));
		end();
	}
}

/* A new max_bytes counts a credit that was taken, and none of the unused ones. */
static void
test_max_bytes(void)
{
	QcStatus	status;

	begin();
	CHECK_U64(credit(101, 40), QC_OK);
	alter(0, 3 * plan.records[0].size);
	machine_op_push(&m, 101, 1, 1);
	CHECK(machine_log(&m, 0, false, &status) == NULL && status == QC_OVERFLOW);
	qc_plan_uncredit(m.st, &plan);
	CHECK_U64(push(101, 40, 1), 0);
	CHECK_U64(credit(101, 40), QC_OVERFLOW);
	end();
}

/* A group that appears after the credit gets its cursor and the message. */
static void
test_new_group(void)
{
	QcGroupCreate create = {.group = 1, .queue = 1, .start = QC_START_NEW, .name = {.bytes = (const uint8_t *) "g", .len = 1}};

	begin();
	CHECK(credit(101, 40) == QC_OK && plan.stocked);
	define(QC_EFFECT_GROUP_CREATE, &create);
	CHECK_U64(m.st->credited_cursors, 1);
	commit();
	CHECK_U64(push(101, 40, 3), 2);
	CHECK_U64(qc_group_by_id(m.st, queue, 1)->nready, 4);
	end();
}

/* A push that needs the last room in the log, or the last objects, gets them from the stock. */
static void
test_scarce(void)
{
	QcLog	   *log;
	uint32_t	n = 0;

	begin();
	while (qc_mem_credit(&m.st->mem, QC_CLASS_PENDING, 1, QC_URGENCY_ADDS))
		n++;
	CHECK_U64(push(101, QC_STOCK_RECORD_MAX, 1), 0);
	CHECK_U64(queue->pins, 0);
	qc_mem_uncredit(&m.st->mem, QC_CLASS_PENDING, n);
	end();

	begin();
	log = qc_log_by_id(m.st, 1);
	log->allocated = log->last_allocated = log->tail + log->credit;
	CHECK_U64(push(101, QC_STOCK_RECORD_MAX, 1), 0);
	while (credit(101, 40) == QC_OK)
		commit();
	CHECK(log->file == 1 && log->allocated - log->tail < plan.records[0].size);
	end();
}

int
main(void)
{
	UNIT_RUN(test_steady);
	UNIT_RUN(test_same_place);
	UNIT_RUN(test_refusals);
	UNIT_RUN(test_max_bytes);
	UNIT_RUN(test_new_group);
	UNIT_RUN(test_scarce);
	return unit_end();
}
