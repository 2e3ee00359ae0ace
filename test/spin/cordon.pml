/*
 * cordon.pml
 *		A model of a purge beside transactions that lock messages (src/pg/change/lockers.c, rule C17).
 *
 * The purge's scope has the messages 0 and 1. Each locker takes two locks that no other locker wants, and may roll
 * back to a savepoint. The purge looks at one message in each step, as its walk does in slices.
 * Compile-time choice: VARIANT (a known-bad change, 0 = none).
 */

#define SCOPE		2
#define MESSAGES	3

bool claim[2 * MESSAGES];		/* by locker, then by message */
bool cordon;
bool purging;					/* from the end of its wait until it is settled */

#define HAS(t, m) claim[(t) * MESSAGES + (m)]
#define INSIDE(t) (HAS(t, 0) || HAS(t, 1))
#define PASSES(t) (VARIANT == 1 || (INSIDE(t) && VARIANT != 2) || (HAS(t, 2) && VARIANT == 3))

inline take(m)
{
	if
	:: m = 0
	:: m = 1
	:: m = 2
	fi;
	d_step { m >= SCOPE || !cordon || PASSES(_pid) -> HAS(_pid, m) = true; assert(m >= SCOPE || !purging) }
}

active [2] proctype locker()
{
	byte first;
	byte second;

	take(first);
	take(second);
	if
	:: first != second -> HAS(_pid, second) = false; take(second)
	:: skip
	fi;
	HAS(_pid, second) = false;
	HAS(_pid, first) = false
}

/* Find the lockers, and then wait for the end of each. */
inline await()
{
	found = 0;
	for (m : 0 .. SCOPE - 1)
	{
		found = found | HAS(0, m) | HAS(1, m) << 1
	};
	(found & 1) == 0 || !INSIDE(0);
	(found & 2) == 0 || !INSIDE(1)
}

active proctype purge()
{
	byte found;
	byte m;

	await();
	cordon = true;
	do
	:: VARIANT == 4 -> break
	:: else ->
		await();
		if
		:: found == 0 -> break
		:: else
		fi
	od;
	atomic { purging = true; assert(!INSIDE(0) && !INSIDE(1)) };
	d_step { purging = false; cordon = false }
}
