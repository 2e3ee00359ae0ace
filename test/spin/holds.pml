/*
 * holds.pml
 *		A model of steps that hold their message (src/jobs/steps.sql, rule C23).
 *
 * A job has two steps. Each of two attempts reads which are done, does the others, and acknowledges the job.
 * At any time the lease may expire, or the job may be deleted and its records swept away.
 * Compile-time choice: VARIANT (a known-bad change, 0 = none).
 */

#define READY	0				/* otherwise the number of the attempt that has the lease */
#define GONE	3

byte holder = READY;
bool pinned;
bool recorded[2];
byte rows[2];

proctype attempt(byte me)
{
	bool skips[2];
	byte step;

	if
	:: d_step { holder == READY -> holder = me }
	:: holder == GONE -> goto over
	fi;
	d_step { skips[0] = recorded[0]; skips[1] = recorded[1] };
	do
	:: step == 2 -> break
	:: step < 2 -> goto over		/* the worker dies */
	:: step < 2 && skips[step] -> step++
	:: step < 2 && !skips[step] ->
		/* The call, and then PRE_COMMIT. */
		if
		:: holder == me
		:: else -> goto over
		fi;
		if
		:: d_step { holder == me && VARIANT != 1 -> pinned = VARIANT != 2 }
		:: holder != me && VARIANT != 1 -> goto over
		:: VARIANT == 1
		fi;
		d_step { assert(holder == me && rows[step] == 0); rows[step]++; recorded[step] = true };
		d_step { pinned = VARIANT == 3; step++ }
	od;
	atomic {
		if
		:: holder == me -> assert(rows[0] == 1 && rows[1] == 1); holder = GONE; pinned = false
		:: else
		fi
	};
over:
	skip
}

/* Each of these waits for a pin, and none may have to wait for ever. */
active proctype timer_or_canceller()
{
	do
	:: d_step { !pinned && holder != READY && holder != GONE -> holder = READY }
	:: d_step { !pinned && holder != GONE -> holder = GONE; recorded[0] = false; recorded[1] = false }
	:: holder == GONE -> break
	od
}

init
{
	atomic { run attempt(1); run attempt(2) }
}
