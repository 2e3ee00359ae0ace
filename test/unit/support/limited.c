/*
 * limited.c
 *		A queue with limits (limited.h).
 */
#include "limited.h"

#include <stdio.h>
#include <string.h>

#include "core/checkpoint/rouse.h"
#include "core/checkpoint/sleeper.h"
#include "core/delivery/recheck.h"
#include "core/delivery/standing.h"
#include "core/state/log.h"

/* QcSleepHost.read */
static QcStatus
read_rows(void *context, const uint8_t *prefix, size_t len, QcRowVisitor visit, void *arg, QcError *err)
{
	const Rows *rows = context;
	QcStatus	status = QC_OK;

	for (const Row *row = rows->rows; row < rows->rows + rows->count && status == QC_OK; row++)
	{
		if (row->key_len >= len && memcmp(row->key, prefix, len) == 0)
			status = visit(arg, row->key, row->key_len, row->key + row->key_len, row->value_len, err);
	}
	return status;
}

static const int mode = QC_SLEEP_ALWAYS;
static QcSleepHost host = {.mode = &mode, .read = read_rows};

void
limited_begin(Machine *m, uint32_t keys, uint64_t state_bytes)
{
	machine_begin_small(m, state_bytes);
	machine_queue(m, 1, NULL);
	limited_set(m, QC_OPT_RETRY_LIMIT, -1);
	m->config.max_waiters = LIMITED_PROCESSES;
	host.context = &m->rows;
	limited_crash(m);
	qc_evict_ahead(m->st);
	for (uint32_t key = 1; key < keys; key++)
	{
		char		name[16];

		(void) snprintf(name, sizeof(name), "%u", key);
		machine_partition(m, 1, LIMITED_ID(key), name, QC_SIDE_NONE);
	}
}

QcQueue *
limited_queue(Machine *m)
{
	return qc_queue_by_id(m->st, 1);
}

QcGroup *
limited_group(Machine *m)
{
	return qc_group_by_name(m->st, limited_queue(m), "", 0);
}

QcCursor *
limited_cursor(Machine *m, uint32_t key)
{
	CHECK_U64(qc_rouse_id(m->st, LIMITED_ID(key), &m->err), QC_OK);
	return qc_cursor_of(m->st, qc_partition_by_id(m->st, LIMITED_ID(key)), limited_group(m));
}

void
limited_commit(Machine *m, QcEffectKind kind, const void *fixed, const void *item, size_t size)
{
	machine_op_effect(m, kind, fixed, item, size, item != NULL);
	machine_settle(m, machine_log(m, m->st->seq + 1, false, NULL), true);
}

void
limited_log(Machine *m, QcEffectKind kind, const void *fixed)
{
	machine_op_effect(m, kind, fixed, NULL, 0, 0);
	(void) machine_log(m, 0, true, NULL);
}

void
limited_set(Machine *m, QcOption option, int64_t value)
{
	QcQueueAlter alter = {.queue = 1, .owner = limited_queue(m)->owner, .name = {(const uint8_t *) "queue 1", 7}};
	QcOptions	options = limited_queue(m)->options;
	uint8_t		bytes[QC_OPTIONS_ENCODED_MAX];
	QcWriter	w;

	options.set |= QC_OPTION_BIT(option);
	options.value[option] = value;
	qc_writer_init(&w, bytes, sizeof(bytes));
	qc_options_put(&w, &options);
	alter.options = (QcStr) {bytes, (uint16_t) w.len};
	limited_commit(m, QC_EFFECT_QUEUE_ALTER, &alter, NULL, 0);
	while (limited_queue(m)->recheck != 0)
		qc_recheck_step(m->st, limited_queue(m));
}

LimitedLease
limited_pop(Machine *m, uint32_t key, uint32_t batch)
{
	QcGroup    *group = limited_group(m);
	uint32_t	allowed = qc_pop_allowance(m->st, group, 0, m->monotonic);
	QcPopRequest request = {.queue = limited_queue(m), .group = group, .batch = batch < allowed ? batch : allowed,
		.max_partitions = batch, .limits_at = m->monotonic};
	LimitedLease lease = {.id = m->st->seq};
	QcDeliver	deliver = {.lease = lease.id, .queue = 1, .group = group->id, .lease_us = LIMITED_LEASE_US};
	QcDeliverItem items[LIMITED_BATCH_MAX];
	QcRoom		room = {0};

	if (allowed == 0)
		return lease;
	if (key != LIMITED_ANY)
	{
		(void) limited_cursor(m, key);
		request.partition = qc_partition_by_id(m->st, LIMITED_ID(key));
	}
	else if (group->backlogs.head != 0 && (group->ready.head == 0 || qc_rouse_is_due(m->st, group)))
		CHECK_U64(qc_rouse_for_pop(m->st, group, &room, &m->err), QC_OK);
	lease.count = qc_pop_choose(m->st, &request, lease.runs, LIMITED_BATCH_MAX, &lease.nruns);
	if (lease.count == 0)
		return lease;
	for (uint32_t i = 0; i < lease.nruns; i++)
		items[i] = (QcDeliverItem) {.partition = lease.runs[i].partition, .first = lease.runs[i].first, .count = lease.runs[i].count, .attempt = lease.runs[i].attempt};
	machine_op_effect(m, QC_EFFECT_DELIVER, &deliver, items, sizeof(items[0]), lease.nruns);
	(void) machine_log(m, 0, true, NULL);
	return lease;
}

/* Let the group find its start in all partitions. */
static void
scan(Machine *m)
{
	QcGroup    *group = limited_group(m);

	while (qc_group_scanning(group))
	{
		QcRoom		room = {0};
		uint64_t	asked[QC_POP_UNSCANNED_MAX];
		uint32_t	n;

		CHECK_U64(qc_rouse_for_scan(m->st, group, &room, &m->err), QC_OK);
		CHECK(qc_mem_credit(&m->st->mem, QC_CLASS_CURSOR, QC_POP_UNSCANNED_MAX, QC_URGENCY_ADDS));
		qc_mem_uncredit(&m->st->mem, QC_CLASS_CURSOR, QC_POP_UNSCANNED_MAX - qc_group_scan(m->st, group, asked, &n));
	}
}

void
limited_seek_to_start(Machine *m)
{
	QcSeek		seek = {.mode = QC_SEEK_GROUP, .queue = 1, .group = limited_group(m)->id, .start = QC_START_OLDEST};

	seek.successor = limited_queue(m)->next_group++;
	limited_commit(m, QC_EFFECT_SEEK, &seek, NULL, 0);
	scan(m);
}

void
limited_sleep(Machine *m)
{
	QcRowsMark	mark = {.seq = m->st->seq, .copy = m->st->copies + 1};

	qc_dirty_queue(m->st, limited_queue(m));
	rows_take(&m->rows, m->st);
	qc_rows_stored(m->st, &mark);
	qc_evict_ahead(m->st);
}

void
limited_crash(Machine *m)
{
	uint64_t	allocated;

	qc_dirty_queue(m->st, limited_queue(m));
	machine_reload(m);
	allocated = qc_log_by_id(m->st, 1)->allocated;

	/* Load the rows once more, now with a host, so that partitions can sleep from the start. */
	m->st = qc_state_init(m->state_block, &m->config);
	m->st->sleep.host = &host;
	CHECK_U64(read_rows(&m->rows, (const uint8_t *) "", 0, qc_sleeper_load, m->st, &m->err), QC_OK);
	CHECK_U64(qc_sleeper_loaded(m->st, m->now, m->monotonic, &m->err), QC_OK);
	for (QcLog *log = QC_AT(m->st, QcLog, m->st->logs); log != NULL; log = QC_AT(m->st, QcLog, log->next))
		log->allocated = log->last_allocated = allocated;
	qc_rate_drain(m->st, limited_queue(m), m->monotonic);
	scan(m);
}
