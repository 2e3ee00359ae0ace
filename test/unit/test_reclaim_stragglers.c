/*
 * test_reclaim_stragglers.c
 *		Reclaim beside messages that stay: idle logs get their rewrites, small files rest, and nothing is kept of what is gone.
 */
#include "reclaiming.h"

#include "core/delivery/retain.h"
#include "core/space/reclaim_int.h"

static uint64_t
closed_bytes(void)
{
	return qc_log_by_id(run.st, 1)->closed_bytes;
}

static uint64_t
closed_bytes_on_disk(void)
{
	uint64_t	sum = 0;

	for (uint64_t file = 1; file < qc_log_by_id(run.st, 1)->file; file++)
		sum += reclaiming_size(1, file, "qlog") == UINT64_MAX ? 0 : reclaiming_size(1, file, "qlog");
	return sum;
}

/* A file that finds no room in the budget of one pass is rewritten by the next, although no time passes. */
static void
test_rewrites_follow_each_other(void)
{
	QcReclaimBudget budget = {.files = 100, .us = 1000000, .rewrites = 1};

	reclaiming_begin();
	qc_retain_range(run.st, qc_partition_by_id(run.st, 101), 300, 390, false);
	for (int pass = 0; pass < 2; pass++)
	{
		CHECK_U64(qc_reclaim_pass(&rec.r, &budget, 2000000, &rec.report, &rec.err), QC_OK);
		CHECK_U64(rec.report.rewritten, 1);
	}
	reclaiming_end();
}

/* While no checkpoint can be stored, as during a base backup, the files that wait for a rewrite are not read again. */
static void
test_stalled_rewrites_rest(void)
{
	reclaiming_begin();
	qc_retain_range(run.st, qc_partition_by_id(run.st, 101), 300, 390, false);
	rec.no_checkpoint = true;
	for (int pass = 0; pass < 2; pass++)
		CHECK_U64(reclaiming_pass(), QC_OK);
	CHECK_U64(rec.report.looked, 0);

	rec.no_checkpoint = false;
	reclaiming_checkpoint();
	CHECK_U64(reclaiming_pass(), QC_OK);
	CHECK_U64(rec.report.rewritten, 2);
	reclaiming_end();
}

/* A file that is too small for a rewrite is read again when its witness is finished, or after an eighth of the timeout. */
static void
test_small_files_rest(void)
{
	QcLog	   *log;

	reclaiming_begin();
	log = qc_log_by_id(run.st, 1);
	for (int pass = 0; pass < 3; pass++)
		CHECK_U64(reclaiming_pass(), QC_OK);
	rec.r.gain = UINT64_C(1) << 20;
	rec.r.timeout_us = RECLAIMING_DAY;
	rec.r.seal_us = 0;

	log->removals++;
	rec.monotonic += 2 * rec.r.again_us;
	CHECK_U64(reclaiming_pass(), QC_OK);
	CHECK_U64(rec.report.looked, 0);

	rec.monotonic += RECLAIMING_DAY / 8;
	CHECK_U64(reclaiming_pass(), QC_OK);
	CHECK_U64(rec.report.looked, 2);

	qc_retain_range(run.st, qc_partition_by_id(run.st, 101), 300, 400, false);
	CHECK_U64(reclaiming_pass(), QC_OK);
	CHECK_U64(reclaiming_size(1, 4, "qlog"), UINT64_MAX);
	reclaiming_end();
}

/* The notes on a log go even if no pass meets the log after its drop. */
static void
test_dropped_logs_are_forgotten(void)
{
	QcLogSeen  *seen;
	uint32_t	living;

	reclaiming_begin();
	CHECK_U64(reclaiming_pass(), QC_OK);
	living = rec.r.nlogs;
	CHECK_U64(living, 3);
	for (uint64_t log = 100; log < 600; log++)
		CHECK_U64(qc_reclaim_remember_log(&rec.r, log, &seen, NULL), QC_OK);
	CHECK_U64(reclaiming_pass(), QC_OK);
	CHECK_U64(rec.r.nlogs, living);
	reclaiming_end();
}

/* The size of the closed files is right after a start, and after each deletion and rewrite. */
static void
test_closed_bytes(void)
{
	uint64_t	at_start;

	reclaiming_begin();
	qc_reclaim_measure(&rec.r);
	at_start = closed_bytes();
	CHECK_U64(at_start, closed_bytes_on_disk());
	CHECK_U64(reclaiming_pass(), QC_OK);
	CHECK(rec.report.deleted > 0 && rec.report.rewritten > 0);
	CHECK_U64(closed_bytes(), closed_bytes_on_disk());
	CHECK(closed_bytes() < at_start);

	qc_retain_range(run.st, qc_partition_by_id(run.st, 101), 150, 400, false);
	rec.r.seal_us = 0;
	CHECK_U64(reclaiming_pass(), QC_OK);
	CHECK_U64(closed_bytes(), 0);
	reclaiming_end();
}

int
main(void)
{
	UNIT_RUN(test_rewrites_follow_each_other);
	UNIT_RUN(test_stalled_rewrites_rest);
	UNIT_RUN(test_small_files_rest);
	UNIT_RUN(test_dropped_logs_are_forgotten);
	UNIT_RUN(test_closed_bytes);
	return unit_end();
}
