/*
 * orphan.c
 *		Ending a process that is stuck after the postmaster has died.
 *
 * On Linux, PostgreSQL asks the kernel for a signal at the death of the parent (PR_SET_PDEATHSIG).
 * Our handler wraps PostgreSQL's, and our timer sends the same signal. The handler calls only
 * async-signal-safe functions.
 */
#include "pg/base/orphan.h"

#include "storage/pmsignal.h"
#include "storage/proc.h"

#ifdef USE_POSTMASTER_DEATH_SIGNAL
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>
#endif

#define CHECK_EVERY_S	1
#define CHECKS_MAX			5	/* consecutive checks that may find it waiting */

volatile sig_atomic_t qlog_orphan_waiting = 0;

#ifdef USE_POSTMASTER_DEATH_SIGNAL

static struct sigaction previous_action;
static timer_t timer;
static volatile sig_atomic_t checks = 0;

/*
 * Handle the parent-death signal and each tick of the timer. The first call after the postmaster's
 * death starts the timer. Exit if too many consecutive calls find this process in a wait that
 * would not notice the death.
 */
static void
orphan_handle_signal(int signo, siginfo_t *info, void *context)
{
	struct itimerspec again = {{CHECK_EVERY_S, 0}, {CHECK_EVERY_S, 0}};
	int			saved_errno = errno;

	if (previous_action.sa_flags & SA_SIGINFO)
		previous_action.sa_sigaction(signo, info, context);
	else if (previous_action.sa_handler != SIG_DFL && previous_action.sa_handler != SIG_IGN)
		previous_action.sa_handler(signo);
	if (!PostmasterIsAlive())
	{
		bool		waiting = qlog_orphan_waiting != 0 || (MyProc != NULL && MyProc->lwWaiting != 0);

		if (checks == 0)
			(void) timer_settime(timer, 0, &again, NULL);
		checks = waiting ? checks + 1 : 1;
		if (checks > CHECKS_MAX)
			_exit(2);
	}
	errno = saved_errno;
}

void
qlog_orphan_watch(void)
{
	static bool watching = false;
	struct sigevent event = {0};
	struct sigaction action = {0};
	int			signo = 0;

	if (watching)
		return;
	watching = true;
	if (prctl(PR_GET_PDEATHSIG, &signo) != 0 || signo == 0)
		return;
	event.sigev_notify = SIGEV_SIGNAL;
	event.sigev_signo = signo;
	if (timer_create(CLOCK_MONOTONIC, &event, &timer) != 0)
		return;
	action.sa_sigaction = orphan_handle_signal;
	action.sa_flags = SA_RESTART | SA_SIGINFO;
	sigemptyset(&action.sa_mask);
	(void) sigaction(signo, &action, &previous_action);

	/* The postmaster may have died before the handler was installed. */
	(void) raise(signo);
}

#else

void
qlog_orphan_watch(void)
{
}

#endif
