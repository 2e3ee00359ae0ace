/*
 * mem.c
 *		Fixed-class allocator over the core's one memory block.
 */
#include "core/state/mem.h"

#include <assert.h>
#include <string.h>

/* The constants of one class, derived from QC_CLASS_LIST. */
typedef struct QcClassInfo
{
	const char *name;
	uint32_t	bytes;
	QcBudget	budget;
	uint32_t	per_page;
	uint32_t	per_list;		/* pages of one list differ by less than so many free objects */
} QcClassInfo;

static const QcClassInfo class_info[QC_CLASS_COUNT] = {
#define QC_CLASS_ROW(name, bytes, budget) {#name, bytes, QC_BUDGET_##budget, QC_PAGE_SIZE / (bytes), QC_PAGE_SIZE / (bytes) / QC_PAGE_EMPTY + 1},
	QC_CLASS_LIST(QC_CLASS_ROW)
#undef QC_CLASS_ROW
};

#define QC_CLASS_CHECK(name, bytes, budget) \
	_Static_assert((bytes) % QC_REF_UNIT == 0, "objects are whole units");
QC_CLASS_LIST(QC_CLASS_CHECK)
#undef QC_CLASS_CHECK

/*
  * The smallest reserve has a page for each class but the three that have budgets or pages of
  * their own.
  */
#define SPARE_PAGES_MIN	20
_Static_assert(SPARE_PAGES_MIN >= QC_CLASS_COUNT - 3, "a spare page for each class");

static uint64_t
mem_round_to_page(uint64_t bytes)
{
	return (bytes + QC_PAGE_SIZE - 1) / QC_PAGE_SIZE * QC_PAGE_SIZE;
}

/*
 * Return the number of pages that the class has beyond its budget, and never gives away. Only the
 * blocks of checkpoints have any. A block takes less than a 128th of the memory of its members, so
 * there is room to cut the rows of a state that a replay has filled to the last page.
 */
static uint32_t
mem_own_pages(uint64_t state_bytes, QcClass class)
{
	return class == QC_CLASS_ROW_BLOCK ? (uint32_t) (mem_round_to_page(state_bytes) / QC_PAGE_SIZE / 128 + 1) : 0;
}

/* Return the size of the page table for a block with `pages` bytes of pages. */
static uint64_t
mem_page_table_bytes(uint64_t fixed, uint64_t pages)
{
	uint64_t	n = (mem_round_to_page(fixed) + pages) / QC_PAGE_SIZE + 2;

	/* It is in the block itself, which makes the block larger. */
	return (n + n * sizeof(QcPage) / QC_PAGE_SIZE) * sizeof(QcPage);
}

uint64_t
qc_mem_block_size(uint64_t fixed, const uint64_t budgets[QC_BUDGET_COUNT])
{
	uint64_t	pages = (uint64_t) mem_own_pages(budgets[QC_BUDGET_STATE], QC_CLASS_ROW_BLOCK) * QC_PAGE_SIZE;

	for (int i = 0; i < QC_BUDGET_COUNT; i++)
		pages += mem_round_to_page(budgets[i]);
	return mem_round_to_page(fixed + mem_page_table_bytes(fixed, pages)) + pages;
}

void
qc_mem_init(QcMem *mem, uint64_t size, uint64_t fixed, const uint64_t budgets[QC_BUDGET_COUNT])
{
	uint64_t	state_bytes = budgets[QC_BUDGET_STATE];
	uint64_t	pages = (uint64_t) mem_own_pages(budgets[QC_BUDGET_STATE], QC_CLASS_ROW_BLOCK) * QC_PAGE_SIZE;

	assert(size >= qc_mem_block_size(fixed, budgets));
	assert(size / QC_REF_UNIT <= UINT32_MAX);
	memset(mem, 0, sizeof(*mem));
	mem->size = size;
	for (int i = 0; i < QC_BUDGET_COUNT; i++)
	{
		mem->total[i] = mem->left[i] = mem_round_to_page(budgets[i]);
		pages += mem->left[i];
	}
	mem->pages = (fixed + QC_REF_UNIT - 1) / QC_REF_UNIT * QC_REF_UNIT;
	mem->next_page = mem_round_to_page(fixed + mem_page_table_bytes(fixed, pages));
	memset((uint8_t *) mem + mem->pages, 0, mem_page_table_bytes(fixed, pages) - QC_REF_UNIT);

	/*
	 * Recovery may need a page more in each class, because objects lie in other pages than they
	 * did.
	 */
	mem->spare = mem_round_to_page(state_bytes / 16);
	if (mem->spare < SPARE_PAGES_MIN * QC_PAGE_SIZE)
		mem->spare = SPARE_PAGES_MIN * QC_PAGE_SIZE;
	if (mem->spare > state_bytes / 4)
		mem->spare = mem_round_to_page(state_bytes / 4);
}

static QcPage *
mem_page_at(const QcMem *mem, uint32_t number)
{
	qc_assert((uint64_t) number * QC_PAGE_SIZE < mem->size);
	return (QcPage *) ((uint8_t *) (uintptr_t) mem + mem->pages) + number;
}

/* Number of the page in which an object lies. */
static uint32_t
mem_page_of(QcRef ref)
{
	return ref / (QC_PAGE_SIZE / QC_REF_UNIT);
}

/* Return the list for a page with nfree free objects. A full page is in no list. */
static uint8_t
mem_list_for(QcClass class, uint32_t nfree)
{
	qc_assert(nfree > 0 && nfree <= class_info[class].per_page);
	if (nfree == class_info[class].per_page)
		return QC_PAGE_EMPTY;
	return (uint8_t) (nfree / class_info[class].per_list);
}

/* Put a page at the head of the list that matches its number of free objects. */
static void
mem_link_page(QcMem *mem, uint32_t number)
{
	QcPage	   *page = mem_page_at(mem, number);
	uint32_t   *head;

	page->list = mem_list_for((QcClass) page->class, page->nfree);
	head = &mem->lists[page->class][page->list];
	mem->nempty[page->class] += page->list == QC_PAGE_EMPTY;
	page->prev = 0;
	page->next = *head;
	if (*head != 0)
		mem_page_at(mem, *head)->prev = number;
	*head = number;
}

/* Remove a page from the list into which mem_link_page put it. */
static void
mem_unlink_page(QcMem *mem, uint32_t number)
{
	QcPage	   *page = mem_page_at(mem, number);

	qc_assert(page->prev != 0 || mem->lists[page->class][page->list] == number);
	mem->nempty[page->class] -= page->list == QC_PAGE_EMPTY;
	if (page->prev != 0)
		mem_page_at(mem, page->prev)->next = page->next;
	else
		mem->lists[page->class][page->list] = page->next;
	if (page->next != 0)
		mem_page_at(mem, page->next)->prev = page->prev;
}

/* Count the empty pages that the class could give away and still honor its credits. */
static uint32_t
mem_surplus_pages(const QcMem *mem, QcClass class)
{
	const QcPool *pool = &mem->pools[class];
	uint32_t	pages = (pool->nfree - pool->ncredited) / class_info[class].per_page;
	uint32_t	own = mem_own_pages(mem->total[QC_BUDGET_STATE], class);

	qc_assert(mem->nempty[class] <= pool->npages);
	if (pages + own > pool->npages)
		pages = pool->npages > own ? pool->npages - own : 0;
	return pages < mem->nempty[class] ? pages : mem->nempty[class];
}

/* Return the bytes that the class could still get, including surplus pages of other classes. */
static uint64_t
mem_bytes_available(const QcMem *mem, QcClass class)
{
	QcBudget	budget = class_info[class].budget;
	uint64_t	bytes = mem->left[budget];

	for (int i = 0; i < QC_CLASS_COUNT; i++)
	{
		if (class_info[i].budget == budget && i != (int) class)
			bytes += (uint64_t) mem_surplus_pages(mem, (QcClass) i) * QC_PAGE_SIZE;
	}
	return bytes;
}

/* Take an empty page from another class of the budget. The caller has checked that there is one. */
static uint32_t
mem_steal_page(QcMem *mem, QcClass class)
{
	for (int i = 0; i < QC_CLASS_COUNT; i++)
	{
		QcPool	   *pool = &mem->pools[i];
		uint32_t	number = mem->lists[i][QC_PAGE_EMPTY];

		if (class_info[i].budget != class_info[class].budget || i == (int) class ||
			mem_surplus_pages(mem, (QcClass) i) == 0)
			continue;
		mem_unlink_page(mem, number);
		pool->npages--;
		pool->nfree -= class_info[i].per_page;
		return number;
	}
	assert(false);
	return 0;
}

/*
 * Give the class one more page: an unused one if possible, otherwise one from another
 * class. Returns false if there is none, or if fewer than `spare` bytes of the state budget would
 * remain.
 */
static bool
mem_add_page(QcMem *mem, QcClass class, uint64_t spare)
{
	const QcClassInfo *info = &class_info[class];
	QcPool	   *pool = &mem->pools[class];
	uint64_t	needed = QC_PAGE_SIZE + (info->budget == QC_BUDGET_STATE ? spare : 0);
	bool		own = pool->npages < mem_own_pages(mem->total[QC_BUDGET_STATE], class);
	uint32_t	number;

	if (!own && mem->left[info->budget] < needed && mem_bytes_available(mem, class) < needed)
		return false;
	if (own || mem->left[info->budget] >= QC_PAGE_SIZE)
	{
		assert(mem->next_page + QC_PAGE_SIZE <= mem->size);
		number = (uint32_t) (mem->next_page / QC_PAGE_SIZE);
		mem->left[info->budget] -= own ? 0 : QC_PAGE_SIZE;
		mem->next_page += QC_PAGE_SIZE;
	}
	else
		number = mem_steal_page(mem, class);
	*mem_page_at(mem, number) = (QcPage)
	{
		.nfree = (uint16_t) info->per_page, .class = (uint8_t) class
	};
	pool->npages++;
	pool->nfree += info->per_page;
	mem_link_page(mem, number);
	return true;
}

/* Return the number of free objects that the class must have to grant a credit for n. */
static uint32_t
mem_objects_wanted(QcClass class, uint32_t n, QcUrgency urgency)
{
	bool		of_pops = class == QC_CLASS_LEASE || class == QC_CLASS_FLIGHT || class == QC_CLASS_TIMER;

	return n > 0 && of_pops && urgency > QC_URGENCY_LAST_RESORT ? n + QC_LAST_RESORT_OBJECTS : n;
}

/*
 * Would n more objects fill empty pages of the class that must stay in the reserve? Once every page
 * has been used, the reserve consists of such pages only. A class may always use one page, because
 * each commit needs a few short-lived objects.
 */
static bool
mem_invades_reserve(const QcMem *mem, QcClass class, uint32_t n, uint64_t spare)
{
	const QcClassInfo *info = &class_info[class];
	const QcPool *pool = &mem->pools[class];
	uint64_t	remaining;

	qc_assert(pool->nfree - pool->ncredited >= n);
	if (mem->left[QC_BUDGET_STATE] >= spare || info->budget != QC_BUDGET_STATE ||
		pool->nused + pool->ncredited + n <= info->per_page)
		return false;
	remaining = (pool->nfree - pool->ncredited - n) / info->per_page;
	return remaining < mem_surplus_pages(mem, class) &&
		mem_bytes_available(mem, class) + remaining * QC_PAGE_SIZE < spare;
}

/* Return the bytes that a credit must leave free, if it adds this many flights. */
static uint64_t
mem_bytes_reserved(const QcMem *mem, QcUrgency urgency, uint32_t flights)
{
	const QcPool *pool = &mem->pools[QC_CLASS_FLIGHT];
	uint64_t	answers = urgency > QC_URGENCY_BURIES ? (uint64_t) pool->nused + pool->ncredited + flights : 0;

	/* Whole pages only, since each urgency leaves some slack to the next. */
	return mem->spare / QC_URGENCY_ADDS * urgency +
		answers * (class_info[QC_CLASS_UNSETTLED_ITEM].bytes + class_info[QC_CLASS_SIDE_ITEM].bytes) / QC_PAGE_SIZE * QC_PAGE_SIZE;
}

/*
 * A pop and its reject may together begin one page each for flights, leases, timers, entries, their items, pending
 * appends and dead letters. In a small reserve, the slack between two urgencies does not cover these.
 */
#define ANSWER_PAGES	7

bool
qc_mem_can_answer(const QcMem *mem, uint32_t n)
{
	uint64_t	reserved = mem_bytes_reserved(mem, QC_URGENCY_POSTPONES, n) + QC_PAGE_SIZE;
	uint64_t	slack = mem->spare / QC_URGENCY_ADDS * (QC_URGENCY_POSTPONES - QC_URGENCY_BURIES);

	if (slack < (ANSWER_PAGES - 1) * QC_PAGE_SIZE)
		reserved = mem_bytes_reserved(mem, QC_URGENCY_DELIVERS, n) + QC_PAGE_SIZE;
	return mem->left[QC_BUDGET_STATE] >= reserved ||
		mem_bytes_available(mem, QC_CLASS_FLIGHT) + (uint64_t) mem_surplus_pages(mem, QC_CLASS_FLIGHT) * QC_PAGE_SIZE >= reserved;
}

bool
qc_mem_credit(QcMem *mem, QcClass class, uint32_t n, QcUrgency urgency)
{
	QcPool	   *pool = &mem->pools[class];
	uint64_t	spare;
	uint32_t	wanted;

	qc_assert(pool->ncredited <= pool->nfree);
	if (n == 0)
		return true;

	/* Flights are reused, so their own pages do not show that dead letters have filled the memory. */
	if (class == QC_CLASS_FLIGHT && urgency == QC_URGENCY_DELIVERS && !qc_mem_can_answer(mem, n))
		return false;
	spare = mem_bytes_reserved(mem, urgency, class == QC_CLASS_FLIGHT ? n : 0);
	wanted = mem_objects_wanted(class, n, urgency);
	while (pool->nfree - pool->ncredited < wanted)
	{
		if (!mem_add_page(mem, class, spare))
			return false;
	}
	if (mem_invades_reserve(mem, class, wanted, spare))
		return false;
	pool->ncredited += n;
	return true;
}

void
qc_mem_uncredit(QcMem *mem, QcClass class, uint32_t n)
{
	QcPool	   *pool = &mem->pools[class];

	assert(pool->ncredited >= n);
	pool->ncredited -= n;
}

uint64_t
qc_mem_needed(const QcMem *mem, const uint32_t n[QC_CLASS_COUNT], QcUrgency urgency)
{
	uint64_t	left = mem->left[QC_BUDGET_STATE];
	uint64_t	wanted = mem_bytes_reserved(mem, urgency, n[QC_CLASS_FLIGHT]);

	for (int i = 0; i < QC_CLASS_COUNT; i++)
	{
		const QcPool *pool = &mem->pools[i];
		uint32_t	have = pool->nfree - pool->ncredited;
		uint32_t	objects = mem_objects_wanted((QcClass) i, n[i], urgency);

		if (class_info[i].budget != QC_BUDGET_STATE)
			continue;
		if (objects > have)
			wanted += ((objects - have - 1) / class_info[i].per_page + 1) * (uint64_t) QC_PAGE_SIZE;
		else if (n[i] == 0)
			left += (uint64_t) mem_surplus_pages(mem, (QcClass) i) * QC_PAGE_SIZE;
	}

	/* The reserve grows with the budget. */
	return mem->total[QC_BUDGET_STATE] + (wanted > left ? (wanted - left) / 3 * 4 : 0) + QC_PAGE_SIZE;
}

/* Is a listed page still in the right list, after it has gained or lost one free object? */
static inline bool
mem_page_stays(const QcPage *page, const QcClassInfo *info)
{
	return page->nfree > 0 && page->nfree < info->per_page &&
		page->nfree - page->list * info->per_list < info->per_list;
}

/* Move a page to the list that matches its free objects. A full page is in no list. */
static void
mem_relist_page(QcMem *mem, uint32_t number, bool was_full)
{
	QcPage	   *page = mem_page_at(mem, number);

	qc_assert(page->nused_ever <= class_info[page->class].per_page);
	if (!was_full)
		mem_unlink_page(mem, number);
	if (page->nfree > 0)
		mem_link_page(mem, number);
}

/* The fullest page of the class that has a free object. */
static uint32_t
mem_fullest_page(const QcMem *mem, QcClass class)
{
	int			list = 0;

	while (mem->lists[class][list] == 0)
	{
		list++;
		assert(list < QC_PAGE_LISTS);
	}
	return mem->lists[class][list];
}

/*
 * Take an object from the fullest page and zero it. Freed objects are reused before untouched
 * ones. The class must have a free object that is not credited.
 */
static QcRef
mem_take_object(QcMem *mem, QcClass class)
{
	QcPool	   *pool = &mem->pools[class];
	uint32_t	number = mem_fullest_page(mem, class);
	QcPage	   *page = mem_page_at(mem, number);
	QcRef		ref = page->free;
	void	   *object;

	assert(page->nfree > 0 && page->class == class);
	qc_assert(pool->ncredited < pool->nfree);
	if (ref == 0)
	{
		ref = (QcRef) (((uint64_t) number * QC_PAGE_SIZE +
						(uint64_t) page->nused_ever++ * class_info[class].bytes) / QC_REF_UNIT);
		qc_prefetch_successors(qc_mem_at(mem, ref));
	}
	else
		memcpy(&page->free, qc_mem_at(mem, ref), sizeof(QcRef));
	object = qc_mem_at(mem, ref);
	page->nfree--;
	if (!mem_page_stays(page, &class_info[class]))
		mem_relist_page(mem, number, false);
	pool->nfree--;
	pool->nused++;
	memset(object, 0, class_info[class].bytes);
	return ref;
}

QcRef
qc_mem_alloc(QcMem *mem, QcClass class)
{
	QcPool	   *pool = &mem->pools[class];

	if (pool->nfree == pool->ncredited && !mem_add_page(mem, class, 0))
		return 0;
	return mem_take_object(mem, class);
}

QcRef
qc_mem_alloc_credited(QcMem *mem, QcClass class)
{
	qc_mem_uncredit(mem, class, 1);
	return mem_take_object(mem, class);
}

void
qc_mem_free(QcMem *mem, QcClass class, QcRef ref)
{
	QcPool	   *pool = &mem->pools[class];
	QcPage	   *page = mem_page_at(mem, mem_page_of(ref));

	if (ref == 0)
		return;
	assert(pool->nused > 0 && page->class == class);
	memcpy(qc_mem_at(mem, ref), &page->free, sizeof(QcRef));
	page->free = ref;
	page->nfree++;
	pool->nused--;
	pool->nfree++;
	if (page->nfree == 1 || !mem_page_stays(page, &class_info[class]))
		mem_relist_page(mem, mem_page_of(ref), page->nfree == 1);
}

/* Behind the objects that a page has handed out, it may hold leftovers of another class. */
bool
qc_mem_is(const QcMem *mem, QcClass class, QcRef ref)
{
	const QcPage *page = mem_page_at(mem, mem_page_of(ref));

	return ref != 0 && page->class == class &&
		(uint64_t) ref * QC_REF_UNIT % QC_PAGE_SIZE < (uint64_t) page->nused_ever * class_info[class].bytes;
}

QcRef
qc_mem_next(const QcMem *mem, QcClass class, QcRef after)
{
	const uint32_t page_units = QC_PAGE_SIZE / QC_REF_UNIT;
	uint32_t	units = class_info[class].bytes / QC_REF_UNIT;
	uint32_t	number = mem_page_of(after);
	uint32_t	next = after % page_units / units + 1;
	const QcPage *page = mem_page_at(mem, number);

	if (page->class == class && page->list != QC_PAGE_EMPTY && next < page->nused_ever)
		return number * page_units + next * units;
	return (uint64_t) (number + 1) * QC_PAGE_SIZE < mem->next_page ? (number + 1) * page_units : 0;
}

int64_t
qc_mem_headroom(const QcMem *mem)
{
	uint64_t	bytes = mem->left[QC_BUDGET_STATE];

	for (int i = 0; i < QC_CLASS_COUNT; i++)
	{
		if (mem->nempty[i] > 0 && class_info[i].budget == QC_BUDGET_STATE)
			bytes += (uint64_t) mem_surplus_pages(mem, (QcClass) i) * QC_PAGE_SIZE;
	}
	return (int64_t) bytes - (int64_t) mem_bytes_reserved(mem, QC_URGENCY_ADDS, 0);
}

void
qc_mem_class_use(const QcMem *mem, QcClass class, QcClassUse *use)
{
	const QcPool *pool = &mem->pools[class];

	use->name = class_info[class].name;
	use->budget = class_info[class].budget;
	use->objects = pool->nused;
	use->bytes = (uint64_t) pool->nused * class_info[class].bytes;
	use->page_bytes = (uint64_t) pool->npages * QC_PAGE_SIZE;
}

QcClass
qc_mem_name_class(size_t len)
{
	if (len <= 32)
		return QC_CLASS_NAME32;
	if (len <= 64)
		return QC_CLASS_NAME64;
	return len <= 128 ? QC_CLASS_NAME128 : QC_CLASS_NAME256;
}

void
qc_mem_usage(const QcMem *mem, QcBudget budget, uint64_t *used, uint64_t *limit)
{
	uint64_t	in_use = 0;
	uint64_t	given = 0;

	for (int i = 0; i < QC_CLASS_COUNT; i++)
	{
		if (class_info[i].budget != budget)
			continue;
		in_use += (uint64_t) mem->pools[i].nused * class_info[i].bytes;
		given += ((uint64_t) mem->pools[i].nused + mem->pools[i].nfree) * class_info[i].bytes;
	}
	*used = in_use;
	*limit = given + mem->left[budget];
}
