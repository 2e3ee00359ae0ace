/*
 * test_group_alter.c
 *		The definition of a consumer group: when it is in force, how it is stored and freed, and what it does to pops and waits.
 */
#include "limited.h"

#include <string.h>

#include "core/apply/sweep.h"
#include "core/delivery/digest.h"
#include "core/state/group_definition.h"
#include "core/state/wait.h"
#include "in_one_go.h"

#define NO_OPTION QC_OPTION_COUNT_

static Machine m;

static QcGroup *
group(const char *name)
{
	return qc_group_by_name(m.st, limited_queue(&m), name, strlen(name));
}

static QcStr
str(const char *name)
{
	return (QcStr) {(const uint8_t *) name, (uint16_t) strlen(name)};
}

/* Add a definition with at most one option to the next entry. */
static void
put_definition(const char *name, uint8_t flags, QcOption option, int64_t value)
{
	QcGroupAlter alter = {.queue = 1, .flags = flags, .name = str(name)};
	QcOptions	options = {0};
	uint8_t		bytes[QC_OPTIONS_ENCODED_MAX];
	QcWriter	w;

	if (option != NO_OPTION)
	{
		options.set = QC_OPTION_BIT(option);
		options.value[option] = value;
	}
	qc_writer_init(&w, bytes, sizeof(bytes));
	qc_options_put(&w, &options);
	alter.options = (QcStr) {bytes, (uint16_t) w.len};
	machine_op_effect(&m, QC_EFFECT_GROUP_ALTER, &alter, NULL, 0, 0);
}

static void
put_subscribe(const char *name)
{
	QcGroupCreate create = {.group = limited_queue(&m)->next_group++, .queue = 1, .start = QC_START_NEW, .name = str(name)};

	machine_op_effect(&m, QC_EFFECT_GROUP_CREATE, &create, NULL, 0, 0);
}

static void
put_unsubscribe(const char *name)
{
	machine_op_effect(&m, QC_EFFECT_GROUP_DROP, &(QcGroupDrop) {.queue = 1, .group = group(name)->id}, NULL, 0, 0);
}

/* Log the next entry as a joint one, and return its seq. */
static uint64_t
log_joint(void)
{
	return machine_log(&m, m.st->seq + 1, false, NULL)->seq;
}

static void
settle(uint64_t seq, bool committed)
{
	machine_settle(&m, qc_unsettled_by_seq(m.st, seq), committed);
}

static void
define(const char *name, uint8_t flags, QcOption option, int64_t value)
{
	put_definition(name, flags, option, value);
	settle(log_joint(), true);
}

/* A queue without a limit of retries, which has the default group and "billing". */
static void
begin(void)
{
	limited_begin(&m, 1, 4 << 20);
	put_subscribe("billing");
	settle(log_joint(), true);
}

static int64_t
value_of(const char *name, QcOption option)
{
	return qc_group_options(m.st, group(name))->value[option];
}

static void
expect_definitions(uint32_t n)
{
	CHECK_U64(m.st->mem.pools[QC_CLASS_ALTER].nused, n);
	CHECK_U64(m.st->mem.pools[QC_CLASS_ALTER].ncredited, 0);
}

static void
expect_paused_with_limit(const char *name)
{
	CHECK(qc_group_is_paused(m.st, group(name)));
	CHECK_U64(qc_group_own_options(m.st, group(name)), QC_OPTION_BIT(QC_OPT_RETRY_LIMIT));
	CHECK(value_of(name, QC_OPT_RETRY_LIMIT) == 3);
}

static void
sweep(void)
{
	CHECK(!qc_group_sweep(m.st, 1000));
	CHECK(!qc_queue_sweep(m.st, 1000));
}

/* The last row of this kind in the checkpoint. Its value begins with the version. */
static Row *
last_row(uint8_t kind)
{
	Row		   *found = NULL;

	for (Row *row = m.rows.rows; row < m.rows.rows + m.rows.count; row++)
		found = row->key[0] == kind ? row : found;
	return found;
}

static uint8_t
last_version(uint8_t kind)
{
	return last_row(kind)->key[last_row(kind)->key_len];
}

static void
test_in_force_when_settled(void)
{
	uint64_t	seq;

	begin();
	put_definition("billing", QC_QUEUE_NO_POP, QC_OPT_RETRY_LIMIT, 3);
	seq = log_joint();
	CHECK(qc_unsettled_is_ordered(m.st, qc_unsettled_by_seq(m.st, seq)));
	CHECK_U64(group("billing")->definition, 0);
	settle(seq, true);
	expect_paused_with_limit("billing");
	CHECK_U64(group("")->definition, 0);
	expect_definitions(1);

	/* A rollback leaves the old one, and a commit replaces all of it. */
	put_definition("billing", 0, QC_OPT_CONCURRENCY_LIMIT, 2);
	settle(log_joint(), false);
	expect_paused_with_limit("billing");
	expect_definitions(1);
	define("billing", 0, QC_OPT_CONCURRENCY_LIMIT, 2);
	CHECK(!qc_group_is_paused(m.st, group("billing")));
	CHECK(value_of("billing", QC_OPT_RETRY_LIMIT) == -1);
	expect_definitions(1);
	define("billing", 0, NO_OPTION, 0);
	expect_definitions(0);
	machine_end(&m);
}

/* Only a group that has a definition needs the new version of its row. */
static void
test_row_of_a_group(void)
{
	uint64_t	plain;
	uint64_t	defined;

	begin();
	plain = qc_queue_digest(m.st, limited_queue(&m));
	define("billing", QC_QUEUE_NO_POP, QC_OPT_RETRY_LIMIT, 3);
	define("", QC_QUEUE_NO_POP, NO_OPTION, 0);
	defined = qc_queue_digest(m.st, limited_queue(&m));
	CHECK(defined != plain);
	limited_crash(&m);
	CHECK_U64(last_version(QC_ROW_GROUP), 12);
	expect_paused_with_limit("billing");
	CHECK(qc_group_is_paused(m.st, group("")));
	CHECK_U64(qc_queue_digest(m.st, limited_queue(&m)), defined);
	expect_definitions(2);
	define("billing", 0, NO_OPTION, 0);
	define("", 0, NO_OPTION, 0);
	limited_crash(&m);
	CHECK_U64(last_version(QC_ROW_GROUP), 1);
	CHECK_U64(qc_queue_digest(m.st, limited_queue(&m)), plain);
	expect_definitions(0);
	machine_end(&m);
}

/* The row of an unsettled entry keeps its definitions, and their order among its other changes. */
static void
test_row_of_an_entry(void)
{
	for (int committed = 0; committed < 2; committed++)
	{
		uint64_t	seq;

		begin();
		put_subscribe("audit");
		put_definition("audit", 0, QC_OPT_RATE_LIMIT, 9);
		put_definition("audit", QC_QUEUE_NO_POP, QC_OPT_RETRY_LIMIT, 3);
		seq = log_joint();
		limited_crash(&m);
		CHECK_U64(last_version(QC_ROW_UNSETTLED), 12);
		expect_definitions(2);
		settle(seq, committed);
		if (committed)
			expect_paused_with_limit("audit");
		expect_definitions((uint32_t) committed);
		limited_crash(&m);
		CHECK_U64(last_version(QC_ROW_UNSETTLED), 1);
		machine_end(&m);
	}
}

/* Load the checkpoint into a new state, and return the first failure. */
static QcStatus
load_rows(void)
{
	QcPartition *partition = NULL;
	QcStatus	status = QC_OK;

	m.st = qc_state_init(m.state_block, &m.config);
	for (const Row *row = m.rows.rows; row < m.rows.rows + m.rows.count && status == QC_OK; row++)
		status = qc_rows_load_unlinked(m.st, &partition, row->key, row->key_len, row->key + row->key_len, row->value_len, &m.err);
	return status;
}

/* A row D ends with the flags, the length of the options and the one option. A row H has one more byte. */
static void
test_bad_rows(void)
{
	static const struct
	{
		size_t		from_end;
		uint8_t		byte;
	}			faults[] = {{12, QC_QUEUE_NO_PUSH}, {11, 200}, {9, QC_OPT_LEASE}};

	for (size_t i = 0; i < 2 * sizeof(faults) / sizeof(faults[0]); i++)
	{
		bool		is_entry = i % 2 == 1;
		Row		   *row;

		begin();
		define("billing", QC_QUEUE_NO_POP, QC_OPT_RETRY_LIMIT, 3);
		put_definition("billing", 0, QC_OPT_RETRY_LIMIT, 4);
		(void) log_joint();
		limited_crash(&m);
		CHECK_U64(load_rows(), QC_OK);
		row = last_row(is_entry ? QC_ROW_UNSETTLED : QC_ROW_GROUP);
		row->key[row->key_len + row->value_len - faults[i / 2].from_end - is_entry] = faults[i / 2].byte;
		CHECK_U64(load_rows(), QC_DAMAGED);
		machine_end(&m);
	}
}

static void
test_other_options_follow_the_queue(void)
{
	begin();
	define("billing", 0, QC_OPT_RETRY_LIMIT, 3);
	limited_set(&m, QC_OPT_RETRY_LIMIT, 7);
	limited_set(&m, QC_OPT_CONCURRENCY_LIMIT, 5);
	for (int i = 0; i < 2; i++)
	{
		CHECK(value_of("billing", QC_OPT_RETRY_LIMIT) == 3);
		CHECK(value_of("billing", QC_OPT_CONCURRENCY_LIMIT) == 5);
		CHECK(value_of("", QC_OPT_RETRY_LIMIT) == 7);
		limited_crash(&m);
	}
	limited_set(&m, QC_OPT_CONCURRENCY_LIMIT, 6);
	CHECK(value_of("billing", QC_OPT_CONCURRENCY_LIMIT) == 6);
	machine_end(&m);
}

/* The second definition is logged before the seek, and settled after it. */
static void
test_a_seek_passes_it_on(void)
{
	uint64_t	seq;

	begin();
	define("", QC_QUEUE_NO_POP, QC_OPT_RETRY_LIMIT, 3);
	put_definition("", 0, QC_OPT_RETRY_LIMIT, 4);
	seq = log_joint();
	limited_seek_to_start(&m);
	CHECK(group("")->id != QC_DEFAULT_GROUP);
	limited_crash(&m);
	sweep();
	expect_paused_with_limit("");
	expect_definitions(2);
	settle(seq, true);
	CHECK(value_of("", QC_OPT_RETRY_LIMIT) == 4);
	expect_definitions(1);
	machine_end(&m);
}

static void
test_it_ends_with_its_group(void)
{
	for (int crashes = 0; crashes < 2; crashes++)
	{
		begin();
		define("billing", QC_QUEUE_NO_POP, QC_OPT_RETRY_LIMIT, 3);
		put_unsubscribe("billing");
		put_subscribe("billing");
		put_definition("nobody", QC_QUEUE_NO_POP, NO_OPTION, 0);
		settle(log_joint(), true);
		if (crashes)
			limited_crash(&m);
		CHECK_U64(group("billing")->definition, 0);
		sweep();
		expect_definitions(0);
		machine_end(&m);
	}
}

/* An unsettled definition may be settled before or after its queue is freed. */
static void
test_it_ends_with_its_queue(void)
{
	for (int swept = 0; swept < 2; swept++)
	{
		uint64_t	seq;

		begin();
		define("billing", QC_QUEUE_NO_POP, QC_OPT_RETRY_LIMIT, 3);
		put_definition("", QC_QUEUE_NO_POP, NO_OPTION, 0);
		seq = log_joint();
		limited_commit(&m, QC_EFFECT_QUEUE_DROP, &(QcQueueDrop) {.queue = 1}, NULL, 0);
		if (swept)
			sweep();
		settle(seq, true);
		sweep();
		CHECK(limited_queue(&m) == NULL);
		expect_definitions(0);
		machine_end(&m);
	}
}

/* Without memory, the entry is refused before it is logged. */
static void
test_no_room(void)
{
	uint32_t	taken = 0;
	QcStatus	status;

	begin();
	while (qc_mem_credit(&m.st->mem, QC_CLASS_ALTER, 1, QC_URGENCY_EMPTIES))
		taken++;
	put_definition("billing", QC_QUEUE_NO_POP, QC_OPT_RETRY_LIMIT, 3);
	CHECK(machine_log(&m, 70, false, &status) == NULL);
	CHECK_U64(status, QC_FULL);
	qc_mem_uncredit(&m.st->mem, QC_CLASS_ALTER, taken);
	expect_definitions(0);
	machine_end(&m);
}

/* List process 0 as a waiter of the default group. */
static const QcWaiter *
wait_for_messages(void)
{
	qc_wait_list(m.st, 0, &(QcWaitFor) {.group = group(""), .weight = 1});
	return qc_waiter(m.st, 0);
}

static void
test_pause(void)
{
	const QcWaiter *waiter;

	begin();
	define("", QC_QUEUE_NO_POP, NO_OPTION, 0);
	waiter = wait_for_messages();
	machine_push(&m, 1, LIMITED_ID(0), 3);
	CHECK_U64(limited_pop(&m, LIMITED_ANY, 3).count, 0);
	CHECK_U64(limited_pop(&m, 0, 3).count, 0);
	CHECK(qc_group_delivers(m.st, group("billing")));

	/* A new definition of the queue does not end it. */
	limited_set(&m, QC_OPT_CONCURRENCY_LIMIT, 9);
	CHECK(!waiter->woken);
	define("", 0, NO_OPTION, 0);
	CHECK(waiter->woken);
	define("billing", QC_QUEUE_NO_POP, NO_OPTION, 0);
	CHECK_U64(limited_pop(&m, LIMITED_ANY, 3).count, 3);
	machine_end(&m);
}

static void
test_concurrency_limit(void)
{
	const QcWaiter *waiter;

	begin();
	limited_set(&m, QC_OPT_CONCURRENCY_LIMIT, 1);
	define("", 0, QC_OPT_CONCURRENCY_LIMIT, 2);
	machine_push(&m, 1, LIMITED_ID(0), 10);
	CHECK_U64(limited_pop(&m, LIMITED_ANY, 10).count, 2);
	CHECK_U64(qc_pop_allowance(m.st, group("billing"), 0, m.monotonic), 1);
	waiter = wait_for_messages();
	CHECK(!waiter->woken);

	/* A limit of 0 lifts that of the queue. */
	define("", 0, QC_OPT_CONCURRENCY_LIMIT, 0);
	CHECK(waiter->woken);
	CHECK_U64(limited_pop(&m, LIMITED_ANY, 10).count, 8);
	machine_end(&m);
}

/* Pop until the group gets no more now, and return the number of messages. */
static uint32_t
pop_all(void)
{
	uint32_t	all = 0;
	uint32_t	n;

	while ((n = limited_pop(&m, LIMITED_ANY, LIMITED_BATCH_MAX).count) > 0)
		all += n;
	return all;
}

static void
test_rate_limit(void)
{
	const QcWaiter *waiter;

	begin();
	define("", 0, QC_OPT_RATE_LIMIT, 1);
	machine_push(&m, 1, LIMITED_ID(0), 10);
	CHECK_U64(pop_all(), 1);
	CHECK_U64(qc_pop_allowance(m.st, group("billing"), 0, m.monotonic), UINT32_MAX);
	machine_go_on(&m, 2 * QC_SECOND);
	CHECK_U64(pop_all(), 1);

	/* The group's rate_limit goes with the queue's rate_period. */
	limited_set(&m, QC_OPT_RATE_PERIOD, 10 * QC_SECOND);
	machine_go_on(&m, 9 * QC_SECOND);
	CHECK_U64(pop_all(), 0);
	machine_go_on(&m, 2 * QC_SECOND);
	CHECK_U64(pop_all(), 1);

	/* Neither a pause nor a seek nor a start gives new tokens. */
	define("", QC_QUEUE_NO_POP, QC_OPT_RATE_LIMIT, 1);
	define("", 0, QC_OPT_RATE_LIMIT, 1);
	CHECK_U64(pop_all(), 0);
	limited_seek_to_start(&m);
	CHECK_U64(pop_all(), 0);
	limited_crash(&m);
	CHECK_U64(pop_all(), 0);
	waiter = wait_for_messages();
	CHECK(!waiter->woken);
	define("", 0, NO_OPTION, 0);
	CHECK(waiter->woken);
	CHECK_U64(pop_all(), 10);
	machine_end(&m);
}

/* The group's limit counts, whether it is below the queue's or above it. */
static void
test_retry_limit(void)
{
	for (int64_t own = 0; own < 2; own++)
	{
		LimitedLease lease;

		begin();
		limited_set(&m, QC_OPT_RETRY_LIMIT, 1 - own);
		define("", 0, QC_OPT_RETRY_LIMIT, own);
		machine_push(&m, 1, LIMITED_ID(0), 1);
		lease = limited_pop(&m, LIMITED_ANY, 1);
		limited_log(&m, QC_EFFECT_RELEASE, &(QcRelease) {.lease = lease.id, .reason = QC_RELEASE_EXPIRED, .messages = 1});
		for (int i = 0; i < 2; i++)
		{
			CHECK_U64(machine_flight(&m, LIMITED_ID(0), 0)->state == QC_FLIGHT_EXHAUSTED, own == 0);
			limited_crash(&m);
		}
		machine_end(&m);
	}
}

int
main(void)
{
	UNIT_RUN(test_in_force_when_settled);
	UNIT_RUN(test_row_of_a_group);
	UNIT_RUN(test_row_of_an_entry);
	UNIT_RUN(test_bad_rows);
	UNIT_RUN(test_other_options_follow_the_queue);
	UNIT_RUN(test_a_seek_passes_it_on);
	UNIT_RUN(test_it_ends_with_its_group);
	UNIT_RUN(test_it_ends_with_its_queue);
	UNIT_RUN(test_no_room);
	UNIT_RUN(test_pause);
	UNIT_RUN(test_concurrency_limit);
	UNIT_RUN(test_rate_limit);
	UNIT_RUN(test_retry_limit);
	return unit_end();
}
