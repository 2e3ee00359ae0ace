/*
 * test_follow.c
 *		How qlog_dump --follow moves from one file to the next, on the simulated disk.
 */
#define _POSIX_C_SOURCE 200809L

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "bin/qlog_dump.h"
#include "handmade.h"
#include "unit.h"

#define LISTINGS_MAX	20		/* a reader that needs more is stuck */

static Hand hand;
static int	listings;
static char *output;

/*
 * List a directory. Log 1 is listed a second time after the reader has found no record. At that
 * moment the server appends seq 3, rolls and appends seq 4.
 */
static int
list_after_roll(void *context, const char *path, QcNameVisitor visit, void *visit_context)
{
	if (strcmp(path, "qlog/q1") == 0 && ++listings == 2)
	{
		(void) hand_solo(&hand, 1, 3, 101, 2, 1);
		hand_roll(&hand, 1);
		(void) hand_solo(&hand, 1, 4, 101, 3, 1);
	}
	return listings > LISTINGS_MAX ? EIO : hand.io->list(context, path, visit, visit_context);
}

/* Follow log 1 for two records, fill `output`, and return the number of damaged places. */
static uint64_t
follow(void)
{
	const char *argv[] = {"qlog_dump", "--follow", "--queue=1", "-n", "2", "."};
	QcIo		io = *hand.io;
	Dump		dump = {.errors = stderr, .io = &io};
	size_t		len;

	listings = 0;
	io.list = list_after_roll;
	CHECK_U64(dump_parse(6, (char **) argv, &dump.options, stdout, stderr), DUMP_PARSED_RUN);
	dump.row.out = open_memstream(&output, &len);
	dump_follow(&dump);
	fclose(dump.row.out);
	free(dump.raw);
	CHECK(!dump.failed);
	return dump.total.damages;
}

/* A record that is written between the reader's last read and the roll is printed. */
static void
test_record_before_roll(void)
{
	hand_begin(&hand, QC_LAYOUT_FLAT, 1);
	(void) hand_solo(&hand, 1, 2, 101, 0, 2);
	CHECK_U64(follow(), 0);
	CHECK(strstr(output, " seq=3 ") != NULL);
	free(output);
	hand_end(&hand);
}

/* A file whose first record is damaged is reported, and does not hide the files after it. */
static void
test_damaged_start(void)
{
	hand_begin(&hand, QC_LAYOUT_FLAT, 1);
	(void) hand_solo(&hand, 1, 1, 101, 0, 1);
	hand_roll(&hand, 1);
	(void) hand_solo(&hand, 1, 2, 101, 1, 1);
	hand_write(&hand, 1, 2, QC_FILE_HEADER_SIZE + 20, "junk", 4);
	CHECK_U64(follow(), 1);
	CHECK(strstr(output, "damage path=qlog/q1/r00000002.qlog") != NULL);
	CHECK(strstr(output, " seq=4 ") != NULL);
	free(output);
	hand_end(&hand);
}

int
main(void)
{
	UNIT_RUN(test_record_before_roll);
	UNIT_RUN(test_damaged_start);
	return unit_end();
}
