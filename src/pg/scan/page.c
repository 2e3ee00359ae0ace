/*
 * page.c
 *		The shrinking range of a page (page.h).
 */
#include "pg/scan/page.h"

#include "port/pg_bswap.h"

static const QlogKey lowest = {0, 0};
static const QlogKey highest = {PG_UINT64_MAX, PG_UINT64_MAX};

static bool
page_is_below(QlogKey a, QlogKey b)
{
	return a.high != b.high ? a.high < b.high : a.low < b.low;
}

static bool
page_is_worse(const QlogPage *page, QlogKey a, QlogKey b)
{
	return page->descending ? page_is_below(a, b) : page_is_below(b, a);
}

QlogPage *
qlog_page_make(QlogOrder order, bool descending, bool nulls_first, bool ties, uint32 size)
{
	QlogPage   *page = palloc(sizeof(QlogPage));

	*page = (QlogPage) {.order = order, .descending = descending, .ties = ties, .first = lowest, .last = highest, .size = size};
	page->null = (QlogKey) {nulls_first == descending ? 2 : 0, 1};
	page->best = palloc(size * sizeof(QlogKey));
	return page;
}

static void
page_narrow(QlogPage *page, QlogKey first, QlogKey last)
{
	if (page_is_below(page->first, first))
		page->first = first;
	if (page_is_below(last, page->last))
		page->last = last;
}

void
qlog_page_from(QlogPage *page, QlogKey key)
{
	page_narrow(page, key, page->order >= QLOG_BY_NUMBER ? qlog_key_of_value(PG_INT64_MAX) : highest);
}

void
qlog_page_to(QlogPage *page, QlogKey key)
{
	page_narrow(page, page->order >= QLOG_BY_NUMBER ? qlog_key_of_value(PG_INT64_MIN) : lowest, key);
}

/* Put a key into the heap. If that is full, its top leaves. */
static void
page_remember(QlogPage *page, QlogKey key)
{
	QlogKey    *best = page->best;
	uint32		at = 0;

	if (page->n < page->size)
	{
		for (at = page->n++; at > 0 && page_is_worse(page, key, best[(at - 1) / 2]); at = (at - 1) / 2)
			best[at] = best[(at - 1) / 2];
	}
	else
	{
		for (uint32 child; (child = 2 * at + 1) < page->n; at = child)
		{
			child += child + 1 < page->n && page_is_worse(page, best[child + 1], best[child]);
			if (!page_is_worse(page, best[child], key))
				break;
			best[at] = best[child];
		}
	}
	best[at] = key;
}

void
qlog_page_count(QlogPage *page, QlogKey key)
{
	QlogKey		worst;

	Assert(qlog_page_has(page, key));
	page_remember(page, key);
	if (page->n < page->size)
		return;
	worst = page->best[0];

	/* A further row with the same key could only take the place of an equal one. */
	if (!page->ties && worst.low != (page->descending ? PG_UINT64_MAX : 0))
		worst.low = page->descending ? worst.low + 1 : worst.low - 1;
	page_narrow(page, page->descending ? worst : lowest, page->descending ? highest : worst);
}

bool
qlog_page_has(const QlogPage *page, QlogKey key)
{
	return !page_is_below(key, page->first) && !page_is_below(page->last, key);
}

bool
qlog_page_is_bounded(const QlogPage *page)
{
	return page_is_below(lowest, page->first) || page_is_below(page->last, highest);
}

void
qlog_page_values(const QlogPage *page, int64 *low, int64 *high)
{
	uint64		sign = qlog_key_of_value(0).low;

	if (page->first.high == 1)
		*low = Max(*low, (int64) (page->first.low ^ sign));
	if (page->last.high == 1)
		*high = Min(*high, (int64) (page->last.low ^ sign));
	if (page->first.high > 1 || page->last.high < 1)
	{
		*low = 1;
		*high = 0;
	}
}

QlogKey
qlog_key_of_bytes(const uint8 *bytes, Size len)
{
	uint64		halves[2] = {0};

	memcpy(halves, bytes, Min(len, sizeof(halves)));
	return (QlogKey) {pg_ntoh64(halves[0]), pg_ntoh64(halves[1])};
}
