/*
 * test_stash_segments.c
 *		Writing, reading, rewinding and removing the segments of the stash, on the simulated disk.
 *
 * Record n ends at LSN 10 * n, and each of its bytes is n. A segment takes three records.
 */
#include <errno.h>
#include <stdlib.h>

#include "core/dir/stash_segments.h"
#include "core/dir/whole_file.h"
#include "sim_disk.h"
#include "unit.h"

#define BODY	400
#define AT(i)	(QC_STASH_BEGIN_SIZE + (i) * (QC_STASH_HEAD_SIZE + BODY))

static SimDisk *disk;
static const QcIo *io;
static QcStashWriter writer;
static QcError error;
static QcError damage;

/* Begin a redo from lsn. */
static QcStatus
redo_from(uint64_t lsn)
{
	writer = (QcStashWriter) {.io = io, .salt = 99 + lsn, .segment_size = AT(3)};
	return qc_stash_rewind(io, lsn, &damage, &error);
}

/* Append the records from `first` to `last`. */
static QcStatus
append(int first, int last)
{
	uint8_t		body[BODY];
	QcStatus	status = QC_OK;

	for (int n = first; n <= last && status == QC_OK; n++)
	{
		QcStashRecord record = {QC_WAL_ENTRY, 1, 10 * (uint64_t) n, memset(body, n, BODY), BODY};

		status = qc_stash_append(&writer, &record, &error);
	}
	return status;
}

/* Make a new disk with `count` synced records. */
static void
begin(uint64_t seed, int count)
{
	if (disk != NULL)
		sim_disk_free(disk);
	io = sim_disk_io(disk = sim_disk_new(seed));
	CHECK_U64(redo_from(0), QC_OK);
	CHECK(io->make_directory(io->context, QC_STASH_DIRECTORY) == 0 && io->sync_directory(io->context, "") == 0);
	CHECK(append(1, count) == QC_OK && qc_stash_sync(&writer, &error) == QC_OK);
}

/* Read up to the limit. The result has a digit for each record, and a "!" for each damaged place. */
static const char *
read_on(QcStashReader *reader, uint64_t limit)
{
	static char text[32];
	size_t		n = 0;
	QcStashRecord record;
	QcStatus	status;

	while (n < sizeof(text) - 1 && (status = qc_stash_next(reader, limit, &record, &error)) != QC_END)
		text[n++] = status == QC_OK ? (char) ('0' + record.body[BODY - 1]) : status == QC_DAMAGED ? '!' : '?';
	text[n] = '\0';
	return text;
}

static const char *
read_all(void)
{
	QcStashReader reader = {.io = io};
	const char *text = read_on(&reader, UINT64_MAX);

	free(reader.bytes);
	return text;
}

static void
flip(uint64_t segment, uint64_t position)
{
	char		path[QC_PATH_MAX];

	qc_stash_path(path, segment);
	CHECK_U64(sim_disk_flip(disk, path, position, 1), 0);
}

/* Segments are named after their first record. Other names and kept segments do not count. */
static void
test_names_and_removal(void)
{
	uint64_t   *segments;
	uint32_t	n;
	uint64_t	bytes;

	begin(1, 7);
	CHECK_U64(qc_dir_write_new(io, "replication/stash.1E", "x", 1, &error), QC_OK);
	CHECK_U64(qc_stash_list(io, &segments, &n, &error), QC_OK);
	CHECK(n == 3 && segments[0] == 10 && segments[1] == 40 && segments[2] == 70);
	free(segments);
	CHECK_U64(qc_stash_bytes(io, &bytes, &error), QC_OK);
	CHECK_U64(bytes, 2 * AT(3) + AT(1));
	CHECK_U64(qc_stash_remove(io, 0, 40, false, &error), QC_OK);
	CHECK_STR(read_all(), "4567");
	CHECK_U64(qc_stash_remove(io, 40, 41, true, &error), QC_OK);
	sim_disk_reboot(disk, SIM_LOSE_ALL, SIM_LOSE_ALL);
	CHECK_STR(read_all(), "7");
	CHECK_U64(sim_disk_flip(disk, "replication/stash.0000000000000028.damaged", 0, 1), 0);
}

/* A reader stops at its limit, and later finds the records and segments that have come since. */
static void
test_reader_follows_writer(void)
{
	QcStashReader reader;

	begin(1, 0);
	reader = (QcStashReader) {.io = io};
	CHECK_STR(read_on(&reader, UINT64_MAX), "");
	CHECK_U64(append(1, 2), QC_OK);
	CHECK_STR(read_on(&reader, 19), "1");
	CHECK_STR(read_on(&reader, 20), "2");
	CHECK_U64(append(3, 8), QC_OK);
	CHECK_STR(read_on(&reader, 69), "3456");
	CHECK_U64(qc_stash_remove(io, 0, reader.segment, false, &error), QC_OK);
	CHECK_STR(read_on(&reader, UINT64_MAX), "78");
	free(reader.bytes);
}

/* A redo from any point, even between two records, leaves each record once. */
static void
test_rewind_anywhere(void)
{
	for (int lsn = 0; lsn <= 75; lsn += 5)
	{
		begin(1, 7);
		CHECK_U64(redo_from((uint64_t) lsn), QC_OK);
		sim_disk_reboot(disk, SIM_LOSE_ALL, SIM_LOSE_ALL);
		CHECK_U64(strlen(read_all()), lsn / 10);
		CHECK_U64(append(lsn / 10 + 1, 9), QC_OK);
		CHECK_STR(read_all(), "123456789");
	}
}

/* The power fails at any step of the writer, and again in the next redo. That never looks like damage. */
static void
test_power_failures(void)
{
	for (uint64_t i = 0; i < 3 * 16 * 16; i++)
	{
		begin(i, 4);
		sim_disk_crash_at(disk, sim_disk_steps(disk) + 1 + i % 16, (SimPoint) (i / 256));
		(void) append(5, 9);
		sim_disk_reboot(disk, SIM_RANDOM, SIM_RANDOM);
		sim_disk_crash_at(disk, sim_disk_steps(disk) + 1 + i / 16 % 16, SIM_MIDDLE);
		if (redo_from(40) == QC_OK)
			(void) append(5, 9);
		sim_disk_reboot(disk, SIM_RANDOM, SIM_RANDOM);
		if (!CHECK(redo_from(40) == QC_OK && damage.code == QC_OK && append(5, 9) == QC_OK) ||
			!CHECK_STR(read_all(), "123456789"))
			return;
	}
}

/* Damage to any synced record is reported with its place, and hides no other record. */
static void
test_damage(void)
{
	for (uint64_t i = 0; i < 5; i++)
	{
		char		expected[] = "12345";

		expected[i] = '!';
		begin(1, 5);
		flip(i < 3 ? 10 : 40, AT(i % 3) + 100);
		CHECK_STR(read_all(), expected);
		CHECK_U64(error.position, AT(i % 3));
		CHECK_U64(redo_from(50), QC_OK);
		CHECK_U64(damage.code, i < 3 ? QC_OK : QC_DAMAGED);
		CHECK_STR(read_all(), expected);
	}
	begin(1, 5);
	flip(40, 0);
	CHECK_STR(read_all(), "123!45");
}

/* A bad last record that was never synced is a torn tail. */
static void
test_torn_tail(void)
{
	begin(1, 4);
	CHECK_U64(append(5, 5), QC_OK);
	flip(40, AT(1) + 100);
	CHECK_STR(read_all(), "1234");
}

/* Errors of the disk reach the caller, and are not taken for the end of the stash. */
static void
test_failing_disk(void)
{
	begin(1, 2);
	sim_disk_fail(disk, SIM_OP_READ, 1, EIO);
	CHECK_STR(read_all(), "?12");
	sim_disk_set_capacity(disk, sim_disk_used(disk));
	CHECK_U64(append(3, 3), QC_NOSPACE);
	sim_disk_fail(disk, SIM_OP_SYNC, 1, EIO);
	CHECK_U64(qc_stash_close(&writer, &error), QC_IO);
	CHECK_U64(sim_disk_handles(disk), 0);
}

int
main(void)
{
	UNIT_RUN(test_names_and_removal);
	UNIT_RUN(test_reader_follows_writer);
	UNIT_RUN(test_rewind_anywhere);
	UNIT_RUN(test_power_failures);
	UNIT_RUN(test_damage);
	UNIT_RUN(test_torn_tail);
	UNIT_RUN(test_failing_disk);
	sim_disk_free(disk);
	return unit_end();
}
