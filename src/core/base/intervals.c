/*
 * intervals.c
 *		Sets of position intervals (contract in intervals.h).
 */
#include "core/base/intervals.h"

#include <assert.h>
#include <stdlib.h>

#include "core/base/assertion.h"

/* Order intervals by partition and first position, for qsort. */
static int
intervals_compare(const void *a, const void *b)
{
	const QcInterval *x = a;
	const QcInterval *y = b;

	if (x->partition != y->partition)
		return x->partition < y->partition ? -1 : 1;
	return x->first < y->first ? -1 : x->first > y->first;
}

void
qc_intervals_sort(QcIntervals *set)
{
	size_t		kept = 0;

	if (set->n == 0)
		return;
	qsort(set->ranges, set->n, sizeof(QcInterval), intervals_compare);
	for (size_t i = 1; i < set->n; i++)
	{
		QcInterval *last = &set->ranges[kept];
		const QcInterval *next = &set->ranges[i];

		qc_assert(next->first < next->end);
		if (next->partition == last->partition && next->first <= last->end)
			last->end = next->end > last->end ? next->end : last->end;

		else
			set->ranges[++kept] = *next;
	}
	set->n = kept + 1;
}

bool
qc_intervals_add(QcIntervals *set, uint64_t partition, uint64_t first, uint64_t end)
{
	QcInterval *last = set->n > 0 ? &set->ranges[set->n - 1] : NULL;

	assert(first < end);
	qc_assert(set->n <= set->cap);
	if (last != NULL && last->partition == partition && last->end == first)
	{
		last->end = end;

		return true;
	}
	if (set->n == set->cap)
	{
		qc_intervals_sort(set);

		/* Unless merging has freed a quarter, we would soon have to sort again. */
		if (set->n >= set->cap - set->cap / 4)
			return false;
	}
	set->ranges[set->n++] = (QcInterval)
	{
		partition, first, end
	};
	return true;
}

/*
 * Return the index of the partition's first interval that ends above p. If there is none, return
 * the index at which later partitions begin. The set must be sorted.
 */
static size_t
intervals_seek(const QcIntervals *set, uint64_t partition, uint64_t p)
{
	size_t		low = 0;
	size_t		high = set->n;

	while (low < high)
	{
		size_t		middle = low + (high - low) / 2;
		const QcInterval *range = &set->ranges[middle];

		qc_assert(middle == 0 || intervals_compare(range - 1, range) < 0);
		if (range->partition < partition || (range->partition == partition && range->end <= p))
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

uint64_t
qc_intervals_gap(const QcIntervals *set, uint64_t partition, uint64_t first, uint64_t end, uint64_t *to)
{
	size_t		at = intervals_seek(set, partition, first);
	const QcInterval *range = at < set->n && set->ranges[at].partition == partition ?
		&set->ranges[at] : NULL;

	*to = end;
	if (first >= end)
		return end;
	if (range != NULL && range->first <= first)
	{
		first = range->end;
		at++;
		range = at < set->n && set->ranges[at].partition == partition ? &set->ranges[at] : NULL;
	}
	if (first >= end)
		return end;
	if (range != NULL && range->first < end)
		*to = range->first;
	qc_assert(first < *to && *to <= end);
	return first;
}
