/*
 * test_recover_placement.c
 *		A start refuses the files of another log, whatever it may give up. Other odd headers do not stop it.
 */
#include "fixture.h"

#include <errno.h>

#include "core/dir/salt.h"

#define FILE_1	"qlog/q1/r00000001.qlog"
#define FILE_2	"qlog/q2/r00000001.qlog"
#define SALT_AT 24				/* in a file's header */

static void
move(const char *from, const char *to)
{
	CHECK_U64(hand.io->rename(hand.io->context, from, to), 0);
	for (int i = 0; i < hand.nlogs; i++)
		qc_files_forget(&hand.files, hand.logs[i].log, 0);
}

static void
swap(const char *one, const char *other)
{
	move(one, "qlog/aside");
	move(other, one);
	move("qlog/aside", other);
}

/* The fixture with messages in both queues, and a checkpoint behind them. */
static void
begin_with_checkpoint(Rows *rows)
{
	fixture_begin();
	put_four();
	CHECK(run_ok(&run, &hand, &server, NULL));
	rows_take(rows, run.st);
	run_end(&run);
}

/* The start is refused because of this file, proposes no salvage, and changes nothing. */
static void
expect_foreign(const RunOptions *opts, const char *file, const char *text)
{
	uint64_t	digest = sim_disk_digest(hand.disk);

	CHECK_U64(run_recovery(&run, &hand, &server, opts), QC_FOREIGN);
	CHECK_STR(run.err.file, file);
	CHECK_STR(run.err.text, text);
	CHECK(!run.r.refused);
	CHECK_U64(sim_disk_digest(hand.disk), digest);
	run_end(&run);
}

static void
expect_whole(const RunOptions *opts)
{
	if (!run_ok(&run, &hand, &server, opts))
		return;
	CHECK_U64(run.r.cut_bytes, 0);
	expect_readable(&run, 1, 0, 6);
	expect_readable(&run, 2, 0, 2);
}

/* With and without a checkpoint, and with each permission to lose something. */
static void
test_swapped(void)
{
	Rows		rows = {0};
	const RunOptions all[] = {
		{0}, {.rows = &rows}, {.rows = &rows, .allow_gap = true}, {.rows = &rows, .give_up_seq = 7},
		{.rows = &rows, .give_up_logs = 1}, {.rows = &rows, .copied = true, .from_backup = true}
	};

	begin_with_checkpoint(&rows);
	swap("qlog/q1", "qlog/q2");
	for (size_t i = 0; i < sizeof(all) / sizeof(all[0]); i++)
		expect_foreign(&all[i], FILE_1, "directory \"qlog/q1\" holds a file that belongs in \"qlog/q2\"");
	swap("qlog/q1", "qlog/q2");
	expect_whole(&all[1]);
	fixture_end();
	rows_free(&rows);
}

/* The wrong directory lacks the file that the checkpoint expects. That is no lost log, whose salvage would take the others away. */
static void
test_other_file_numbers(void)
{
	Rows		rows = {0};
	RunOptions	opts = {.rows = &rows, .give_up_logs = 2};

	begin_with_checkpoint(&rows);
	hand_roll(&hand, 2);
	(void) hand_solo(&hand, 2, 7, 102, 2, 1);
	move(FILE_2, "qlog/q2/reclaimed");
	move("qlog/q1", "qlog/away");
	move("qlog/q2", "qlog/q1");
	expect_foreign(&opts, "qlog/q1/r00000002.qlog", "directory \"qlog/q1\" holds a file that belongs in \"qlog/q2\"");
	hand_end(&hand);
	rows_free(&rows);
}

/* A directory that the state does not know would be deleted. */
static void
test_unknown_directory(void)
{
	Rows		rows = {0};
	RunOptions	opts = {.rows = &rows, .give_up_logs = 1};

	begin_with_checkpoint(&rows);
	move("qlog/q2", "qlog/q9");
	expect_foreign(&opts, "qlog/q9/r00000001.qlog", "directory \"qlog/q9\" holds a file that belongs in \"qlog/q2\"");
	hand_end(&hand);
	rows_free(&rows);
}

/* The active file is blank, or the first record is damaged. Another record still confirms the header. */
static void
test_later_evidence(void)
{
	fixture_begin();
	put_four();
	hand_roll(&hand, 1);
	CHECK_U64(sim_disk_flip(hand.disk, FILE_1, QC_FILE_HEADER_SIZE + QC_RECORD_HEADER_SIZE, 1), 0);
	swap("qlog/q1", "qlog/q2");
	move(FILE_1, "qlog/q1/away");
	expect_foreign(NULL, FILE_2, "directory \"qlog/q2\" holds a file that belongs in \"qlog/q1\"");
	hand_end(&hand);
}

/* A header that no record confirms is only damaged, even if it has the salt of another log. */
static void
test_header_alone(void)
{
	Rows		rows = {0};
	RunOptions	opts = {.rows = &rows};
	uint8_t		salt[8];

	begin_with_checkpoint(&rows);
	qc_store_u64(salt, qc_file_salt(hand.files.directory_id, 2, 1));
	hand_write(&hand, 1, 1, SALT_AT, salt, sizeof(salt));
	hand_roll(&hand, 2);
	hand_write(&hand, 2, 2, SALT_AT, "damaged!", 8);
	qc_files_forget(&hand.files, 1, 0);
	expect_whole(&opts);
	fixture_end();
	rows_free(&rows);
}

/* Whichever read fails, the start must not go on without having seen the salts. */
static void
test_failed_reads(void)
{
	Rows		rows = {0};
	RunOptions	opts = {.rows = &rows, .give_up_logs = 2};
	uint64_t	digest;

	begin_with_checkpoint(&rows);
	move("qlog/q1", "qlog/away");
	move("qlog/q2", "qlog/q9");
	digest = sim_disk_digest(hand.disk);
	for (uint64_t nth = 1; nth <= 40; nth++)
	{
		QcStatus	status;

		sim_disk_fail(hand.disk, SIM_OP_READ, nth, EIO);
		status = run_recovery(&run, &hand, &server, &opts);
		CHECK(status == QC_IO || status == QC_FOREIGN);
		run_end(&run);
		sim_disk_heal(hand.disk);
		CHECK_U64(sim_disk_digest(hand.disk), digest);
	}
	hand_end(&hand);
	rows_free(&rows);
}

int
main(void)
{
	UNIT_RUN(test_swapped);
	UNIT_RUN(test_other_file_numbers);
	UNIT_RUN(test_unknown_directory);
	UNIT_RUN(test_later_evidence);
	UNIT_RUN(test_header_alone);
	UNIT_RUN(test_failed_reads);
	return unit_end();
}
