/*
 * timed.c
 *		Time the serial parts of work.h on one thread, or on two that take turns on two cores.
 *
 *	 timed LOAD QUEUES THREADS ROUNDS	nanoseconds per operation under the lock and in the leader
 *	 timed								nanoseconds to move a cache line, to wake a sleeper, and to write
 *
 * The figures are medians or leave out interruptions, so other work on the machine matters little.
 */
#define _GNU_SOURCE

#include <pthread.h>
#include <sched.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "core/base/search.h"
#include "work.h"

#define SAMPLES			1001
#define INTERRUPTED_NS	500000
#define CHAIN			64		/* lines that one sample moves */
#define CHAIN_STRIDE	(4096 + 64) /* no prefetcher crosses a page */

static cpu_set_t allowed;
static _Thread_local uint64_t began;
static _Thread_local uint64_t spent[2]; /* in this step: under the lock, and writing */

/* The threads' common data, which belongs to the thread whose turn it is. */
static struct
{
	_Alignas(128) _Atomic uint32_t turn;
				_Alignas(128) uint32_t threads;
	uint32_t	round;
	uint32_t	rounds;
	uint64_t	samples[2][SAMPLES];
	sem_t		semaphore;
				_Alignas(128) volatile uint8_t chain[CHAIN][CHAIN_STRIDE];
}			run;

static void
nap(long nanoseconds)
{
	struct timespec length = {.tv_nsec = nanoseconds};

	nanosleep(&length, NULL);
}

static uint64_t
nanoseconds(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return (uint64_t) now.tv_sec * 1000000000 + (uint64_t) now.tv_nsec;
}

static double
median(uint64_t *samples, uint32_t n)
{
	qsort(samples, n, sizeof(uint64_t), qc_compare_u64);
	return (double) samples[n / 2];
}

void
probe_begin(Serial kind)
{
	(void) kind;
	atomic_thread_fence(memory_order_seq_cst);
	began = nanoseconds();
}

/* The release of a lock waits for the stores of its hold, and so does this fence. */
void
probe_end(Serial kind)
{
	uint64_t	ns;

	atomic_thread_fence(memory_order_seq_cst);
	ns = nanoseconds() - began;
	if (ns < INTERRUPTED_NS)
		spent[kind == SERIAL_WRITE] += ns;
}

/* Bind thread 0 to the first core that this process may use, and thread 1 to the last. */
static uint32_t
bind_thread(void *argument)
{
	uint32_t	thread = argument != NULL;
	int			cpu = thread == 0 ? 0 : CPU_SETSIZE - 1;
	cpu_set_t	set;

	while (!CPU_ISSET(cpu, &allowed))
		cpu += thread == 0 ? 1 : -1;
	CPU_ZERO(&set);
	CPU_SET(cpu, &set);
	if (sched_setaffinity(0, sizeof(set), &set) != 0)
		abort();
	return thread;
}

/* On a busy machine the two threads may never run at the same time, unless one of them pauses. */
static void
await_turn(uint32_t thread)
{
	for (uint32_t spins = 1; atomic_load(&run.turn) != thread; spins++)
	{
		if (spins % 500000 == 0)
			nap(1000);
	}
}

static void
pass_turn(uint32_t thread)
{
	atomic_store(&run.turn, (thread + 1) % run.threads);
}

/* Run a function on one or two threads. Its argument is NULL on the first. */
static void
run_threads(void *(*function) (void *), uint32_t threads)
{
	pthread_t	second;

	run.threads = threads;
	atomic_store(&run.turn, 0);
	if (threads > 1 && pthread_create(&second, NULL, function, &run) != 0)
		abort();
	function(NULL);
	if (threads > 1)
		pthread_join(second, NULL);
}

/* Take one step of a client in each turn, and add its times to the samples of the round. */
static void *
run_clients(void *argument)
{
	uint32_t	thread = bind_thread(argument);

	for (await_turn(thread); run.round < run.rounds; await_turn(thread))
	{
		bool		more;

		spent[0] = spent[1] = 0;
		more = work_step(work_choose(thread, run.threads));
		run.samples[0][run.round] += spent[0];
		run.samples[1][run.round] += spent[1];
		if (!more)
		{
			run.round++;
			work_begin_round();
		}
		pass_turn(thread);
	}
	pass_turn(thread);
	return NULL;
}

/* Follow a chain through lines that the other core has just written, and then write them. */
static void *
run_chain(void *argument)
{
	uint32_t	thread = bind_thread(argument);

	for (int i = 0; i < SAMPLES; i++)
	{
		uint8_t		at = 0;

		await_turn(thread);
		began = nanoseconds();
		for (int k = 0; k < CHAIN; k++)
			at = run.chain[at][0];
		run.samples[thread][i] = nanoseconds() - began;
		for (int k = 0; k < CHAIN; k++)
			run.chain[k][0] = (uint8_t) ((k * 21 + 13 + 2 * i) % CHAIN);
		pass_turn(thread);
	}
	return NULL;
}

/* Thread 1 sleeps on a semaphore, as a follower does. Thread 0 times the call that wakes it. */
static void *
run_wakes(void *argument)
{
	uint32_t	thread = bind_thread(argument);

	for (int i = 0; i < SAMPLES; i++)
	{
		if (thread == 1)
		{
			sem_wait(&run.semaphore);
			continue;
		}
		nap(100000);
		began = nanoseconds();
		sem_post(&run.semaphore);
		run.samples[0][i] = nanoseconds() - began;
	}
	return NULL;
}

/* Time the writing of so many records of 300 bytes over cached pages of a file. */
static double
time_write(size_t records)
{
	static char bytes[WORK_GROUP * 300];
	FILE	   *file = tmpfile();
	size_t		size = records * 300;

	for (size_t i = 0; i < 2 * SAMPLES; i++)
	{
		began = nanoseconds();
		if (file == NULL || pwrite(fileno(file), bytes, size, (off_t) (i % SAMPLES * size)) < 0)
			abort();
		run.samples[0][i % SAMPLES] = nanoseconds() - began;
	}
	fclose(file);
	return median(run.samples[0], SAMPLES);
}

static void
time_machine(void)
{
	run_threads(run_chain, 2);
	printf("line %.1f\n", median(run.samples[0], SAMPLES) / CHAIN);
	sem_init(&run.semaphore, 1, 0);
	run_threads(run_wakes, 2);
	printf("wake %.0f\n", median(run.samples[0], SAMPLES));
	printf("write_one %.0f\nwrite_group %.0f\n", time_write(1), time_write(WORK_GROUP));
}

/* Callgrind begins to count as this function is entered. */
static __attribute__((noinline))
void
time_rounds(uint32_t threads, uint32_t rounds)
{
	run.rounds = WORK_WARM_UP + rounds;
	if (run.rounds > SAMPLES || threads > 2)
		abort();
	run_threads(run_clients, threads);
	printf("operations %u\n", rounds * WORK_ROUND);
	printf("held %.0f\n", median(run.samples[0] + WORK_WARM_UP, rounds) / WORK_ROUND);
	printf("writing %.0f\n", median(run.samples[1] + WORK_WARM_UP, rounds) / WORK_ROUND);
}

int
main(int argc, char **argv)
{
	if (sched_getaffinity(0, sizeof(allowed), &allowed) != 0 || CPU_COUNT(&allowed) < 2)
	{
		fprintf(stderr, "This program needs two cores.\n");
		return 1;
	}
	if (argc != 5)
	{
		time_machine();
		return 0;
	}
	work_init(argv[1], (uint32_t) atoi(argv[2]));
	work_begin_round();
	run.rounds = WORK_WARM_UP;
	run_threads(run_clients, 1);
	time_rounds((uint32_t) atoi(argv[3]), (uint32_t) atoi(argv[4]));
	return 0;
}
