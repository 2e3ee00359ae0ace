/*
 * test_mem.c
 *		The allocator over the core's block: pages go from one kind of objects to another.
 */
#include <stdlib.h>

#include "core/state/mem.h"
#include "unit.h"

/* As many objects of the class as there is room for; their refs are put. */
static uint32_t
fill(QcMem *mem, QcClass class, QcRef *refs)
{
	uint32_t	n = 0;

	while ((refs[n] = qc_mem_alloc(mem, class)) != 0)
		n++;
	return n;
}

/* What one kind of objects has had is there for the others when they are gone, but for what is promised. */
static void
test_pages_return(void)
{
	enum
	{
		PAGES = 512
	};
	const uint64_t budgets[QC_BUDGET_COUNT] = {
		[QC_BUDGET_STATE] = PAGES * QC_PAGE_SIZE,[QC_BUDGET_INDEX] = QC_PAGE_SIZE,
		[QC_BUDGET_DEDUP] = QC_PAGE_SIZE
	};
	static const QcClass classes[] = {QC_CLASS_TIMER, QC_CLASS_PARTITION, QC_CLASS_SIDE_ITEM, QC_CLASS_LOG};
	static QcRef refs[PAGES * QC_PAGE_SIZE / 32 + 1];
	uint64_t	size = qc_mem_block_size(sizeof(QcMem), budgets, 0);
	QcMem	   *mem = malloc(size);
	QcClassUse	use;
	uint32_t	n;
	uint64_t	used;
	uint64_t	limit;

	qc_mem_init(mem, size, sizeof(QcMem), budgets, 0);
	for (size_t c = 0; c < sizeof(classes) / sizeof(classes[0]); c++)
	{
		qc_mem_class_use(mem, classes[c], &use);
		CHECK_U64(use.objects, 0);
		n = fill(mem, classes[c], refs);
		qc_mem_class_use(mem, classes[c], &use);
		CHECK_U64(use.page_bytes, (PAGES - c) * QC_PAGE_SIZE);	/* each class before it keeps one
																 * page */
		CHECK_U64(use.objects, n);
		CHECK(use.bytes > PAGES * (QC_PAGE_SIZE - 640));
		CHECK_U64(qc_mem_alloc(mem, QC_CLASS_LEASE), 0);

		/* every other object: no page is empty, and the class has room for as many again */
		for (uint32_t i = 0; i < n; i += 2)
			qc_mem_free(mem, classes[c], refs[i]);
		CHECK_U64(qc_mem_alloc(mem, QC_CLASS_LEASE), 0);
		for (uint32_t i = 0; i < n; i += 2)
		{
			refs[i] = qc_mem_alloc(mem, classes[c]);
			if (refs[i] == 0)
				CHECK(false);
		}
		CHECK_U64(qc_mem_alloc(mem, classes[c]), 0);

		/* scattered ones that stay draw the new ones to their pages */
		for (uint32_t i = 0; i < n; i++)
			qc_mem_free(mem, classes[c], refs[(uint64_t) i * 7919 % n]);
	}

	/* a promise keeps its pages, and the three other classes one each */
	CHECK(qc_mem_credit(mem, QC_CLASS_FLIGHT, 3 * QC_PAGE_SIZE / 64, QC_URGENCY_EMPTIES));
	n = fill(mem, QC_CLASS_PARTITION, refs);
	CHECK_U64(n, (PAGES - 3 - 3) * (QC_PAGE_SIZE / 192));
	for (uint32_t i = 0; i < 3 * QC_PAGE_SIZE / 64; i++)
	{
		if (qc_mem_alloc_credited(mem, QC_CLASS_FLIGHT) == 0)
			CHECK(false);
	}
	CHECK_U64(qc_mem_alloc(mem, QC_CLASS_FLIGHT), 0);
	CHECK(!qc_mem_credit(mem, QC_CLASS_FLIGHT, 5000, QC_URGENCY_EMPTIES));
	qc_mem_usage(mem, QC_BUDGET_STATE, &used, &limit);
	CHECK_U64(used, 3 * QC_PAGE_SIZE + (uint64_t) n * 192);
	free(mem);
}

/* A few objects that stay keep few pages: new ones are put beside them. */
static void
test_fullest_page(void)
{
	const uint64_t budgets[QC_BUDGET_COUNT] = {
		[QC_BUDGET_STATE] = 32 * QC_PAGE_SIZE,[QC_BUDGET_INDEX] = QC_PAGE_SIZE,
		[QC_BUDGET_DEDUP] = QC_PAGE_SIZE
	};
	static QcRef refs[32 * QC_PAGE_SIZE / 64 + 1];
	uint64_t	size = qc_mem_block_size(sizeof(QcMem), budgets, 0);
	QcMem	   *mem = malloc(size);
	uint32_t	n;

	qc_mem_init(mem, size, sizeof(QcMem), budgets, 0);
	n = fill(mem, QC_CLASS_FLIGHT, refs);

	/* ten pages keep three quarters of their objects, the others one of sixteen */
	for (uint32_t i = 0; i < n; i++)
	{
		if (i < n * 10 / 32 ? i % 4 == 0 : i % 16 != 0)
			qc_mem_free(mem, QC_CLASS_FLIGHT, refs[i]);
		else if (i >= n * 10 / 32)
			refs[i] = 0;
	}
	for (uint32_t i = 0; i < 10 * QC_PAGE_SIZE / 64 / 4; i++)
	{
		if (qc_mem_alloc(mem, QC_CLASS_FLIGHT) / (QC_PAGE_SIZE / QC_REF_UNIT) >= refs[1] / (QC_PAGE_SIZE / QC_REF_UNIT) + 10)
			CHECK(false);
	}
	free(mem);
}

/* The reserve stays free even if it consists of the empty pages of the class that asks. */
static void
test_reserve_of_used_pages(void)
{
	const uint64_t budgets[QC_BUDGET_COUNT] = {[QC_BUDGET_STATE] = 128 * QC_PAGE_SIZE};
	static QcRef refs[128 * QC_PAGE_SIZE / 64 + 1];
	uint64_t	size = qc_mem_block_size(sizeof(QcMem), budgets, 0);
	QcMem	   *mem = malloc(size);
	uint32_t	n;

	qc_mem_init(mem, size, sizeof(QcMem), budgets, 0);
	for (n = fill(mem, QC_CLASS_SIDE_ITEM, refs); n > 0; n--)
		qc_mem_free(mem, QC_CLASS_SIDE_ITEM, refs[n - 1]);
	for (; qc_mem_credit(mem, QC_CLASS_SIDE_ITEM, 1, QC_URGENCY_ADDS); n++)
		(void) qc_mem_alloc_credited(mem, QC_CLASS_SIDE_ITEM);
	CHECK_U64(n * 64, 128 * QC_PAGE_SIZE - mem->spare);
	CHECK(qc_mem_credit(mem, QC_CLASS_LEASE, 1, QC_URGENCY_DELIVERS));
	free(mem);
}

/* One partition in a hundred stays. Most of the memory is then free for delayed messages. */
static void
test_few_pin_little(void)
{
	const uint64_t budgets[QC_BUDGET_COUNT] = {[QC_BUDGET_STATE] = 4 << 20};
	static QcRef refs[(4 << 20) / 64 + 1];
	uint64_t	size = qc_mem_block_size(sizeof(QcMem), budgets, 0);
	QcMem	   *mem = malloc(size);
	uint32_t	n;

	qc_mem_init(mem, size, sizeof(QcMem), budgets, 0);
	n = fill(mem, QC_CLASS_PARTITION, refs);
	for (uint32_t i = 0; i < n; i++)
		qc_mem_free(mem, QC_CLASS_PARTITION, i % 100 == 0 ? 0 : refs[i]);
	CHECK(fill(mem, QC_CLASS_SIDE_ITEM, refs) * 64 > (4 << 20) / 4 * 3);
	free(mem);
}

/* Allocate n times the objects of these classes, and check that the reserve stays free and all comes back. */
static void
expect_fit(const QcClass *classes, uint32_t nclasses, uint32_t n)
{
	const uint64_t budgets[QC_BUDGET_COUNT] = {[QC_BUDGET_STATE] = 16 << 20};
	uint64_t	size = qc_mem_block_size(sizeof(QcMem), budgets, 0);
	QcMem	   *mem = malloc(size);
	QcRef	   *refs = malloc(sizeof(QcRef) * n * nclasses);
	uint32_t	made = 0;

	qc_mem_init(mem, size, sizeof(QcMem), budgets, 0);
	while (made < n * nclasses && (refs[made] = qc_mem_alloc(mem, classes[made % nclasses])) != 0)
		made++;
	CHECK_U64(made, n * nclasses);
	CHECK(qc_mem_headroom(mem) >= qc_mem_usable(mem) / 20);
	while (made-- > 0)
		qc_mem_free(mem, classes[made % nclasses], refs[made]);
	CHECK(qc_mem_headroom(mem) <= qc_mem_usable(mem));
	CHECK(qc_mem_headroom(mem) >= qc_mem_usable(mem) - nclasses * QC_PAGE_SIZE);
	free(refs);
	free(mem);
}

/* The first release had 15 of 16 MB for queues of 1120 bytes, 1376 with a log of their own, and groups of 288. */
static void
test_queues_of_a_release(void)
{
	static const QcClass classes[] = {QC_CLASS_GROUP, QC_CLASS_NAME32, QC_CLASS_QUEUE, QC_CLASS_NAME32,
		QC_CLASS_PARTITION, QC_CLASS_CURSOR, QC_CLASS_LOG};

	expect_fit(classes, 7, (15 << 20) / 1376);
	expect_fit(classes, 6, (15 << 20) / 1120);
	expect_fit(classes, 2, (15 << 20) / 288);
}

/*
 * Release 1.11 had 40% more for queues and groups, at five or twelve in a page, and kept 5% free. The worst case is a queue
 * with nothing but its default partition. If a larger object fails here, give mem_own_pages more.
 */
static void
test_queues_of_1_11(void)
{
	static const QcClass classes[] = {QC_CLASS_QUEUE, QC_CLASS_NAME32, QC_CLASS_PARTITION, QC_CLASS_NAME32,
		QC_CLASS_GROUP, QC_CLASS_NAME32, QC_CLASS_CURSOR};
	const uint32_t bytes = (15 << 20) / 20 * 19 + (16 << 20) / 5 * 2 - 7 * QC_PAGE_SIZE;
	const uint32_t queue = 820 + 32 + 196 + 32;
	const uint32_t group = 342 + 32 + 114;

	expect_fit(classes, 4, bytes / queue);
	expect_fit(classes, 7, bytes / (queue + group));
	expect_fit(classes + 4, 2, bytes / (342 + 32));
}

int
main(void)
{
	UNIT_RUN(test_pages_return);
	UNIT_RUN(test_fullest_page);
	UNIT_RUN(test_reserve_of_used_pages);
	UNIT_RUN(test_few_pin_little);
	UNIT_RUN(test_queues_of_a_release);
	UNIT_RUN(test_queues_of_1_11);
	return unit_end();
}
