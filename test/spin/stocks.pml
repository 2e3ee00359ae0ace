/*
 * stocks.pml
 *		A model of stocks (src/core/state/stock.c).
 *
 * Two processes push twice to queue 0, and a third pushes once to queue 1, which wants the same
 * place for its stock. A fourth pauses queue 0, recalls the stock, and frees the queue if it has no
 * pins. Compile-time choice: VARIANT (a known-bad change, 0 = none).
 */

#define FULL		2
#define OPEN		4
#define COUNT(w)	((w) & 3)
#define QUEUE(w)	((w) >> 3)
#define MINE		(_pid / 2)
#define SUITS(w)	(QUEUE(w) == MINE && ((w) & OPEN))

bool lock;
byte word;
byte pins[2];					/* all credits of each queue */
byte held[2];					/* those that pushes hold */
bool paused[2];
bool pause_returned[2];
bool freed[2];

inline acquire() { d_step { !lock -> lock = true } }

/* Between holds, each credit is either in the stock or held by a push. */
#define BALANCED(q) (pins[q] == held[q] + (QUEUE(word) == q -> COUNT(word) : 0))
inline release() { d_step { assert(BALANCED(0) && BALANCED(1)); seen = 0; lock = false } }

inline recall()
{
#if VARIANT == 2
	seen = word; word = 0;
#else
	d_step { seen = word; word = 0 };
#endif
	pins[QUEUE(seen)] = pins[QUEUE(seen)] - COUNT(seen)
}

inline admit() { assert(!pause_returned[MINE]); held[MINE]++; credited = true }

inline refill()
{
	seen = word;
	if
	:: !SUITS(seen) -> recall(); d_step { seen = MINE << 3 | OPEN; word = seen }
	:: else
	fi;
	pins[MINE] = pins[MINE] + FULL - COUNT(seen);
	word = (VARIANT == 4 -> seen : word) + FULL - COUNT(seen)
}

active [3] proctype pusher()
{
	bool again = (MINE == 0);
	bool credited;
	byte seen;

push:
	seen = word;
	if
	:: SUITS(seen) && COUNT(seen) > 0 ->
		atomic {
			if
			:: word == seen || (VARIANT == 3 && COUNT(word) == COUNT(seen)) -> word--; seen = 0; admit()
			:: else -> goto push
			fi
		}
	:: else ->
		acquire();
		if
		:: d_step { !paused[MINE] -> pins[MINE]++; admit() }
		:: else
		fi;
		release()
	fi;
	if
	:: credited ->
		acquire();
		d_step { assert(!freed[MINE]); pins[MINE]--; held[MINE]--; credited = false };
		if
		:: !paused[MINE] || VARIANT == 5 -> refill()
		:: skip
		fi;
		release()
	:: else
	fi;
	if
	:: again -> again = false; goto push
	:: else
	fi
}

active proctype owner()
{
	byte seen;

	acquire(); recall(); release();

	acquire();
	paused[0] = true;
	if
	:: QUEUE(word) == 0 && VARIANT != 1 -> word = word & ~OPEN
	:: else
	fi;
	pause_returned[0] = true;
	release();

	acquire(); recall(); freed[0] = (pins[0] == 0); release()
}
