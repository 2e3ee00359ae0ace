/*
 * pauses.c
 *		A library for QlogPauses.pm, which lets a server's processes lose their CPU at awkward moments.
 *
 * It is preloaded after qlog, and redirects qlog's calls of locks, waits, wake-ups and writes to itself. So it works with any
 * build of qlog. It pauses at random before and after each such call, and after each wake-up within an LWLock.
 * For each tenth of a second, PAUSE_SEED chooses a few call sites that pause often.
 *
 * It also logs which of qlog's locks are held over which waits. These lines show a forbidden order that no run has to hit.
 */
#include "postgres.h"

#include <dlfcn.h>
#include <link.h>
#include <semaphore.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#include "fmgr.h"
#include "miscadmin.h"
#include "storage/lwlock.h"
#include "utils/wait_event.h"

PG_MODULE_MAGIC;

#define HELD_MAX 16
#define NOTES_MAX 256

/* Each redirected function, and its Kind. All take at most six integers or pointers. */
#define FUNCTIONS(EACH) \
	EACH(LWLockAcquire, WAITS_FOR_LOCK) \
	EACH(LWLockAcquireOrWait, WAITS_FOR_LOCK) \
	EACH(LWLockConditionalAcquire, TRIES_LOCK) \
	EACH(LWLockRelease, GOES_ON) \
	EACH(SetLatch, GOES_ON) \
	EACH(ResetLatch, GOES_ON) \
	EACH(WaitLatch, SLEEPS) \
	EACH(WaitEventSetWait, SLEEPS) \
	EACH(PGSemaphoreLock, SLEEPS) \
	EACH(PGSemaphoreUnlock, GOES_ON) \
	EACH(ConditionVariableBroadcast, GOES_ON) \
	EACH(ConditionVariableTimedSleep, SLEEPS) \
	EACH(LockAcquire, SLEEPS) \
	EACH(LockRelease, GOES_ON) \
	EACH(GetFlushRecPtr, GOES_ON) \
	EACH(XLogInsert, USES_DISK) \
	EACH(XLogFlush, USES_DISK) \
	EACH(pwritev, USES_DISK) \
	EACH(pread, USES_DISK)

/* What a function may do to its caller. */
enum Kind
{
	GOES_ON,
	TRIES_LOCK,
	WAITS_FOR_LOCK,
	SLEEPS,
	USES_DISK
};

extern PGDLLEXPORT void _PG_init(void);

static uint64 seed;
static uintptr_t qlog_address;
static LWLock *state_lock;

/* The locks that qlog has asked for in this process, and may still hold. */
static LWLock *held[HELD_MAX];
static int	nheld;

static uint64
mix(uint64 x)
{
	for (int i = 0; i < 3; i++)
		x = (x ^ (x >> 31)) * UINT64_C(0x9e3779b97f4a7c15);
	return x ^ (x >> 32);
}

static uint64
random_below(uint64 bound)
{
	static uint64 calls;

	return mix(seed + ((uint64) MyProcPid << 40) + ++calls) % bound;
}

/* At any time, between a half and a sixteenth of the call sites are slow. */
static bool
is_slow_now(uint64 site)
{
	struct timespec now;
	uint64		phase;

	clock_gettime(CLOCK_MONOTONIC, &now);
	phase = mix(seed + now.tv_sec * 10 + now.tv_nsec / 100000000);
	return mix(phase + site) % (2 << (phase % 4)) == 0;
}

static void
maybe_pause(uint64 site)
{
	int			saved_errno = errno;

	if (!IsUnderPostmaster || random_below(is_slow_now(site) ? 2 : 3000) != 0)
		return;

	/* A pause under the state lock stops all others too, and so changes few orders. */
	if (state_lock != NULL && LWLockHeldByMe(state_lock) && random_below(50) != 0)
		return;
	if (random_below(2000) == 0)
		usleep(random_below(150000));
	else if (random_below(25) == 0)
		usleep(random_below(10000));
	else if (random_below(4) == 0)
		usleep(random_below(2000));
	else
		usleep(random_below(200));
	errno = saved_errno;
}

static const char *
lock_name(const LWLock *lock)
{
	return GetLWLockIdentifier(PG_WAIT_LWLOCK, lock->tranche);
}

/* Log a line such as "pauses: sleeps with QlogWrite exclusive", unless this process has done so before. */
static void
note_once(const char *what, const LWLock *lock, bool is_shared)
{
	static uint64 notes[NOTES_MAX];
	static int	nnotes;
	uint64		note = mix(mix((uintptr_t) what) + lock->tranche) + is_shared;

	for (int i = 0; i < nnotes; i++)
	{
		if (notes[i] == note)
			return;
	}
	if (nnotes < NOTES_MAX)
		notes[nnotes++] = note;
	fprintf(stderr, "pauses: %s %s %s\n", what, lock_name(lock), is_shared ? "shared" : "exclusive");
}

/* `lock` and `mode` have a meaning only if the function takes a lock. */
static void
note_call(enum Kind kind, LWLock *lock, LWLockMode mode)
{
	for (int i = nheld - 1; i >= 0; i--)
	{
		if (!LWLockHeldByMe(held[i]))
			held[i] = held[--nheld];
		else if (kind != GOES_ON && kind != TRIES_LOCK)
			note_once(kind == SLEEPS ? "sleeps with" : "blocks with", held[i], LWLockHeldByMeInMode(held[i], LW_SHARED));
	}
	if (kind != WAITS_FOR_LOCK && kind != TRIES_LOCK)
		return;
	if (kind == WAITS_FOR_LOCK)
		note_once("waits for", lock, mode == LW_SHARED);
	if (nheld < HELD_MAX)
		held[nheld++] = lock;
	if (state_lock == NULL && strcmp(lock_name(lock), "QlogState") == 0)
		state_lock = lock;
}

#define DEFINE_WRAPPER(name, kind) \
	static long (*real_##name) (void *, long, long, long, long, long); \
	static long \
	pausing_##name(void *a, long b, long c, long d, long e, long f) \
	{ \
		uint64		site = 2 * ((uintptr_t) __builtin_return_address(0) - qlog_address); \
		long		result; \
	\
		note_call(kind, a, (LWLockMode) b); \
		maybe_pause(site); \
		result = real_##name(a, b, c, d, e, f); \
		maybe_pause(site + 1); \
		return result; \
	}

FUNCTIONS(DEFINE_WRAPPER);

/* The process has been woken, but does not run yet. The lock that it has waited for stands for the call site. */
static int
pausing_sem_wait(sem_t *semaphore)
{
	int			result = sem_wait(semaphore);

	maybe_pause(*my_wait_event_info);
	return result;
}

/* Replace a function's address in a module's table of imports, which the loader has made read-only. */
static void
redirect(const struct dl_phdr_info *module, void *from, void *to)
{
	for (int i = 0; i < module->dlpi_phnum; i++)
	{
		void	  **slots = (void **) (module->dlpi_addr + module->dlpi_phdr[i].p_vaddr);

		if (module->dlpi_phdr[i].p_type != PT_GNU_RELRO)
			continue;
		for (size_t k = 0; k < module->dlpi_phdr[i].p_memsz / sizeof(void *); k++)
		{
			if (slots[k] != from)
				continue;
			mprotect((void *) TYPEALIGN_DOWN(getpagesize(), &slots[k]), getpagesize(), PROT_READ | PROT_WRITE);
			slots[k] = to;
		}
	}
}

#define REDIRECT(name, kind) \
	real_##name = dlsym(RTLD_DEFAULT, #name); \
	if (real_##name != NULL) \
		redirect(module, real_##name, pausing_##name);

static int
visit_module(struct dl_phdr_info *module, size_t size, void *unused)
{
	/* The server itself has no name. Its imports are found only if it binds them at the start, as Debian's does. */
	if (module->dlpi_name[0] == '\0')
		redirect(module, sem_wait, pausing_sem_wait);
	else if (strstr(module->dlpi_name, "/qlog.so") != NULL)
	{
		qlog_address = module->dlpi_addr;
		FUNCTIONS(REDIRECT);
	}
	return 0;
}

void
_PG_init(void)
{
	const char *given = getenv("PAUSE_SEED");

	seed = mix(given != NULL ? strtoull(given, NULL, 10) : 0);
	dl_iterate_phdr(visit_module, NULL);
}
