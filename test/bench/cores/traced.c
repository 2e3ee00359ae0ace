/*
 * traced.c
 *		Count the cache lines that move between cores inside the serial parts of work.h.
 *
 *	 traced LOAD QUEUES CORES BATCH		lines per operation, in all and by the kind of their data
 *
 * The core is compiled with -fsanitize=thread, which calls a function before each access to memory.
 * This file defines those functions in place of the sanitizer's library, and keeps for each line of
 * shared memory the set of cores that have it. A line moves if a core reads it without having it,
 * or writes it without being its only owner. It counts once in a hold. Caches have no limit.
 *
 * With a BATCH above 1, one core runs so many holds of clients in a row on their behalf.
 */
#include <stdio.h>
#include <stdlib.h>

#include "work.h"

#define LINE	64
#define ROUNDS	8

/* The kinds of data, beyond the classes of objects. */
enum
{
	DATA_ALLOCATOR = QC_CLASS_COUNT,
	DATA_ROOT,
	DATA_TABLES,
	DATA_RING,
	DATA_SYSTEM_LOG,
	DATA_KINDS
};

static const char *const names[DATA_KINDS] = {
#define CLASS_NAME(name, bytes, budget) #name,
	QC_CLASS_LIST(CLASS_NAME)
	"ALLOCATOR", "ROOT", "TABLES", "RING", "SYSTEM_LOG"
};

/* A line of shared memory. */
typedef struct Line
{
	uint64_t	cores;			/* one bit for each core that has it */
	uint64_t	counted_in;		/* the serial part in which it last moved */
} Line;

/* The counts since the end of the warm-up. */
typedef struct Counts
{
	uint64_t	parts[SERIAL_KINDS];
	uint64_t	moved[SERIAL_KINDS];
	uint64_t	lines[DATA_KINDS];	/* under the state lock */
	uint64_t	accesses[DATA_KINDS];
} Counts;

static Line *lines;
static Counts counts;
static uintptr_t system_log;
static uint32_t batch;
static uint32_t own_core;		/* of the current client */
static uint32_t core;			/* that is running */
static uint64_t part;			/* the number of the current or last serial part */
static Serial inside = SERIAL_KINDS;

void
probe_begin(Serial kind)
{
	static uint32_t deputy;

	if (kind == SERIAL_CLIENT)
	{
		if (counts.parts[kind] % batch == 0)
			deputy = own_core;
		core = deputy;
	}
	counts.parts[kind]++;
	part++;
	inside = kind;
}

void
probe_end(Serial kind)
{
	(void) kind;
	inside = SERIAL_KINDS;
	core = own_core;
}

/* Return the kind of the data at an offset of the block. */
static int
data_at(uint64_t offset)
{
	const QcMem *mem = &work_state->mem;
	const QcPage *pages = (const QcPage *) ((const uint8_t *) mem + mem->pages);

	if (offset >= mem->size)
		return DATA_RING;
	if (offset < mem->pages)
		return offset < sizeof(QcMem) ? DATA_ALLOCATOR : offset < sizeof(QcState) ? DATA_ROOT : DATA_TABLES;
	if (offset < mem->pages + mem->size / QC_PAGE_SIZE * sizeof(QcPage))
		return DATA_ALLOCATOR;
	return offset - system_log < sizeof(QcLog) ? DATA_SYSTEM_LOG : pages[offset / QC_PAGE_SIZE].class;
}

/* Pass an access through the model of the caches. Private memory is ignored. */
static void
trace(const volatile void *address, size_t size, bool write)
{
	uint64_t	offset = (uintptr_t) address - (uintptr_t) work_state;
	uint64_t	me = UINT64_C(1) << core;

	if (lines == NULL || offset >= work_bytes || size == 0)
		return;
	if (inside < SERIAL_WRITE)
		counts.accesses[data_at(offset)]++;
	for (Line *line = &lines[offset / LINE]; line <= &lines[(offset + size - 1) / LINE]; line++)
	{
		if (write ? line->cores == me : (line->cores & me) != 0)
			continue;
		line->cores = write ? me : line->cores | me;
		if (inside == SERIAL_KINDS || line->counted_in == part)
			continue;
		line->counted_in = part;
		counts.moved[inside]++;
		counts.lines[data_at(offset)] += inside != SERIAL_WRITE;
	}
}

/* The functions that the compiler calls, and two of the C library that the linker diverts. */
/* *INDENT-OFF* */
#pragma GCC diagnostic ignored "-Wmissing-prototypes"
#pragma GCC diagnostic ignored "-Wunused-parameter"
#define PLAIN(n) \
	void __tsan_read##n(void *p) { trace(p, n, false); } \
	void __tsan_write##n(void *p) { trace(p, n, true); }
#define ATOMIC(n, T) \
	T __tsan_atomic##n##_load(T *p, int order) { trace(p, n / 8, false); return *p; } \
	void __tsan_atomic##n##_store(T *p, T v, int order) { trace(p, n / 8, true); *p = v; }
PLAIN(1) PLAIN(2) PLAIN(4) PLAIN(8) PLAIN(16) ATOMIC(32, uint32_t) ATOMIC(64, uint64_t)
void
__tsan_read_range(void *p, size_t n)
{
	trace(p, n, false);
}
void
__tsan_write_range(void *p, size_t n)
{
	trace(p, n, true);
}
#define CHANGE(name, new) \
	uint64_t __tsan_atomic64_##name(uint64_t *p, uint64_t v, int order) { uint64_t old = *p; trace(p, 8, true); *p = (new); return old; }
#define SWAP(n, T) \
	bool __tsan_atomic##n##_compare_exchange_strong(T *p, T *old, T v, int order, int failed) \
	{ trace(p, n / 8, true); return __atomic_compare_exchange_n(p, old, v, false, __ATOMIC_RELAXED, __ATOMIC_RELAXED); }
CHANGE(exchange, v) CHANGE(fetch_or, old | v) CHANGE(fetch_and, old & v) CHANGE(fetch_add, old + v) SWAP(32, uint32_t) SWAP(64, uint64_t)
void		__tsan_init(void) {}
void	   *__real_memset(void *p, int c, size_t n);
void	   *__real_memcpy(void *p, const void *q, size_t n);
void *
__wrap_memset(void *p, int c, size_t n)
{
	trace(p, n, true);
	return __real_memset(p, c, n);
}
void *
__wrap_memcpy(void *p, const void *q, size_t n)
{
	trace(q, n, false);
	trace(p, n, true);
	return __real_memcpy(p, q, n);
}

/* *INDENT-ON* */

/* Run rounds with each client on a fixed core. Two cores take turns, as the threads of timed.c do. */
static void
run_rounds(uint32_t cores, int rounds)
{
	uint32_t	threads = cores == 2 ? 2 : 1;
	uint32_t	client = 0;

	while (rounds-- > 0)
	{
		work_begin_round();
		do
		{
			client = work_choose((client + 1) % threads, threads);
			core = own_core = client % cores;
		} while (work_step(client));
	}
}

static void
print(const char *prefix, const char *name, uint64_t count)
{
	printf("%s%s %.3f\n", prefix, name, (double) count / (ROUNDS * WORK_ROUND));
}

int
main(int argc, char **argv)
{
	static const char *const serials[] = {"client", "settle", "checkpoint", "write"};

	if (argc != 5)
		return 1;
	work_init(argv[1], (uint32_t) atoi(argv[2]));
	batch = (uint32_t) atoi(argv[4]);
	system_log = (uintptr_t) qc_log_by_id(work_state, 0) - (uintptr_t) work_state;
	run_rounds(1, WORK_WARM_UP);
	lines = calloc(work_bytes / LINE, sizeof(Line));
	run_rounds((uint32_t) atoi(argv[3]), 2);
	counts = (Counts) {0};
	work_writes = 0;
	run_rounds((uint32_t) atoi(argv[3]), ROUNDS);
	print("", "writes", work_writes);
	for (int i = 0; i < SERIAL_KINDS; i++)
	{
		print("parts.", serials[i], counts.parts[i]);
		print("moved.", serials[i], counts.moved[i]);
	}
	for (int i = 0; i < DATA_KINDS; i++)
	{
		print("lines.", names[i], counts.lines[i]);
		print("accesses.", names[i], counts.accesses[i]);
	}
	return 0;
}
