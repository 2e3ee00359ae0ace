/*
 * test_recover_lineage.c
 *		Recovery and lineage: what is of another line of history than the WAL's, and seqs that this server does not have.
 */
#include "fixture_stash.h"

#include "core/format/entry.h"
#include "core/format/record.h"
#include "core/read/scan.h"

#define SECOND	(RUN_EPOCH + 1)
#define THIRD	(RUN_EPOCH + 2)

/* A committed joint push of one message to queue 1 in the stash. */
static void
stash_push(uint64_t seq, uint64_t epoch, uint64_t first, uint64_t lsn)
{
	hand.epoch = epoch;
	build_push(seq, 1000 + seq, QC_ENTRY_CARRIED, first, 1);
	hand_stash_entry(&stash, &hand, &entry, 1, lsn);
	server_commits(&server, 1000 + seq);
}

/* The WAL tells that seqs up to this one were used. */
static void
stash_barrier(uint64_t seq, uint64_t epoch, uint64_t lsn)
{
	QcWalMark	mark = {HAND_DIRECTORY, epoch, seq, false, 0};
	uint8_t		body[QC_WALREC_MARK_SIZE];
	QcWriter	w;

	qc_writer_init(&w, body, sizeof(body));
	qc_wal_mark_put(&w, &mark);
	hand_stash_add(&stash, QC_WAL_BARRIER, 1, lsn, body, w.len);
}

/* ---- ranges of void entries ---- */

/* Entries of the system log above the fixture's: how many, and the epoch and bytes of the last one. */
typedef struct SystemLog
{
	uint32_t	entries;
	uint64_t	epoch;
	uint64_t	bytes;
} SystemLog;

static SystemLog
read_system_log(uint64_t above, uint64_t below)
{
	SystemLog	found = {0, 0, 0};
	QcScan		scan;

	if (!CHECK_U64(qc_scan_begin(&scan, run.r.files, 0, 1, QC_FILE_HEADER_SIZE, &run.err), QC_OK))
		return found;
	while (qc_scan_next(&scan, &run.err) == QC_OK)
	{
		if (scan.record.seq <= above || scan.record.seq >= below)
			continue;
		found.entries++;
		found.epoch = scan.record.epoch;
		found.bytes += scan.size;
	}
	qc_scan_end(&scan);
	return found;
}

/* 200,000 seqs that only the old primary had: one entry of a hundred bytes. */
static void
test_void_range(void)
{
	SystemLog	log;

	stash_fixture_begin();
	stash_push(200003, RUN_EPOCH, 0, 800);
	if (recovers())
	{
		CHECK_U64(run.r.restored, 1);
		CHECK_U64(run.r.voided, 200000);
		CHECK_U64(server.first_seq, 200004);
		log = read_system_log(2, 200003);
		CHECK_U64(log.entries, 1);
		CHECK_U64(log.epoch, RUN_EPOCH);
		CHECK_U64(log.bytes, QC_RECORD_HEADER_SIZE + QC_ENTRY_HEAD_SIZE(1) + qc_effect_size(QC_EFFECT_VOID, NULL, 0));
		expect_positions(&run, 1, 1, 1);
		expect_stable(&options);
		expect_stable(NULL);
	}
	fixture_end();
}

/* Between what can be restored there is one entry for each gap, and none where there is no gap. */
static void
test_void_ranges_between(void)
{
	SystemLog	log;

	stash_fixture_begin();
	stash_push(4, RUN_EPOCH, 0, 800);
	stash_push(5, RUN_EPOCH, 1, 810);
	stash_push(10, RUN_EPOCH, 2, 820);
	stash_barrier(14, RUN_EPOCH, 830);
	if (recovers())
	{
		CHECK_U64(run.r.restored, 3);
		CHECK_U64(run.r.voided, 1 + 4 + 4);
		CHECK_U64(server.first_seq, 15);
		log = read_system_log(2, 15);
		CHECK_U64(log.entries, 3);
		expect_readable(&run, 1, 0, 3);
		expect_stable(&options);
		expect_stable(NULL);
	}
	fixture_end();
}

/*
 * Ten subscriptions, more than one void entry can decide, take effect before the push that follows
 * them. The last one was rolled back. A replay without the stash comes to the same state.
 */
static void
test_void_range_decides(void)
{
	stash_fixture_begin();
	for (uint8_t i = 0; i < 10; i++)
	{
		uint8_t		name = (uint8_t) ('a' + i);
		QcGroupCreate create = {.group = 10u + i, .queue = 1, .start = QC_START_NEW, .name = {&name, 1}};

		hand_entry(&entry, 3u + i, 70u + i, QC_ENTRY_CARRIED);
		hand_effect(&entry, QC_EFFECT_GROUP_CREATE, &create, 0);
		hand_build(&hand, &entry);
		hand_stash_entry(&stash, &hand, &entry, 1, 700u + i);
		if (i < 9)
			server_commits(&server, 70u + i);
	}
	stash_push(22, RUN_EPOCH, 0, 800);
	if (recovers())
	{
		const QcQueue *queue = qc_queue_by_id(run.st, 1);

		CHECK_U64(run.r.voided, 9);
		CHECK_U64(queue->ngroups, 1 + 9);
		for (QcRef ref = queue->groups; ref != 0; ref = QC_AT(run.st, QcGroup, ref)->next)
			CHECK_U64(QC_AT(run.st, QcGroup, ref)->nready, 1);
		expect_stable(&options);
		expect_stable(NULL);
	}
	fixture_end();
}

/* A range whose numbers are not its own is damage. */
static void
test_void_range_is_malformed(void)
{
	static const QcVoid wrong[] = {{4, 2}, {3, 0}, {3, UINT64_MAX}};

	for (int i = 0; i < 3; i++)
	{
		stash_fixture_begin();
		hand_entry(&entry, 3, 0, 0);
		hand_effect(&entry, QC_EFFECT_VOID, &wrong[i], 0);
		hand_write_entry(&hand, &entry);
		(void) hand_solo(&hand, 1, 4, 101, 0, 1);
		if (recovers())
			CHECK_U64(run.r.end, 3);
		fixture_end();
	}
}

/* ---- chains ---- */

/* Three terms of other servers, with gaps in each: every gap is of the epoch that was in force there. */
static void
test_gaps_of_several_epochs(void)
{
	stash_fixture_begin();
	stash_push(4, RUN_EPOCH, 0, 800);
	stash_epoch(SECOND, 5, 1, 810);
	stash_push(8, SECOND, 1, 820);
	stash_epoch(THIRD, 12, 1, 830);
	stash_push(15, THIRD, 2, 840);
	if (recovers())
	{
		CHECK_U64(run.r.restored, 5);
		CHECK_U64(run.r.voided, 1 + 2 + 3 + 2);
		CHECK_U64(read_system_log(5, 8).epoch, SECOND);
		CHECK_U64(read_system_log(8, 12).epoch, SECOND);
		CHECK_U64(read_system_log(12, 15).epoch, THIRD);
		CHECK_U64(run.st->nepochs, 4);
		CHECK_U64(server.first_seq, 16);
		expect_readable(&run, 1, 0, 3);
		expect_stable(&options);
		expect_stable(NULL);
	}
	fixture_end();
}

/* An epoch that begins again below puts an end to what came in between. */
static void
test_epoch_begins_below(void)
{
	stash_fixture_begin();
	stash_push(3, RUN_EPOCH, 0, 800);
	stash_epoch(SECOND, 6, 1, 810);
	stash_push(7, SECOND, 1, 820);
	stash_epoch(THIRD, 4, 1, 830);
	stash_push(5, THIRD, 1, 840);

	/* redo may have been repeated */
	stash_epoch(SECOND, 6, 1, 810);
	if (recovers())
	{
		CHECK_U64(run.r.restored, 3);
		CHECK_U64(run.r.voided, 0);
		CHECK_U64(server.first_seq, 6);
		CHECK_U64(run.st->nepochs, 3);
		expect_readable(&run, 1, 0, 2);
	}
	fixture_end();
}

/* ---- two lines ---- */

/* The old primary: entries of its own stand where the epoch of its successor begins. */
static void
old_primary(void)
{
	stash_fixture_begin();
	put_push(3, 70, 0, 2);
	server_commits(&server, 70);
	(void) hand_solo(&hand, 2, 4, 102, 0, 1);
	(void) hand_solo(&hand, 2, 5, 102, 1, 1);
	hand.durable = 5;
	hand_entry(&entry, 6, 0, 0);
	hand_write_entry(&hand, &entry);
	hand_sync(&hand);
	hand_stash_begin(&stash);
}

/* They were durable, and go aside all the same; what the two have in common stays. */
static void
test_log_of_another_line(void)
{
	old_primary();
	stash_epoch(SECOND, 5, 1, 810);
	stash_push(6, SECOND, 2, 820);
	server.committed[server.ncommitted++] = 70;
	if (recovers())
	{
		CHECK_U64(run.r.foreign_seq, 5);
		CHECK_U64(run.r.end, 5);
		CHECK_U64(run.r.restored, 2);
		CHECK_U64(server.first_seq, 7);
		CHECK(hand_size(&hand, "qlog/q2/r00000001.qlog.cut.5") != UINT64_MAX);
		expect_positions(&run, 1, 3, 3);
		expect_readable(&run, 1, 2, 3);
		expect_positions(&run, 2, 1, 1);
		expect_stable(&options);
	}
	fixture_end();
}

/* What the server knew of its WAL stands behind the end of the line, and counts for the joint work in front: the commit log is asked. */
static void
test_confirm_of_another_line(void)
{
	QcConfirm	confirm = {.seq = 3, .timeline = 1, .lsn = 700};

	stash_fixture_begin();
	put_push(3, 70, 0, 2);
	hand_entry(&entry, 4, 0, 0);
	hand_effect(&entry, QC_EFFECT_CONFIRM, &confirm, 0);
	hand_write_entry(&hand, &entry);
	hand_stash_begin(&stash);
	stash_epoch(SECOND, 4, 1, 810);
	server_commits(&server, 70);
	if (recovers())
	{
		CHECK_U64(run.r.foreign_seq, 4);
		CHECK_U64(run.r.committed, 1);
		expect_positions(&run, 1, 2, 2);
	}
	fixture_end();
}

/* A commit that only an entry behind the end of the line tells of, though nothing else says that its WAL record was durable. */
static void
test_decision_of_another_line(void)
{
	QcDecision	decision = {.timeline = 1};
	QcDecisionItem item = {.seq = 3, .lsn = 700, .committed = 1};

	stash_fixture_begin();
	put_push(3, 70, 0, 2);
	hand_entry(&entry, 4, 0, 0);
	hand_effect(&entry, QC_EFFECT_DECISION, &decision, 1);
	hand_item(&entry, QC_EFFECT_DECISION, &item);
	hand_write_entry(&hand, &entry);
	hand_stash_begin(&stash);
	stash_epoch(SECOND, 4, 1, 810);
	if (recovers())
	{
		CHECK_U64(run.r.foreign_seq, 4);
		CHECK_U64(run.r.committed, 1);
		CHECK_U64(server.nasked, 0);
		expect_positions(&run, 1, 2, 2);
	}
	fixture_end();
}

/* A server that has the epoch in its logs, and others behind it, is of the line. */
static void
test_log_of_the_line(void)
{
	stash_fixture_begin();
	put_epoch(SECOND, 3, 1, 810);
	(void) hand_solo(&hand, 1, 4, 101, 0, 2);
	put_epoch(THIRD, 5, 1, 820);
	(void) hand_solo(&hand, 1, 6, 101, 2, 2);
	if (recovers())
	{
		CHECK_U64(run.r.foreign_seq, 0);
		CHECK(!run.r.changed);
		expect_readable(&run, 1, 0, 4);
	}
	fixture_end();
}

/* Damage where the epoch began is no other lineage. The WAL has that entry, so what follows is kept. */
static void
test_epoch_is_damaged(void)
{
	uint64_t	position;

	stash_fixture_begin();
	position = hand_log(&hand, 0)->tail;
	put_epoch(SECOND, 3, 1, 810);
	hand_write(&hand, 0, 1, position + 60, "damage", 6);
	hand.durable = 5;
	(void) hand_solo(&hand, 1, 4, 101, 0, 2);
	hand_entry(&entry, 5, 0, 0);
	hand_write_entry(&hand, &entry);
	(void) hand_solo(&hand, 1, 6, 101, 2, 2);
	if (recovers())
	{
		CHECK_U64(run.r.foreign_seq, 0);
		CHECK_U64(run.r.mended.position, position);
		expect_readable(&run, 1, 0, 4);
	}
	fixture_end();
}

/* A checkpoint that has taken in what was replaced; one that ends below begins well. */
static void
test_mark_of_another_line(void)
{
	Rows		rows = {0};
	Rows		older = {0};

	stash_fixture_begin();
	if (!recovers())
		return;
	rows_take(&older, run.st);
	fixture_end();
	old_primary();
	server.committed[server.ncommitted++] = 70;
	options.stash = NULL;
	if (recovers())
	{
		rows_take(&rows, run.st);
		run_end(&run);
		options.stash = &stash;
		options.rows = &rows;
		stash_epoch(SECOND, 5, 1, 810);
		stash_push(6, SECOND, 2, 820);
		CHECK_U64(run_recovery(&run, &hand, &server, &options), QC_HISTORY);
		CHECK_U64(run.r.foreign_seq, 5);
		CHECK(!run.r.changed);
		run_end(&run);
		options.rows = &older;
		if (recovers())
		{
			expect_positions(&run, 1, 3, 3);
			expect_positions(&run, 2, 1, 1);
		}
	}
	fixture_end();
	rows_free(&rows);
	rows_free(&older);
}

/* A checkpoint that knows the epoch, though it begins below the mark. */
static void
test_mark_of_the_line(void)
{
	Rows		rows = {0};

	stash_fixture_begin();
	put_epoch(SECOND, 3, 1, 810);
	(void) hand_solo(&hand, 1, 4, 101, 0, 2);
	if (recovers())
	{
		rows_take(&rows, run.st);
		run_end(&run);
		options.rows = &rows;
		if (recovers())
			CHECK(!run.r.changed);
	}
	fixture_end();
	rows_free(&rows);
}

/* An epoch of a timeline that is not in this server's history, as after a restore beside logs that stayed. */
static void
test_epoch_of_another_timeline(void)
{
	stash_fixture_begin();
	(void) hand_solo(&hand, 1, 3, 101, 0, 2);
	put_epoch(SECOND, 4, 7, 810);
	(void) hand_solo(&hand, 1, 5, 101, 2, 2);
	hand_stash_begin(&stash);
	if (recovers())
	{
		CHECK_U64(run.r.end, 4);
		expect_positions(&run, 1, 2, 2);
	}
	fixture_end();
}

int
main(void)
{
	UNIT_RUN(test_void_range);
	UNIT_RUN(test_void_ranges_between);
	UNIT_RUN(test_void_range_decides);
	UNIT_RUN(test_void_range_is_malformed);
	UNIT_RUN(test_gaps_of_several_epochs);
	UNIT_RUN(test_epoch_begins_below);
	UNIT_RUN(test_log_of_another_line);
	UNIT_RUN(test_confirm_of_another_line);
	UNIT_RUN(test_decision_of_another_line);
	UNIT_RUN(test_log_of_the_line);
	UNIT_RUN(test_epoch_is_damaged);
	UNIT_RUN(test_mark_of_another_line);
	UNIT_RUN(test_mark_of_the_line);
	UNIT_RUN(test_epoch_of_another_timeline);
	return unit_end();
}
