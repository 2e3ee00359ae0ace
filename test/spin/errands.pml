/*
 * errands.pml
 *		A model of errands (src/core/commit/errand.c, src/pg/commit/delegate.c).
 *
 * Three processes, of which two share a slot, each want a seq; the first wants two. Each call must get
 * exactly one, and a higher one than all calls that returned before it began. Compile-time choice:
 * VARIANT (a known-bad change, 0 = none).
 */

#define FREE		0
#define WAITING		1
#define DONE		2
#define NOT_DONE	3

#define SLOT		(_pid % 2)
#define BIT			(1 << SLOT)

bool lock;
byte posted;
byte state[2];
byte body[2];					/* the owner, and then its seq */
byte seq;
byte given[3];					/* the seq of each process's current call */
byte returned;					/* the highest seq of a call that has returned */

inline acquire() { d_step { !lock -> lock = true; locked = true } }
inline release() { d_step { lock = false; locked = false } }
inline sequence(owner) { assert(locked && given[owner] == 0); seq++; given[owner] = seq }

inline serve()
{
	d_step { taken = posted; posted = 0 };
	do
	:: taken == 0 -> break
	:: d_step { taken != 0 -> at = (taken & 1 -> 0 : 1); taken = taken & (taken - 1) };
		if
#if VARIANT == 2
		:: state[at] = DONE; d_step { sequence(body[at]); body[at] = seq }
#else
		:: d_step { sequence(body[at]); body[at] = seq }; d_step { state[at] = DONE; at = 0 }
#endif
		:: d_step { state[at] = NOT_DONE; at = 0 }
		fi
	od;
	skip
}

active [3] proctype process()
{
	bool again = (_pid == 0);
	bool locked;
	byte taken;
	byte at;
	byte before;
	byte mine;

call:
	before = returned;
	if
	:: goto itself
	:: d_step { state[SLOT] == FREE -> state[SLOT] = WAITING }
	fi;
#if VARIANT == 4
	posted = posted | BIT;
	body[SLOT] = _pid;
#else
	body[SLOT] = _pid;
	posted = posted | BIT;
#endif
	if
	:: skip
	:: d_step { at = posted & BIT; posted = posted & ~BIT };
		if
		:: d_step { at != 0 || VARIANT == 1 -> state[SLOT] = NOT_DONE; at = 0 }
		:: else
		fi
	fi;
	if
	:: state[SLOT] != WAITING
	:: acquire();
		if
		:: state[SLOT] == WAITING && VARIANT != 3 -> serve()
		:: else
		fi
	fi;
	d_step {
		assert(state[SLOT] == DONE || state[SLOT] == NOT_DONE);
		mine = (state[SLOT] == DONE -> body[SLOT] : 0);
		body[SLOT] = 0
	};
	state[SLOT] = FREE;
itself:
	if
	:: mine == 0 ->
		if
		:: !locked -> acquire()
		:: else
		fi;
		d_step { sequence(_pid); mine = seq };
		if
		:: serve()
		:: skip
		fi;
		release()
	:: mine != 0 && locked -> release()
	:: else
	fi;
	d_step {
		assert(mine == given[_pid] && mine > before);
		returned = (mine > returned -> mine : returned);
		given[_pid] = 0; mine = 0; before = 0
	};
	if
	:: again -> again = false; goto call
	:: else
	fi
}
