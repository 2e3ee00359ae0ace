/*
 * mem.h
 *		The core's memory while serving: one block handed over at start, cut into 16-byte
 *		aligned objects of fixed classes.
 *
 * An object is named by a QcRef, its distance from the block's start in units of 16 bytes, so that
 * the block may be mapped anywhere (0 = none).  Pages of 64 KiB are given to a class when it has no
 * free object.  Objects are taken from the fullest pages, so that others become empty: a page without objects
 * goes to whatever class of its budget lacks one.  The index and the dedup ids have budgets of their
 * own, where a page stays with its class; a ref into others that may be stale is asked about first (qc_mem_is).
 * Every class draws its pages from a budget; a full budget is an error of the caller before anything
 * is logged (doc/protocol.md, C2): what must not fail later is reserved first with qc_mem_credit.
 *
 * Everything here is called with the state lock held.
 */
#ifndef QC_STATE_MEM_H
#define QC_STATE_MEM_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "core/state/debug.h"

typedef uint32_t QcRef;

#define QC_REF_UNIT		16
#define QC_PAGE_SIZE	65536

/* CLASS(NAME, bytes, budget) */
#define QC_CLASS_LIST(CLASS) \
	CLASS(QUEUE, 576, STATE) \
	CLASS(GROUP, 256, STATE) \
	CLASS(PARTITION, 176, STATE) \
	CLASS(CURSOR, 112, STATE) \
	CLASS(LEASE, 128, STATE) \
	CLASS(FLIGHT, 64, STATE) \
	CLASS(PENDING, 48, STATE) \
	CLASS(UNSETTLED, 80, STATE) \
	CLASS(UNSETTLED_ITEM, 64, STATE) \
	CLASS(SIDE_ITEM, 64, STATE) \
	CLASS(LOG, 256, STATE) \
	CLASS(TIMER, 32, STATE) \
	CLASS(ALTER, 192, STATE) \
	CLASS(GRANT, 16, STATE) \
	CLASS(NAME32, 32, STATE) \
	CLASS(NAME64, 64, STATE) \
	CLASS(NAME128, 128, STATE) \
	CLASS(NAME256, 256, STATE) \
	CLASS(INDEX, 48, INDEX) \
	CLASS(DEDUP, 64, DEDUP)

typedef enum QcClass
{
#define QC_CLASS_ENUM(name, bytes, budget) QC_CLASS_##name,
	QC_CLASS_LIST(QC_CLASS_ENUM)
#undef QC_CLASS_ENUM
	QC_CLASS_COUNT
} QcClass;

typedef enum QcBudget
{
	QC_BUDGET_STATE,
	QC_BUDGET_INDEX,
	QC_BUDGET_DEDUP,
	QC_BUDGET_COUNT
} QcBudget;

/* Pages of a class that have free objects stand in lists: the first one is that of the fullest. */
#define QC_PAGE_LISTS	8
#define QC_PAGE_EMPTY	(QC_PAGE_LISTS - 1) /* ... the last one that of pages without objects */

typedef struct QcPage
{
	QcRef		free;			/* list through the first 4 bytes of each freed object */
	uint32_t	prev;			/* numbers of pages, 0 = none */
	uint32_t	next;
	uint16_t	nfree;
	uint16_t	nused_ever;		/* objects from this one on were never given out */
	uint8_t		class;
	uint8_t		list;
	uint16_t	unused;
} QcPage;

typedef struct QcPool
{
	uint32_t	pages[QC_PAGE_LISTS];	/* first page of each list */
	uint32_t	npages;
	uint32_t	nempty;			/* of these, without objects */
	uint32_t	nfree;
	uint32_t	ncredited;		/* of the free ones, promised */
	uint32_t	nused;
} QcPool;

/* Stands at the start of the block. */
typedef struct QcMem
{
	uint64_t	size;			/* of the whole block */
	uint64_t	pages;			/* byte offset of the QcPage of the block's first 64 KiB */
	uint64_t	next_page;		/* byte offset of the first page not given out */
	uint64_t	total[QC_BUDGET_COUNT]; /* bytes of each budget */
	uint64_t	left[QC_BUDGET_COUNT];	/* bytes that may still be given to classes */
	uint64_t	spare;			/* of the state budget: not for promises, so that recovery finds
								 * room for what was live */
	QcHold	   *hold;			/* set in the shared state of a debug build, otherwise NULL */
	QcPool		pools[QC_CLASS_COUNT];
} QcMem;

/* Bytes of block needed for these budgets when `fixed` bytes stand before the first page. */
extern uint64_t qc_mem_block_size(uint64_t fixed, const uint64_t budgets[QC_BUDGET_COUNT]);

/* Lay out the pools; pages begin after `fixed` bytes. */
extern void qc_mem_init(QcMem *mem, uint64_t size, uint64_t fixed,
						const uint64_t budgets[QC_BUDGET_COUNT]);

/*
 * Who asks for a promise decides how much of the state budget must stay free: what adds to the state leaves most, what
 * takes away from it least, so that a full state can be emptied and recovered.
 */
typedef enum QcUrgency
{
	QC_URGENCY_EMPTIES = 1,		/* acknowledgements, drops, decisions: also in a state that was
								 * loaded anew and has spread over more pages */
	QC_URGENCY_BURIES = 3,		/* dead letters: also after pops have used up their share */
	QC_URGENCY_DELIVERS = 8,
	QC_URGENCY_ADDS = 16
} QcUrgency;

/* Promise n objects; false = the budget is full and nothing is promised. */
extern bool qc_mem_credit(QcMem *mem, QcClass class, uint32_t n, QcUrgency urgency);
extern void qc_mem_uncredit(QcMem *mem, QcClass class, uint32_t n);

/* How large the state budget would have to be for these promises, given one by one, n[class] of each class. */
extern uint64_t qc_mem_needed(const QcMem *mem, const uint32_t n[QC_CLASS_COUNT], QcUrgency urgency);

/* A zeroed object, 0 when the budget is full (never takes a promised one). */
extern QcRef qc_mem_alloc(QcMem *mem, QcClass class);

/* A zeroed object out of those promised: cannot fail. */
extern QcRef qc_mem_alloc_credited(QcMem *mem, QcClass class);
extern void qc_mem_free(QcMem *mem, QcClass class, QcRef ref);

/*
 * May an object of the class be at this ref, which was one's earlier?  Then it is a live one, a freed one, whose first four bytes
 * are 0 or a ref to an object of its class, or one of zeros.
 */
extern bool qc_mem_is(const QcMem *mem, QcClass class, QcRef ref);

/* What a class has: live objects, the bytes of them, and bytes of its pages. */
typedef struct QcClassUse
{
	const char *name;
	QcBudget	budget;
	uint64_t	objects;
	uint64_t	bytes;
	uint64_t	page_bytes;
} QcClassUse;

extern void qc_mem_class_use(const QcMem *mem, QcClass class, QcClassUse *use);

/* Class for a name of len bytes. */
extern QcClass qc_mem_name_class(size_t len);

/* Bytes of a budget in use by live objects and its whole size. */
extern void qc_mem_usage(const QcMem *mem, QcBudget budget, uint64_t *used, uint64_t *limit);

/* The object that a ref names.  Every walk over the state comes through here, so this is where a debug build counts steps. */
static inline void *
qc_mem_at(const QcMem *mem, QcRef ref)
{
#ifdef QLOG_DEBUG
	if (mem->hold != NULL)
		mem->hold->steps++;
#endif
	return ref == 0 ? NULL : (void *) ((uintptr_t) mem + (uintptr_t) ref * QC_REF_UNIT);
}

static inline QcRef
qc_mem_ref(const QcMem *mem, const void *object)
{
	return object == NULL ? 0 :
		(QcRef) (((uintptr_t) object - (uintptr_t) mem) / QC_REF_UNIT);
}

/* Allocate an object out of a promise, or else out of free memory, which may fail with 0. */
static inline QcRef
qc_mem_take(QcMem *mem, QcClass class, bool credited)
{
	return credited ? qc_mem_alloc_credited(mem, class) : qc_mem_alloc(mem, class);
}

#endif							/* QC_STATE_MEM_H */
