/*
 * orphan.c
 *		The end of a process whose postmaster is gone (orphan.h).
 *
 * On Linux the kernel sends a signal when the parent dies (PR_SET_PDEATHSIG), which PostgreSQL asks for and notes.  Our handler stands
 * before PostgreSQL's; the timer sends the same signal.  Everything in it may be called in a signal handler.
 */
#include "pg/base/orphan.h"

#include "storage/pmsignal.h"
#include "storage/proc.h"

#ifdef USE_POSTMASTER_DEATH_SIGNAL
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>
#endif

#define LOOK_EVERY_S	1
#define LOOKS			5		/* in a row at which it waits: then it ends */

volatile sig_atomic_t qlog_orphan_waiting = 0;

#ifdef USE_POSTMASTER_DEATH_SIGNAL

static struct sigaction before;
static timer_t timer;
static volatile sig_atomic_t looks = 0;

static void
on_death(int signo)
{
	struct itimerspec again = {{LOOK_EVERY_S, 0}, {LOOK_EVERY_S, 0}};
	int			saved_errno = errno;

	if (before.sa_handler != SIG_DFL && before.sa_handler != SIG_IGN)
		before.sa_handler(signo);
	if (!PostmasterIsAlive())
	{
		bool		waiting = qlog_orphan_waiting != 0 || (MyProc != NULL && MyProc->lwWaiting != 0);

		if (looks == 0)
			(void) timer_settime(timer, 0, &again, NULL);
		looks = waiting ? looks + 1 : 1;
		if (looks > LOOKS)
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
	action.sa_handler = on_death;
	action.sa_flags = SA_RESTART;
	sigemptyset(&action.sa_mask);
	(void) sigaction(signo, &action, &before);

	/* It may have died before. */
	(void) raise(signo);
}

#else

void
qlog_orphan_watch(void)
{
}

#endif
