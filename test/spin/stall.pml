/*
 * stall.pml
 *		A model of the stall lock, which holds newcomers back while processes sleep for their turn (src/pg/log/turn.c, rule W2).
 *
 * The lock follows PostgreSQL's rule for waking. Waiters are woken only when the last holder lets go, and not even then
 * while one that was woken earlier has yet to run. A waiter that is woken must try again.
 * Compile-time choice: VARIANT (a known-bad change, 0 = none).
 */

#define TICKETS 3
#define NEWCOMERS 2
#define ME (1 << _pid)

byte serving;
byte sharers;
bool exclusive;
byte waiters;					/* a set of processes */
bool release_ok = true;			/* LW_FLAG_RELEASE_OK */

/* LWLockRelease and LWLockWakeup. No waiter here is an exclusive one, so all are woken. */
inline wake_if_free()
{
	if
	:: sharers == 0 && waiters != 0 && release_ok ->
		/* Only a waiter that will try again suspends the wake-ups. LWLockAcquireOrWait does not. */
		release_ok = (waiters & ((1 << TICKETS) - 1)) == 0;
		waiters = 0
	:: else
	fi
}

/* Process i has ticket i. turn.pml has the handover of records. */
active [TICKETS] proctype holder()
{
	bool has_lock;

	if
	:: serving != _pid ->
		do
		:: atomic { !exclusive -> sharers++; has_lock = true }; break
		:: exclusive && VARIANT != 1 -> break
		:: atomic { exclusive && VARIANT == 1 -> waiters = waiters | ME };
			(waiters & ME) == 0;
			release_ok = true
		od;
		serving == _pid
	:: else
	fi;
	serving++;
	if
	:: atomic { has_lock -> sharers--; wake_if_free() }
	:: else
	fi
}

/* qlog_turn_avoid_stall */
active [NEWCOMERS] proctype newcomer()
{
	if
	:: atomic { !exclusive && sharers == 0 -> exclusive = true };
		atomic { exclusive = false; wake_if_free() }
	:: atomic { exclusive || sharers > 0 -> waiters = waiters | ME };
		(waiters & ME) == 0
	fi
}
