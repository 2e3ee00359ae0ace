/*
 * test_recover_rescue.c
 *		Damage costs nothing that the WAL has, and otherwise only the work that rests on the damaged entries.
 */
#include "fixture_stash.h"

#include <errno.h>
#include <string.h>

#define NEW_PARTITION 200

/* A queue-only entry that pushes one message to queue 1, in the log and, if `travels`, in the WAL. Returns its position. */
static uint64_t
push(uint64_t seq, uint64_t first, bool travels)
{
	hand.durable = seq - 1;
	build_push(seq, 0, QC_ENTRY_CARRIED, first, 1);
	hand_put(&hand, &entry);
	if (travels)
		hand_stash_entry(&stash, &hand, &entry, 1, 800 + seq);
	return hand_message_of(&entry, 1)->position;
}

static void
zero(uint64_t log, uint64_t from, uint64_t to)
{
	static const uint8_t zeros[HAND_RECORD_MAX];

	hand_write(&hand, log, 1, from, zeros, (size_t) (to - from));
}

static void
expect_given(int i, uint64_t partition, uint64_t first, uint64_t end)
{
	if (!CHECK(i < server.ngiven))
		return;
	CHECK_U64(server.given[i].partition, partition);
	CHECK_U64(server.given[i].first, first);
	CHECK_U64(server.given[i].end, end);
}

/* The start is refused without a change. Its salvage is granted for the next one. */
static void
expect_refused(uint64_t seq, uint64_t entries)
{
	uint64_t	digest = sim_disk_digest(hand.disk);

	CHECK_U64(run_recovery(&run, &hand, &server, &options), QC_DAMAGED);
	CHECK(run.r.refused);
	CHECK_U64(run.r.given_seq, seq);
	CHECK_U64(run.r.given_entries, entries);
	CHECK_U64(sim_disk_digest(hand.disk), digest);
	run_end(&run);
	options.give_up_seq = seq;
}

/* ---- above the mark ---- */

/* Entries 4 and 5 are zeroed, and the WAL has them. Entries 6 and 7 are only in the logs. */
static void
damage_carried(void)
{
	uint64_t	from;

	stash_fixture_begin();
	(void) push(3, 0, true);
	from = push(4, 1, true);
	zero(1, from, push(5, 2, true) + 20);
	hand.durable = 5;
	(void) hand_solo(&hand, 2, 6, 102, 0, 2);
	(void) push(7, 3, false);
	hand_sync(&hand);
}

static void
expect_all_there(void)
{
	CHECK_U64(run.r.given_seq, 0);
	CHECK_U64(server.ngiven, 0);
	CHECK_U64(run.r.damaged_queues, 0);
	expect_readable(&run, 1, 0, 4);
	expect_readable(&run, 2, 0, 2);
	CHECK_U64(hand_size(&hand, "replication/rescue"), UINT64_MAX);
}

static void
test_mended_without_a_grant(void)
{
	damage_carried();
	if (recovers())
	{
		CHECK_U64(run.r.mended.code, QC_DAMAGED);
		CHECK(strcmp(run.r.mended.file, "qlog/q1/r00000001.qlog") == 0);
		CHECK_U64(run.r.restored, 2);
		expect_all_there();
		expect_logged();
	}
	fixture_end();
}

/* The power fails at each step. The entries that only the logs had survive their cut. */
static void
test_mend_is_cut_short(void)
{
	bool		is_cut_short = true;

	for (uint64_t step = 1; is_cut_short; step++)
	{
		damage_carried();
		sim_disk_crash_at(hand.disk, sim_disk_steps(hand.disk) + step, (SimPoint) (step % 3));
		is_cut_short = run_recovery(&run, &hand, &server, &options) != QC_OK;
		run_end(&run);
		qc_files_close(&hand.files);
		sim_disk_reboot(hand.disk, SIM_RANDOM, SIM_RANDOM);
		if (recovers())
			expect_all_there();
		fixture_end();
	}
}

/* The disk is full when the entries are to be copied. */
static void
test_failed_copy_is_removed(void)
{
	damage_carried();
	sim_disk_set_capacity(hand.disk, sim_disk_used(hand.disk) + 100);
	CHECK_U64(run_recovery(&run, &hand, &server, &options), QC_NOSPACE);
	CHECK(strcmp(run.err.file, "replication/rescue.tmp") == 0);
	CHECK_U64(hand_size(&hand, "replication/rescue.tmp"), UINT64_MAX);
	run_end(&run);
	sim_disk_heal(hand.disk);
	if (recovers())
		expect_all_there();
	fixture_end();
}

/* One flipped byte would put only its queue out of service, but need not. */
static void
test_one_record_is_mended(void)
{
	uint64_t	position;

	stash_fixture_begin();
	position = push(3, 0, true);
	(void) push(4, 1, true);
	CHECK_U64(sim_disk_flip(hand.disk, "qlog/q1/r00000001.qlog", position + 66, 1), 0);
	if (recovers())
	{
		CHECK_U64(run.r.damaged_queues, 0);
		expect_readable(&run, 1, 0, 2);
	}
	fixture_end();
}

/* Begin an entry that creates a partition of queue 1 and pushes its first message. */
static void
create_partition(uint64_t seq)
{
	QcPartitionCreate create = {.partition = NEW_PARTITION, .queue = 1, .name = {(const uint8_t *) "key", 3}};

	hand_entry(&entry, seq, 0, 0);
	hand_effect(&entry, QC_EFFECT_PARTITION_CREATE, &create, 0);
	hand_push(&entry, 1, NEW_PARTITION, 0, 1);
}

/* The creation of a partition is lost. Later entries of the WAL lose their messages to it, and nothing else. */
static void
test_misfit_costs_its_partition(void)
{
	stash_fixture_begin();
	create_partition(3);
	hand_write_entry(&hand, &entry);
	zero(1, hand_message_of(&entry, 1)->position, hand_log(&hand, 1)->tail);
	(void) push(4, 0, false);
	for (uint64_t seq = 5; seq <= 6; seq++)
	{
		hand_entry(&entry, seq, 0, QC_ENTRY_CARRIED);
		hand_push(&entry, 1, NEW_PARTITION, seq - 4, 1);
		hand_push(&entry, 2, 102, seq - 5, 1);
		hand_build(&hand, &entry);
		hand_stash_entry(&stash, &hand, &entry, 1, 800 + seq);
	}

	/* The first of the two was acknowledged, so it is no loss. */
	hand_entry(&entry, 7, 0, QC_ENTRY_CARRIED);
	hand_effect(&entry, QC_EFFECT_ACK, &(QcAck) {.lease = 9}, 1);
	hand_item(&entry, QC_EFFECT_ACK, &(QcAckItem) {.partition = NEW_PARTITION, .first = 1, .count = 1});
	hand_build(&hand, &entry);
	hand_stash_entry(&stash, &hand, &entry, 1, 807);
	expect_refused(3, 1);
	CHECK_U64(run.r.split_entries, 2);
	CHECK_U64(server.ngiven, 1);
	expect_given(0, NEW_PARTITION, 2, 3);
	if (recovers())
	{
		CHECK_U64(run.r.split_entries, 2);
		CHECK_U64(server.ngiven, 1);
		expect_given(0, NEW_PARTITION, 2, 3);
		expect_readable(&run, 1, 0, 1);
		expect_readable(&run, 2, 0, 2);
		expect_logged();
	}
	fixture_end();
}

/* A later push shows the positions of the lost ones. */
static void
test_gap_is_counted(void)
{
	uint64_t	from;

	stash_fixture_begin();
	(void) push(3, 0, false);
	from = push(4, 1, false);
	(void) push(5, 2, false);
	zero(1, from, hand_log(&hand, 1)->tail);
	(void) push(6, 3, false);
	expect_refused(4, 2);
	CHECK_U64(server.ngiven, 1);
	expect_given(0, 101, 1, 3);
	if (recovers())
	{
		expect_readable(&run, 1, 0, 1);
		expect_aborted(&run, 1, 1, 2);
		expect_readable(&run, 1, 3, 4);
	}
	fixture_end();
}

/* An entry whose effects are intact keeps its other records, and the partition that it creates. */
static void
test_entry_is_trimmed(void)
{
	const HandPiece *lost;

	stash_fixture_begin();
	create_partition(3);
	hand_push(&entry, 2, 102, 0, 3);
	hand_write_entry(&hand, &entry);
	lost = hand_message_of(&entry, 1);
	zero(1, lost->position, lost->position + lost->size);
	hand.durable = 3;
	(void) hand_solo(&hand, 1, 4, NEW_PARTITION, 1, 1);
	expect_refused(3, 1);
	CHECK_U64(run.r.split_entries, 1);
	CHECK_U64(server.ngiven, 1);
	expect_given(0, NEW_PARTITION, 0, 1);
	if (recovers())
	{
		expect_readable(&run, 2, 0, 3);
		CHECK_U64(qc_partition_by_id(run.st, NEW_PARTITION)->next, 2);
		expect_logged();
	}
	fixture_end();
}

/* The WAL of a replicating server ends with entry 4. Entry 5 creates a partition and is damaged, and entry 6 pushes to that. */
static void
damage_unacknowledged(bool keeps_effects)
{
	const HandPiece *lost;

	stash_fixture_begin();
	hand.replicates = true;
	hand_entry(&entry, 3, 0, 0);
	hand_effect(&entry, QC_EFFECT_REPLICATION, &(QcReplication) {QC_REPLICATION_BEGINS}, 0);
	hand_write_entry(&hand, &entry);
	(void) push(4, 0, true);
	create_partition(5);
	hand_write_entry(&hand, &entry);
	lost = hand_message_of(&entry, 1);
	zero(1, lost->position, keeps_effects ? lost->position + lost->size : hand_log(&hand, 1)->tail);
	hand.durable = 5;
	(void) hand_solo(&hand, 1, 6, NEW_PARTITION, 1, 1);
	(void) push(7, 1, false);
	hand_sync(&hand);
}

/* Its loss needs no grant, and costs only what rests on it, wherever the power fails. */
static void
test_unacknowledged_entry_is_lost(void)
{
	for (int keeps_effects = 0; keeps_effects <= 1; keeps_effects++)
	{
		bool		is_cut_short = true;

		for (uint64_t step = 1; is_cut_short && CHECK(step < 500); step++)
		{
			damage_unacknowledged(keeps_effects);
			sim_disk_crash_at(hand.disk, sim_disk_steps(hand.disk) + step, (SimPoint) (step % 3));
			is_cut_short = run_recovery(&run, &hand, &server, &options) != QC_OK;
			CHECK(is_cut_short || server.nsent > 0);
			run_end(&run);
			qc_files_close(&hand.files);
			sim_disk_reboot(hand.disk, SIM_RANDOM, SIM_RANDOM);
			if (recovers())
			{
				CHECK_U64(run.r.given_seq, 0);
				CHECK_U64(qc_partition_by_id(run.st, NEW_PARTITION) != NULL, keeps_effects);
				expect_readable(&run, 1, 0, 2);
			}
			else
				is_cut_short = false;
			fixture_end();
		}
	}
}

/* ---- below the mark ---- */

/* Entries 3 to 8 lie below the mark, and the WAL has those from `first_carried` on. at[] gets their positions. */
static void
put_below_mark(Rows *rows, uint64_t first_carried, uint64_t at[7])
{
	stash_fixture_begin();
	for (uint64_t i = 0; i < 6; i++)
		at[i] = push(3 + i, i, 3 + i >= first_carried);
	at[6] = hand_log(&hand, 1)->tail;
	CHECK(run_ok(&run, &hand, &server, NULL));
	rows_take(rows, run.st);
	run_end(&run);
	options.rows = rows;
}

/* Wherever the zeros begin and end, in the header and at the tail too, the file gets its old records back. */
static void
test_refilled(void)
{
	uint8_t		before[HAND_RECORD_MAX];
	uint8_t		after[HAND_RECORD_MAX];
	uint64_t	at[7] = {0};

	for (uint64_t from = 0; from == 0 || from + 100 < at[6]; from += from == 0 ? QC_FILE_HEADER_SIZE : 16)
	{
		Rows		rows = {0};

		put_below_mark(&rows, 3, at);
		hand_read(&hand, 1, 1, at[0], before, (size_t) (at[6] - at[0]));
		zero(1, from, from + 300);
		if (recovers())
		{
			CHECK_U64(run.r.refilled, 1);
			hand_read(&hand, 1, 1, at[0], after, (size_t) (at[6] - at[0]));
			CHECK(memcmp(before, after, (size_t) (at[6] - at[0])) == 0);
			expect_readable(&run, 1, 0, 6);
		}
		fixture_end();
		rows_free(&rows);
	}
}

/* The WAL has only the later of two damaged entries, and an intact log is left alone. */
static void
test_refilled_in_part(void)
{
	Rows		rows = {0};
	uint64_t	at[7];

	put_below_mark(&rows, 6, at);
	if (recovers())
		CHECK(!run.r.changed);
	run_end(&run);
	zero(1, at[2], at[4]);
	if (recovers())
	{
		CHECK_U64(run.r.refilled, 1);
		expect_readable(&run, 1, 0, 2);
		expect_readable(&run, 1, 3, 6);
	}
	fixture_end();
	rows_free(&rows);
}

/* Put this many messages below the mark, and one more that the WAL has. Returns the position of that one. */
static uint64_t
put_behind_old(Rows *rows, uint64_t nold)
{
	uint64_t	position;

	stash_fixture_begin();
	for (uint64_t i = 0; i < nold; i++)
		(void) hand_solo(&hand, 1, 3 + i, 101, i, 1);
	position = push(3 + nold, nold, true);
	CHECK(run_ok(&run, &hand, &server, NULL));
	rows_take(rows, run.st);
	run_end(&run);
	options.rows = rows;
	return position;
}

/* Run a start that must succeed, and return the number of its reads. */
static uint64_t
count_reads(void)
{
	uint64_t	before = sim_disk_count(hand.disk, SIM_OP_READ);

	qc_files_close(&hand.files);
	CHECK(recovers());
	run_end(&run);
	return sim_disk_count(hand.disk, SIM_OP_READ) - before;
}

/* The older part of a file costs a start nothing, and the newer one is still mended. */
static void
test_old_records_are_not_read(void)
{
	uint64_t	reads[2];

	for (int i = 0; i < 2; i++)
	{
		Rows		rows = {0};
		uint64_t	nold = i == 0 ? 2000 : 8000;
		uint64_t	position = put_behind_old(&rows, nold);

		reads[i] = count_reads();
		zero(1, position, position + 20);
		if (recovers())
		{
			CHECK_U64(run.r.refilled, 1);
			expect_readable(&run, 1, nold - 1, nold + 1);
		}
		fixture_end();
		rows_free(&rows);
	}
	CHECK_U64(reads[1], reads[0]);
}

/* The search for holes makes the last read of a start. */
static void
test_unreadable_record_refuses_no_start(void)
{
	Rows		rows = {0};
	uint64_t	at[7];

	put_below_mark(&rows, 3, at);
	sim_disk_fail(hand.disk, SIM_OP_READ, count_reads(), EIO);
	qc_files_close(&hand.files);
	if (recovers())
		expect_readable(&run, 1, 0, 6);
	fixture_end();
	rows_free(&rows);
}

int
main(void)
{
	UNIT_RUN(test_mended_without_a_grant);
	UNIT_RUN(test_mend_is_cut_short);
	UNIT_RUN(test_failed_copy_is_removed);
	UNIT_RUN(test_one_record_is_mended);
	UNIT_RUN(test_misfit_costs_its_partition);
	UNIT_RUN(test_gap_is_counted);
	UNIT_RUN(test_entry_is_trimmed);
	UNIT_RUN(test_unacknowledged_entry_is_lost);
	UNIT_RUN(test_refilled);
	UNIT_RUN(test_refilled_in_part);
	UNIT_RUN(test_old_records_are_not_read);
	UNIT_RUN(test_unreadable_record_refuses_no_start);
	return unit_end();
}
