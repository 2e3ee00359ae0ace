/*
 * test_cell_search.c
 *		Searching an index on disk: the same answers as in memory, and the number of reads.
 */
#include "core/read/cell_search.h"

#include <errno.h>
#include <string.h>

#include "sim_random.h"
#include "unit.h"

#define CELL	32
#define MANY	200000
#define ENDS	2				/* the reads of the first and the last cell */

typedef enum Shape
{
	ONE_EACH,					/* every partition has one cell */
	TEN_EACH,
	ONE_PARTITION,
	SOME_PARTITIONS,			/* a tenth of them, chosen by chance */
	TWO_DENSITIES,				/* the first half of the cells has four for each partition, the
								 * rest one */
	SKEWED,						/* one huge partition, gaps in its positions, and a far outlier */
	SHAPES
} Shape;

static uint8_t cells[MANY * CELL];
static uint64_t reads;
static uint64_t failing_read;

static int
read_cells(void *context, QcHandle handle, void *buf, size_t len, uint64_t position, size_t *done)
{
	(void) context;
	(void) handle;
	memcpy(buf, cells + position, len);
	*done = len;
	return ++reads == failing_read ? EIO : 0;
}

static const QcIo io = {.read = read_cells};

static void
fill(Shape shape, uint32_t count)
{
	uint64_t	partition = 5;
	uint64_t	first = 1;

	for (uint32_t i = 0; i < count; i++)
	{
		uint64_t	steps[SHAPES] = {1, i % 10 == 0, 0, 1 + sim_mix(i) % 19, i > count / 2 || i % 4 == 0,
			i + 1 == count ? UINT64_MAX / 2 : i > count / 2};

		partition += steps[shape];
		first = steps[shape] > 0 ? 1 : first + 2 + (shape == SKEWED ? i : 0);
		qc_store_u64(cells + i * CELL, partition);
		qc_store_u64(cells + i * CELL + 8, first);
		qc_store_u64(cells + i * CELL + 16, first + 2);
	}
}

/* Compare the answers for the keys around every step-th cell, and return the most reads for a cell's own key. */
static uint64_t
most_reads(Shape shape, uint32_t count, uint32_t step)
{
	QcCellFile	file = {.io = &io, .size = CELL, .count = count};
	uint64_t	most = 0;
	uint64_t	wrong = 0;

	fill(shape, count);
	for (uint32_t i = 0; i < count; i += step)
		for (uint32_t near = 0; near < 12; near++)
		{
			uint64_t	partition = qc_load_u64(cells + i * CELL) - 1 + near / 4;
			uint64_t	position = qc_load_u64(cells + i * CELL + 8) - 1 + near % 4;
			uint8_t		found[CELL];
			uint32_t	at;
			QcIdxSide	side;

			reads = 0;
			wrong += !qc_cell_search(&file, partition, position, found, &side) ||
				side != qc_cells_seek(cells, CELL, count, partition, position, &at) ||
				(side == QC_IDX_HERE && memcmp(found, cells + at * CELL, CELL) != 0);
			most = near == 5 && reads > most ? reads : most;
		}
	CHECK_U64(wrong, 0);
	return most;
}

static void
test_small_files(void)
{
	static const uint32_t counts[] = {1, 2, 63, 64, 65, 66, 127, 128, 129, 700};

	for (Shape shape = 0; shape < SHAPES; shape++)
		for (size_t i = 0; i < sizeof(counts) / sizeof(counts[0]); i++)
			CHECK(most_reads(shape, counts[i], 1) <= (counts[i] <= 64 ? 1 : ENDS + 7));
}

/* Halving alone takes 13 reads. */
static void
test_large_files(void)
{
	CHECK_U64(most_reads(ONE_EACH, MANY, 97), ENDS + 1);
	CHECK_U64(most_reads(TEN_EACH, MANY, 97), ENDS + 1);
	CHECK_U64(most_reads(ONE_PARTITION, MANY, 97), ENDS + 1);
	CHECK(most_reads(SOME_PARTITIONS, MANY, 97) <= ENDS + 3);
	CHECK(most_reads(SKEWED, MANY, 97) <= ENDS + 15);
}

/* Search 1,000 scattered cells, check the answers, and return the number of reads. */
static uint64_t
scattered_reads(QcCellOutline *outline)
{
	QcCellFile	file = {.io = &io, .size = CELL, .count = MANY, .outline = outline};
	uint64_t	wrong = 0;

	reads = 0;
	for (uint64_t i = 0; i < 1000; i++)
	{
		const uint8_t *cell = cells + sim_mix(i) % MANY * CELL;
		uint8_t		found[CELL];
		QcIdxSide	side;

		wrong += !qc_cell_search(&file, qc_load_u64(cell), qc_load_u64(cell + 8), found, &side) ||
			side != QC_IDX_HERE || memcmp(found, cell, CELL) != 0;
	}
	CHECK_U64(wrong, 0);
	return reads;
}

/* With an outline, an uneven index soon takes little more than one read. Stale marks cost reads, but no answer. */
static void
test_marks(void)
{
	QcCellOutline outline = {0};

	fill(TWO_DENSITIES, MANY);
	CHECK(scattered_reads(NULL) - ENDS * 1000 > 5000);
	CHECK(scattered_reads(&outline) < 1500);
	for (int i = 0; i < QC_CELL_MARKS; i++)
		outline.marks[i] = (QcCellBound) {(uint32_t) sim_mix((uint64_t) i) % (2 * MANY), sim_mix((uint64_t) i + 99) % MANY, 1};
	CHECK(scattered_reads(&outline) < 1500);
}

/* The search ends on cells that are not sorted, and reports each read that fails. */
static void
test_bad_files(void)
{
	QcCellFile	file = {.io = &io, .size = CELL, .count = MANY};
	uint8_t		found[CELL];
	QcIdxSide	side;

	for (size_t i = 0; i < sizeof(cells); i += 8)
		qc_store_u64(cells + i, sim_mix(i));
	for (uint64_t i = 0; i < 1000; i++)
	{
		reads = 0;
		CHECK(qc_cell_search(&file, sim_mix(i), i, found, &side) && reads <= ENDS + 15);
	}
	for (failing_read = 1; failing_read <= ENDS + 1; failing_read++)
	{
		reads = 0;
		CHECK(!qc_cell_search(&file, 7, 7, found, &side));
	}
}

int
main(void)
{
	UNIT_RUN(test_small_files);
	UNIT_RUN(test_large_files);
	UNIT_RUN(test_marks);
	UNIT_RUN(test_bad_files);
	return unit_end();
}
