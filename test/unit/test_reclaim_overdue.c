/*
 * test_reclaim_overdue.c
 *		The bound in time of reclaim: an unneeded record leaves within the timeout, whatever the gain.
 */
#include "reclaiming.h"

#include <stdio.h>

#include "core/delivery/retain.h"
#include "core/space/reclaim_int.h"

#define SECOND	INT64_C(1000000)
#define HOUR	(3600 * SECOND)
#define GONE	UINT64_MAX

/* The directory of reclaiming.h after the usual work. From then on, no gain is large enough. */
static void
begin_reclaimed(void)
{
	reclaiming_begin();
	rec.r.seal_us = 600 * SECOND;
	for (int i = 0; i < 3; i++)
		CHECK_U64(reclaiming_pass(), QC_OK);
	rec.r.gain = 1000000;
}

static void
pass_after(int64_t us)
{
	rec.monotonic += us;
	rec.elapsed += us;
	CHECK_U64(reclaiming_pass(), QC_OK);
	CHECK_U64(rec.report.bad, 0);
}

static void
remove_record(uint64_t first)
{
	qc_retain_range(run.st, qc_partition_by_id(run.st, 101), first, first + 10, false);
}

/* Count the unneeded records in the files of queue 1. */
static uint32_t
unneeded_records(void)
{
	QcLiveness	look;
	uint32_t	n = 0;

	qc_liveness_init(&look, run.st, &run.cache, &rec.r.lock);
	for (uint64_t file = 1; file <= qc_log_by_id(run.st, 1)->file; file++)
	{
		if (reclaiming_size(1, file, "qlog") != GONE && CHECK_U64(qc_liveness_scan(&look, 1, file, 2000000, &rec.err), QC_OK))
			n += look.records - look.live_records;
	}
	qc_liveness_end(&look);
	return n;
}

/* The wait counts from the removal, although the messages were pushed long before. */
static void
test_closed_and_active_file(void)
{
	uint64_t	steps;

	begin_reclaimed();
	pass_after(30 * RECLAIMING_DAY);
	remove_record(320);
	remove_record(400);
	for (int hour = 1; hour < 12; hour++)
		pass_after(HOUR);
	CHECK_U64(unneeded_records(), 2);
	pass_after(HOUR);
	pass_after(5 * SECOND);
	CHECK_U64(unneeded_records(), 0);
	CHECK_U64(reclaiming_size(1, 5, "qlog"), GONE);
	expect_readable(&run, 1, 300, 320);
	expect_readable(&run, 1, 330, 400);

	/* With nothing left to remove, nothing is written. */
	steps = sim_disk_steps(hand.disk);
	for (int hour = 0; hour < 72; hour++)
		pass_after(HOUR);
	CHECK_U64(sim_disk_steps(hand.disk), steps);
	reclaiming_end();
}

/* The entries of the system log have the texts of errors. */
static void
test_system_log(void)
{
	const QcLog *log;
	uint64_t	file;

	begin_reclaimed();
	log = qc_log_by_id(run.st, 0);
	file = log->file;
	CHECK(log->tail > QC_FILE_HEADER_SIZE);
	pass_after(11 * HOUR);
	CHECK_U64(log->file, file);
	pass_after(HOUR);
	pass_after(5 * SECOND);
	CHECK_U64(reclaiming_size(0, file, "qlog"), GONE);

	/* An empty file is never overdue. */
	pass_after(30 * RECLAIMING_DAY);
	CHECK_U64(log->file, file + 1);
	reclaiming_end();
}

static void
test_at_once(void)
{
	begin_reclaimed();
	rec.r.timeout_us = 0;
	pass_after(1);
	remove_record(390);
	remove_record(400);
	pass_after(1);
	pass_after(1);
	CHECK_U64(unneeded_records(), 0);
	reclaiming_end();
}

static void
test_never_sealed(void)
{
	begin_reclaimed();
	rec.r.seal_us = 0;
	remove_record(400);
	for (int day = 0; day < 3; day++)
		pass_after(RECLAIMING_DAY);
	CHECK_U64(unneeded_records(), 1);
	reclaiming_end();
}

/* Restart the machine, whose monotonic clock begins anew, and run it for two passes. */
static void
run_briefly_after(int64_t us)
{
	reclaiming_checkpoint();
	CHECK(reclaiming_restart());
	rec.r.seal_us = 600 * SECOND;
	rec.r.gain = 1000000;
	rec.monotonic = 1000;
	rec.elapsed += us;
	pass_after(5 * SECOND);
	pass_after(5 * SECOND);
}

static void
test_restarts(void)
{
	static const int64_t jumps[] = {12 * HOUR, -400 * RECLAIMING_DAY};

	for (int i = 0; i < 2; i++)
	{
		begin_reclaimed();
		remove_record(320);
		remove_record(400);
		run_briefly_after(HOUR);
		CHECK_U64(unneeded_records(), 2);
		run_briefly_after(jumps[i]);
		CHECK_U64(unneeded_records(), 0);
		expect_readable(&run, 1, 330, 400);
		reclaiming_end();
	}
}

/* Age does not override what keeps a file. */
static void
test_held(void)
{
	begin_reclaimed();
	remove_record(320);
	rec.no_checkpoint = true;
	pass_after(RECLAIMING_DAY);
	CHECK_U64(unneeded_records(), 1);
	rec.no_checkpoint = false;
	rec.backup = true;
	pass_after(RECLAIMING_DAY);
	CHECK_U64(unneeded_records(), 1);
	rec.backup = false;
	rec.snapshot = 1;
	pass_after(RECLAIMING_DAY);
	CHECK_U64(unneeded_records(), 1);
	rec.snapshot = UINT64_MAX;
	pass_after(5 * SECOND);
	CHECK_U64(unneeded_records(), 0);
	reclaiming_end();
}

/* Files that become overdue together take turns. */
static void
test_turns(void)
{
	begin_reclaimed();
	remove_record(160);
	remove_record(320);
	remove_record(400);
	qc_retain_below(run.st, qc_partition_by_id(run.st, 102), 2);
	pass_after(12 * HOUR - 5 * SECOND);
	CHECK_U64(rec.report.sealed + rec.report.rewritten, 0);
	for (int i = 0; i < 2; i++)
	{
		pass_after(5 * SECOND);
		CHECK_U64(rec.report.sealed, i == 0 ? 2 : 1);	/* the system log waits for no turn */
		CHECK_U64(rec.report.rewritten, 1);
	}
	reclaiming_end();
}

/* Each of 10,000 quiet queues has its turn within three hours, and a pass takes only five. */
static void
test_pace_of_many_logs(void)
{
	QcReclaim	r = {.timeout_us = RECLAIMING_DAY};
	QcReclaimBudget budget = {.files = 256};
	QcReclaimPass pass = {.r = &r, .budget = &budget, .began = 5 * SECOND};
	QcLogSeen  *seen;

	for (uint64_t log = 1; log <= 10000; log++)
		CHECK_U64(qc_reclaim_remember_log(&r, log, &seen, NULL), QC_OK);
	CHECK_U64(qc_reclaim_overdue_max(&pass), 5);
	qc_reclaim_end(&r);
}

static uint64_t bytes_written;

static int
counted_write(void *context, QcHandle handle, const QcIoSlice *slices, int n, uint64_t position)
{
	for (int i = 0; i < n; i++)
		bytes_written += slices[i].len;
	return hand.io->write(context, handle, slices, n, position);
}

/* Return the bytes that reclaim writes while a consumer works steadily through an old backlog. */
static uint64_t
bytes_of_a_stream(int64_t timeout_us)
{
	QcIo		io;

	begin_reclaimed();
	rec.r.gain = 1000;
	rec.r.still_us = 30 * SECOND;
	rec.r.timeout_us = timeout_us;
	pass_after(30 * RECLAIMING_DAY);
	pass_after(SECOND);			/* which deletes the overdue file of the system log */
	io = *hand.io;
	io.write = counted_write;
	run.cache.files->io = &io;
	bytes_written = 0;
	for (uint64_t start = 151; start <= 410; start++)
	{
		qc_retain_below(run.st, qc_partition_by_id(run.st, 101), start);
		pass_after(SECOND);
	}
	run.cache.files->io = hand.io;
	reclaiming_end();
	return bytes_written;
}

static void
test_steady_stream(void)
{
	uint64_t	unbounded = bytes_of_a_stream(INT64_MAX);
	uint64_t	at_once = bytes_of_a_stream(0);

	printf("# bytes written: %llu without a bound, %llu at once\n", (unsigned long long) unbounded, (unsigned long long) at_once);
	CHECK_U64(bytes_of_a_stream(RECLAIMING_DAY), unbounded);
	CHECK(at_once > unbounded);
}

int
main(void)
{
	UNIT_RUN(test_closed_and_active_file);
	UNIT_RUN(test_system_log);
	UNIT_RUN(test_at_once);
	UNIT_RUN(test_never_sealed);
	UNIT_RUN(test_restarts);
	UNIT_RUN(test_held);
	UNIT_RUN(test_turns);
	UNIT_RUN(test_pace_of_many_logs);
	UNIT_RUN(test_steady_stream);
	return unit_end();
}
