/*
 * stamps.pml
 *		A model of the commit records that give queue work a time (src/pg/log/stamp.h, rule W7).
 *
 * Two clients log work while the clock runs, and a worker commits stamps for them. A restore to TARGET
 * replays the WAL up to the first commit record that is younger. Compile-time choice: VARIANT (a
 * known-bad change, 0 = none).
 */

#define BOUND	1
#define TARGET	2
#define END		5

byte now = 1;
byte noted;						/* the time of a stamp that is in the WAL, or 0 */
byte asked;
byte served;
bool stopped;					/* the WAL has a commit record that ends the restore */

/* PostgreSQL takes the time and inserts the record. Only then is it noted. */
inline commit_empty()
{
	at = now;
#if VARIANT == 1
	noted = at;
#endif
	stopped = stopped || at > TARGET;
	noted = at
}

active proctype clock()
{
	do
	:: now < END -> now++
	:: break
	od
}

active proctype worker()
{
	byte at;
	byte seen;

end:
	do
	:: served < asked ->
		seen = asked;
		commit_empty();
#if VARIANT == 2
		seen = asked;
#endif
		served = seen
	od
}

active [2] proctype client()
{
	byte began;
	byte at;
	byte request;
	bool destructive;

	if
	:: destructive = true
	:: skip
	fi;
	began = now;
	if
	:: noted != 0 && now - noted <= BOUND && (!destructive || VARIANT == 3) -> skip
	:: else ->
		if
		:: commit_empty()		/* at its own commit */
		:: d_step { asked++; request = asked }; served >= request
		fi
	fi;

	/* The work enters the WAL now, and the restore replays it unless it has stopped. */
	assert(stopped || began <= TARGET + (destructive -> 0 : BOUND))
}
