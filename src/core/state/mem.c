/*
 * mem.c
 *		Fixed-class allocator over the core's one memory block.
 */
#include "core/state/mem.h"

#include <assert.h>
#include <string.h>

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

static uint64_t
round_page(uint64_t bytes)
{
	return (bytes + QC_PAGE_SIZE - 1) / QC_PAGE_SIZE * QC_PAGE_SIZE;
}

/* Bytes of the page table of a block whose pages take so many. */
static uint64_t
table_bytes(uint64_t fixed, uint64_t pages)
{
	uint64_t	n = (round_page(fixed) + pages) / QC_PAGE_SIZE + 2;

	/* It stands in the block itself, which makes the block larger. */
	return (n + n * sizeof(QcPage) / QC_PAGE_SIZE) * sizeof(QcPage);
}

uint64_t
qc_mem_block_size(uint64_t fixed, const uint64_t budgets[QC_BUDGET_COUNT])
{
	uint64_t	pages = 0;

	for (int i = 0; i < QC_BUDGET_COUNT; i++)
		pages += round_page(budgets[i]);
	return round_page(fixed + table_bytes(fixed, pages)) + pages;
}

void
qc_mem_init(QcMem *mem, uint64_t size, uint64_t fixed, const uint64_t budgets[QC_BUDGET_COUNT])
{
	uint64_t	state_bytes = budgets[QC_BUDGET_STATE];
	uint64_t	pages = 0;

	assert(size >= qc_mem_block_size(fixed, budgets));
	assert(size / QC_REF_UNIT <= UINT32_MAX);
	memset(mem, 0, sizeof(*mem));
	mem->size = size;
	for (int i = 0; i < QC_BUDGET_COUNT; i++)
	{
		mem->total[i] = mem->left[i] = round_page(budgets[i]);
		pages += mem->left[i];
	}
	mem->pages = (fixed + QC_REF_UNIT - 1) / QC_REF_UNIT * QC_REF_UNIT;
	mem->next_page = round_page(fixed + table_bytes(fixed, pages));
	memset((uint8_t *) mem + mem->pages, 0, table_bytes(fixed, pages) - QC_REF_UNIT);

	/*
	 * Recovery may need a page more in each class, because objects lie in other pages than they
	 * did.
	 */
	mem->spare = round_page(state_bytes / 16);
	if (mem->spare < QC_CLASS_COUNT * QC_PAGE_SIZE)
		mem->spare = QC_CLASS_COUNT * QC_PAGE_SIZE;
	if (mem->spare > state_bytes / 4)
		mem->spare = round_page(state_bytes / 4);
}

static QcPage *
page_at(const QcMem *mem, uint32_t number)
{
	return (QcPage *) ((uint8_t *) (uintptr_t) mem + mem->pages) + number;
}

/* Number of the page in which an object lies. */
static uint32_t
page_of(QcRef ref)
{
	return ref / (QC_PAGE_SIZE / QC_REF_UNIT);
}

/* The list in which a page with so many free objects stands; one without any stands in none. */
static uint8_t
list_for(QcClass class, uint32_t nfree)
{
	if (nfree == class_info[class].per_page)
		return QC_PAGE_EMPTY;
	return (uint8_t) (nfree / class_info[class].per_list);
}

static void
page_link(QcMem *mem, uint32_t number)
{
	QcPage	   *page = page_at(mem, number);
	QcPool	   *pool = &mem->pools[page->class];
	uint32_t   *head;

	page->list = list_for((QcClass) page->class, page->nfree);
	head = &pool->pages[page->list];
	pool->nempty += page->list == QC_PAGE_EMPTY;
	page->prev = 0;
	page->next = *head;
	if (*head != 0)
		page_at(mem, *head)->prev = number;
	*head = number;
}

static void
page_unlink(QcMem *mem, uint32_t number)
{
	QcPage	   *page = page_at(mem, number);
	QcPool	   *pool = &mem->pools[page->class];

	pool->nempty -= page->list == QC_PAGE_EMPTY;
	if (page->prev != 0)
		page_at(mem, page->prev)->next = page->next;
	else
		pool->pages[page->list] = page->next;
	if (page->next != 0)
		page_at(mem, page->next)->prev = page->prev;
}

/* Pages without objects that the class could give away and keep its promises. */
static uint32_t
pages_to_spare(const QcMem *mem, QcClass class)
{
	const QcPool *pool = &mem->pools[class];
	uint32_t	pages = (pool->nfree - pool->ncredited) / class_info[class].per_page;

	return pages < pool->nempty ? pages : pool->nempty;
}

/* Bytes that the class could still be given, by others of its budget, too. */
static uint64_t
bytes_left(const QcMem *mem, QcClass class)
{
	QcBudget	budget = class_info[class].budget;
	uint64_t	bytes = mem->left[budget];

	for (int i = 0; i < QC_CLASS_COUNT; i++)
	{
		if (class_info[i].budget == budget && i != (int) class)
			bytes += (uint64_t) pages_to_spare(mem, (QcClass) i) * QC_PAGE_SIZE;
	}
	return bytes;
}

/* Take a page without objects from another class of the budget; there is one. */
static uint32_t
take_page(QcMem *mem, QcClass class)
{
	for (int i = 0; i < QC_CLASS_COUNT; i++)
	{
		QcPool	   *pool = &mem->pools[i];
		uint32_t	number = pool->pages[QC_PAGE_EMPTY];

		if (class_info[i].budget != class_info[class].budget || i == (int) class ||
			pages_to_spare(mem, (QcClass) i) == 0)
			continue;
		page_unlink(mem, number);
		pool->npages--;
		pool->nfree -= class_info[i].per_page;
		return number;
	}
	assert(false);
	return 0;
}

/* Give one more page to the class; false when its budget is full but for what is to be spared. */
static bool
add_page(QcMem *mem, QcClass class, uint64_t spare)
{
	const QcClassInfo *info = &class_info[class];
	QcPool	   *pool = &mem->pools[class];
	uint64_t	needed = QC_PAGE_SIZE + (info->budget == QC_BUDGET_STATE ? spare : 0);
	uint32_t	number;

	if (mem->left[info->budget] < needed && bytes_left(mem, class) < needed)
		return false;
	if (mem->left[info->budget] >= QC_PAGE_SIZE)
	{
		assert(mem->next_page + QC_PAGE_SIZE <= mem->size);
		number = (uint32_t) (mem->next_page / QC_PAGE_SIZE);
		mem->left[info->budget] -= QC_PAGE_SIZE;
		mem->next_page += QC_PAGE_SIZE;
	}
	else
		number = take_page(mem, class);
	*page_at(mem, number) = (QcPage)
	{
		.nfree = (uint16_t) info->per_page, .class = (uint8_t) class
	};
	/* A stale ref finds no leavings of another class (qc_mem_is). */
	memset((uint8_t *) mem + (uint64_t) number * QC_PAGE_SIZE, 0, QC_PAGE_SIZE);
	pool->npages++;
	pool->nfree += info->per_page;
	page_link(mem, number);
	return true;
}

bool
qc_mem_credit(QcMem *mem, QcClass class, uint32_t n, QcUrgency urgency)
{
	QcPool	   *pool = &mem->pools[class];

	while (pool->nfree - pool->ncredited < n)
	{
		if (!add_page(mem, class, mem->spare / QC_URGENCY_ADDS * urgency))
			return false;
	}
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
	uint64_t	wanted = mem->spare / QC_URGENCY_ADDS * urgency;

	for (int i = 0; i < QC_CLASS_COUNT; i++)
	{
		const QcPool *pool = &mem->pools[i];
		uint32_t	have = pool->nfree - pool->ncredited;

		if (class_info[i].budget != QC_BUDGET_STATE)
			continue;
		if (n[i] > have)
			wanted += ((n[i] - have - 1) / class_info[i].per_page + 1) * (uint64_t) QC_PAGE_SIZE;
		else if (n[i] == 0)
			left += (uint64_t) pages_to_spare(mem, (QcClass) i) * QC_PAGE_SIZE;
	}

	/* What is to be spared grows with the budget. */
	return mem->total[QC_BUDGET_STATE] + (wanted > left ? (wanted - left) / 3 * 4 : 0) + QC_PAGE_SIZE;
}

/* The page has one free object more or less than it had: it may belong into another list. */
static void
page_changed(QcMem *mem, uint32_t number, bool was_full)
{
	QcPage	   *page = page_at(mem, number);
	const QcClassInfo *info = &class_info[page->class];

	if (!was_full && page->nfree > 0 && page->nfree < info->per_page &&
		page->nfree - page->list * info->per_list < info->per_list)
		return;
	if (!was_full)
		page_unlink(mem, number);
	if (page->nfree > 0)
		page_link(mem, number);
}

/* The fullest page of the class that has a free object. */
static uint32_t
fullest(const QcPool *pool)
{
	int			list = 0;

	while (pool->pages[list] == 0)
	{
		list++;
		assert(list < QC_PAGE_LISTS);
	}
	return pool->pages[list];
}

static QcRef
pop_free(QcMem *mem, QcClass class)
{
	QcPool	   *pool = &mem->pools[class];
	uint32_t	number = fullest(pool);
	QcPage	   *page = page_at(mem, number);
	QcRef		ref = page->free;
	void	   *object;

	assert(page->nfree > 0 && page->class == class);
	if (ref == 0)
		ref = (QcRef) (((uint64_t) number * QC_PAGE_SIZE +
						(uint64_t) page->nused_ever++ * class_info[class].bytes) / QC_REF_UNIT);
	else
		memcpy(&page->free, qc_mem_at(mem, ref), sizeof(QcRef));
	object = qc_mem_at(mem, ref);
	page->nfree--;
	page_changed(mem, number, false);
	pool->nfree--;
	pool->nused++;
	memset(object, 0, class_info[class].bytes);
	return ref;
}

QcRef
qc_mem_alloc(QcMem *mem, QcClass class)
{
	QcPool	   *pool = &mem->pools[class];

	if (pool->nfree == pool->ncredited && !add_page(mem, class, 0))
		return 0;
	return pop_free(mem, class);
}

QcRef
qc_mem_alloc_credited(QcMem *mem, QcClass class)
{
	qc_mem_uncredit(mem, class, 1);
	return pop_free(mem, class);
}

void
qc_mem_free(QcMem *mem, QcClass class, QcRef ref)
{
	QcPool	   *pool = &mem->pools[class];
	QcPage	   *page = page_at(mem, page_of(ref));

	if (ref == 0)
		return;
	assert(pool->nused > 0 && page->class == class);
	memcpy(qc_mem_at(mem, ref), &page->free, sizeof(QcRef));
	page->free = ref;
	page->nfree++;
	page_changed(mem, page_of(ref), page->nfree == 1);
	pool->nused--;
	pool->nfree++;
}

bool
qc_mem_is(const QcMem *mem, QcClass class, QcRef ref)
{
	return ref != 0 && page_at(mem, page_of(ref))->class == class;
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
