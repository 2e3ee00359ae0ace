/*
 * test_tree.c
 *		Trees of objects of the state: against a model, in every order, and how many steps they take.
 */
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include "machine.h"

#include "core/state/steps.h"
#include "core/state/tree.h"

#define N 20000

static Machine m;
static QcRef refs[N];
static QcRef root;

static int
compare(const QcState *st, QcRef a, QcRef b)
{
	uint64_t	x = QC_AT(st, QcFlight, a)->position;
	uint64_t	y = QC_AT(st, QcFlight, b)->position;

	return (x > y) - (x < y);
}

static bool
before(const QcState *st, QcRef a, uint64_t key)
{
	return QC_AT(st, QcFlight, a)->position < key;
}

static const QcTreeKind kind = {offsetof(QcFlight, tree), compare, before};

/* Objects at positions 0, 10, 20, ..., in no tree. */
static void
begin(void)
{
	machine_begin(&m);
	root = 0;
	for (uint64_t i = 0; i < N; i++)
	{
		refs[i] = qc_mem_alloc(&m.st->mem, QC_CLASS_FLIGHT);
		QC_AT(m.st, QcFlight, refs[i])->position = i * 10;
	}
}

/* The i-th of n in one of three orders. */
static uint32_t
nth(int order, uint32_t i, uint32_t n)
{
	if (order == 0)
		return i;
	return order == 1 ? n - 1 - i : (uint32_t) ((uint64_t) i * 7919 % n);
}

/* Does the tree hold just the objects that are marked, each to be found by every key that leads to it? */
static void
check(const bool *there)
{
	QcRef		previous = 0;

	for (uint32_t i = 0; i < N; i++)
	{
		QcRef		before_it;
		QcRef		found = qc_tree_seek(m.st, &kind, root, i * 10, &before_it);

		if (before_it != previous || (found == refs[i]) != there[i])
		{
			CHECK(false);
			return;
		}
		if (there[i])
			previous = refs[i];
	}
	CHECK(qc_tree_seek(m.st, &kind, root, N * 10, NULL) == 0);
}

static void
test_model(void)
{
	static bool there[N];

	for (int order = 0; order < 3; order++)
	{
		begin();
		memset(there, 0, sizeof(there));
		for (uint32_t i = 0; i < N; i++)
		{
			uint32_t	k = nth(order, i, N);
			QcRef		previous;
			QcRef		expected;

			(void) qc_tree_seek(m.st, &kind, root, k * 10, &expected);
			previous = qc_tree_insert(m.st, &kind, &root, refs[k]);
			if (previous != expected)
				CHECK_U64(previous, expected);
			there[k] = true;
			if (i % 5000 == 0)
				check(there);
		}
		check(there);
		for (uint32_t i = 0; i < N; i += 2)
		{
			uint32_t	k = nth(2 - order, i, N);

			qc_tree_remove(m.st, &kind, &root, refs[k]);
			there[k] = false;
		}
		check(there);
		for (uint32_t k = 0; k < N; k++)
		{
			if (there[k])
				qc_tree_remove(m.st, &kind, &root, refs[k]);
		}
		CHECK_U64(root, 0);
		machine_end(&m);
	}
}

/* About 2 log2(n) in the mean, whatever the order; here log2(n) is 14.3. */
static void
test_steps(void)
{
	for (int order = 0; order < 3; order++)
	{
		uint64_t	steps;

		begin();
		steps = m.st->steps;
		for (uint32_t i = 0; i < N; i++)
			(void) qc_tree_insert(m.st, &kind, &root, refs[nth(order, i, N)]);
		CHECK(m.st->steps - steps < 40 * N);
		steps = m.st->steps;
		for (uint32_t i = 0; i < N; i++)
			CHECK(qc_tree_seek(m.st, &kind, root, i * 10, NULL) == refs[i]);
		CHECK(m.st->steps - steps < 40 * N);
		steps = m.st->steps;
		for (uint32_t i = 0; i < N; i++)
			qc_tree_remove(m.st, &kind, &root, refs[nth(2 - order, i, N)]);
		CHECK(m.st->steps - steps < 40 * N);
		machine_end(&m);
	}
}

/* Mostly ascending keys, with stragglers and removals in between, as partitions come and go. */
static void
test_append(void)
{
	static bool there[N];
	QcRef		finger = 0;
	uint64_t	steps;

	begin();
	steps = m.st->steps;
	for (uint32_t i = 0; i < N / 2; i += 2)
	{
		qc_tree_append(m.st, &kind, &root, &finger, refs[i]);
		there[i] = true;
	}
	CHECK(m.st->steps - steps < 5 * (N / 4));
	for (uint32_t i = N / 2; i < N; i++)
	{
		uint32_t	k = i % 7 == 0 ? i + 3 : i % 7 == 1 ? 2 * (i - N / 2) % (N / 2) + 1 : i;

		if (k < N && !there[k])
			qc_tree_append(m.st, &kind, &root, &finger, refs[k]);
		there[k % N] |= k < N;
		if (i % 11 == 0 && there[i - 2])
		{
			qc_tree_remove(m.st, &kind, &root, refs[i - 2]);
			there[i - 2] = false;
			finger = 0;
		}
	}
	steps = m.st->steps;
	check(there);
	CHECK(m.st->steps - steps < 40 * N);
	machine_end(&m);
}

int
main(void)
{
	UNIT_RUN(test_model);
	UNIT_RUN(test_steps);
	UNIT_RUN(test_append);
	return unit_end();
}
