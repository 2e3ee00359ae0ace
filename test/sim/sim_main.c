/*
 * sim_main.c
 *		The simulation: a fixed number of seeds of each scenario, one test for each scenario.
 *
 *	 sim_main [--percent N | --seconds N] [--first SEED] [--scenario NAME]
 *	 sim_main --scenario NAME --seed SEED [--step STEP]		the same seed again, telling every step on stderr
 *	 sim_main --list
 *
 * --percent scales the numbers of seeds, and --seconds gives each scenario an equal part of that time instead.	Either way it gets
 * one seed at least.  Seeds are numbers from --first (1) on.  The defaults come from SIM_PERCENT, SIM_SECONDS and SIM_SEED, which
 * may be "draw".  A failure tells the command that runs it again, even when it
 * ends the program.
 */
#define _POSIX_C_SOURCE 200809L

#include "sim_scenario.h"

#include "sim_random.h"
#include "unit.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#ifdef SIM_SANITIZED
#include <sanitizer/common_interface_defs.h>
#endif

/* Sanitizers make everything slow. */
#ifdef SIM_SANITIZED
#define DEFAULT_PERCENT 20
#else
#define DEFAULT_PERCENT 100
#endif

typedef struct Arguments
{
	uint64_t	percent;
	uint64_t	seconds;		/* 0 = a fixed number of seeds */
	uint64_t	first;
	uint64_t	seed;
	bool		once;			/* this seed only */
	uint64_t	step;
	const SimScenario *only;	/* NULL = all */
} Arguments;

/* What one test does. */
typedef struct Share
{
	const SimScenario *scenario;
	uint64_t	first;
	uint64_t	seeds;			/* at least */
	double		until;			/* more are run until then */
} Share;

/* ---- exhausted ---- */

/* What is told when the program dies: which seed it was at. */
static char epitaph[400];

static void
tell_epitaph(void)
{
	ssize_t		done = write(STDOUT_FILENO, epitaph, strlen(epitaph));

	(void) done;
}

static void
die(int number)
{
	tell_epitaph();
	(void) signal(number, SIG_DFL);
	(void) raise(number);
}

static void
prepare_to_die(void)
{
	(void) signal(SIGABRT, die);
	(void) signal(SIGTERM, die);
#ifdef SIM_SANITIZED
	__sanitizer_set_death_callback(tell_epitaph);
#else
	(void) signal(SIGSEGV, die);
	(void) signal(SIGBUS, die);
	(void) signal(SIGFPE, die);
#endif
}

/* The command that runs a seed again. */
static void
write_command(const SimScenario *scenario, uint64_t seed, uint64_t step, char *out, size_t size)
{
	int			n = snprintf(out, size, "%s --scenario %s --seed %llu", sim_program("sim_main"),
							 scenario->name, (unsigned long long) seed);

	if (step > 0 && n > 0 && (size_t) n < size)
		(void) snprintf(out + n, size - (size_t) n, " --step %llu", (unsigned long long) step);
}

static void
write_epitaph(const SimScenario *scenario, uint64_t seed, uint64_t step)
{
	char		command[200];

	write_command(scenario, seed, step, command, sizeof(command));
	(void) snprintf(epitaph, sizeof(epitaph), "not ok - the simulation died; again: %s\n", command);
}

/* ---- running ---- */

static double
now(void)
{
	struct timespec ts;

	(void) clock_gettime(CLOCK_MONOTONIC, &ts);
	return (double) ts.tv_sec + (double) ts.tv_nsec * 1e-9;
}

/* A test: the seeds of one scenario. */
static void
run_share(const void *argument)
{
	const Share *share = argument;
	SimOptions	options = {0};
	SimTotals	totals = {0};
	SimFailure	failure = {0};
	bool		good = true;

	for (uint64_t seed = share->first; good && (seed - share->first < share->seeds || now() < share->until); seed++)
	{
		write_epitaph(share->scenario, seed, 0);
		good = sim_scenario_run(share->scenario, seed, &options, &totals, &failure);
	}
	if (!CHECK(good))
	{
		char		command[200];

		write_command(share->scenario, share->first + totals.seeds - 1, failure.step, command,
					  sizeof(command));
		printf("# %s\n# again: %s\n", failure.text, command);
	}
	CHECK(totals.messages > 0);
	printf("# seeds %llu to %llu: %llu transactions, %llu messages, %llu steps, %llu recoveries\n",
		   (unsigned long long) share->first,
		   (unsigned long long) (share->first + totals.seeds - 1),
		   (unsigned long long) totals.transactions, (unsigned long long) totals.messages,
		   (unsigned long long) totals.steps, (unsigned long long) totals.recoveries);
	printf("# reclaim: %llu files deleted, %llu rewritten; %llu starts with a snapshot\n",
		   (unsigned long long) totals.deleted, (unsigned long long) totals.rewritten,
		   (unsigned long long) totals.snapshots);
	printf("# %llu twins of dedup ids found, %llu steps on their runs; %llu letters redriven\n",
		   (unsigned long long) totals.twins, (unsigned long long) totals.run_steps, (unsigned long long) totals.redrives);
	if (totals.pruned > 0)
		printf("# %llu merged indexes pruned, %llu crashes at their rename\n", (unsigned long long) totals.pruned,
			   (unsigned long long) totals.prune_crashes);
	if (totals.dumps > 0)
		printf("# %llu replays of dumps compared\n", (unsigned long long) totals.dumps);
	if (totals.inherited > 0)
		printf("# %llu messages taken by late answers\n", (unsigned long long) totals.inherited);
	if (totals.beside > 0)
		printf("# %llu answers beside another commit on their lease\n", (unsigned long long) totals.beside);
	if (totals.locks > 0)
		printf("# %llu messages locked, %llu locks met by pops\n", (unsigned long long) totals.locks, (unsigned long long) totals.passes);
	if (totals.refused + totals.panics + totals.bad_starts > 0)
		printf("# the disk failed: %llu transactions refused, %llu servers died, %llu did not start\n",
			   (unsigned long long) totals.refused, (unsigned long long) totals.panics,
			   (unsigned long long) totals.bad_starts);
}

static void
run_all(const Arguments *args)
{
	uint32_t	scenarios = 0;

	for (const SimScenario *s = sim_scenarios; s->name != NULL; s++)
		scenarios += args->only == NULL || args->only == s;
	for (const SimScenario *s = sim_scenarios; s->name != NULL; s++)
	{
		Share		share = {.scenario = s, .first = args->first, .seeds = 1};
		char		name[200];

		if (args->only != NULL && args->only != s)
			continue;
		if (args->seconds > 0)
			share.until = now() + (double) args->seconds / scenarios;
		else if (s->seeds * args->percent >= 100)
			share.seeds = s->seeds * args->percent / 100;
		(void) snprintf(name, sizeof(name), "%s: %s", s->name, s->title);
		unit_run_with(name, run_share, &share);
	}
}

/* One seed, with its trace. */
static int
run_again(const Arguments *args)
{
	SimOptions	options = {.step = args->step, .trace = stderr};
	SimTotals	totals = {0};
	SimFailure	failure = {0};

	write_epitaph(args->only, args->seed, args->step);
	if (sim_scenario_run(args->only, args->seed, &options, &totals, &failure))
	{
		printf("%s, seed %llu: nothing wrong in %llu steps\n", args->only->name,
			   (unsigned long long) args->seed, (unsigned long long) totals.steps);
		return 0;
	}
	printf("%s\n", failure.text);
	return 1;
}

/* ---- arguments ---- */

static int
usage(void)
{
	fputs("usage: sim_main [--percent N | --seconds N] [--first SEED] [--scenario NAME]\n"
		  "       sim_main --scenario NAME --seed SEED [--step STEP]\n"
		  "       sim_main --list\n", stderr);
	return 2;
}

static int
list(void)
{
	for (const SimScenario *s = sim_scenarios; s->name != NULL; s++)
		printf("%-20s %s\n", s->name, s->title);
	return 0;
}

/* A number that is not negative; false = it is none. */
static bool
read_number(const char *text, uint64_t *number)
{
	char	   *end;

	*number = strtoull(text, &end, 10);
	return text[0] >= '0' && text[0] <= '9' && *end == '\0';
}

static bool
read_option(Arguments *args, const char *option, const char *value)
{
	uint64_t	number = 0;

	if (value == NULL)
		return false;
	if (strcmp(option, "--scenario") == 0)
		return (args->only = sim_scenario_find(value)) != NULL;
	if (!read_number(value, &number))
		return false;
	if (strcmp(option, "--seconds") == 0)
		args->seconds = number;
	else if (strcmp(option, "--percent") == 0)
		args->percent = number;
	else if (strcmp(option, "--first") == 0)
		args->first = number;
	else if (strcmp(option, "--step") == 0)
		args->step = number;
	else if (strcmp(option, "--seed") == 0)
	{
		args->seed = number;
		args->once = true;
	}
	else
		return false;
	return true;
}

/* Take the default of an option from the environment. */
static bool
read_variable(Arguments *args, const char *option, const char *name)
{
	const char *value = getenv(name);

	if (value == NULL || strcmp(value, "draw") != 0 || strcmp(option, "--first") != 0)
		return value == NULL || read_option(args, option, value);
	args->first = sim_mix((uint64_t) time(NULL)) >> 24;
	return true;
}

int
main(int argc, char **argv)
{
	Arguments	args = {.percent = DEFAULT_PERCENT, .first = 1};
	int			result;

	if (argc == 2 && strcmp(argv[1], "--list") == 0)
		return list();
	if (!read_variable(&args, "--percent", "SIM_PERCENT") || !read_variable(&args, "--seconds", "SIM_SECONDS") ||
		!read_variable(&args, "--first", "SIM_SEED"))
		return usage();
	for (int i = 1; i < argc; i += 2)
	{
		if (!read_option(&args, argv[i], i + 1 < argc ? argv[i + 1] : NULL))
			return usage();
	}
	if (args.once ? args.only == NULL : args.step != 0)
		return usage();
	prepare_to_die();
	if (args.once)
		result = run_again(&args);
	else
	{
		run_all(&args);
		result = unit_end();
	}
	sim_server_cleanup();
	return result;
}
