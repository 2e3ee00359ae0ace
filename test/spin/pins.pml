/*
 * pins.pml
 *		A model of transactions that answer one lease side by side (src/core/delivery/lease.h, rule C13).
 *
 * The lease holds two messages of one key. Three transactions acknowledge the first, the second, and both. Each may roll back.
 * Meanwhile a nack may give back a message with the one behind it, the lease may expire, and the server may crash.
 * A follower applies the log, in which a commit is decided late and a rollback at once (W6).
 * Compile-time choice: VARIANT (a known-bad change, 0 = none).
 */

#define LEASED	0
#define DONE	1
#define READY	2

#define PRIMARY 0
#define FOLLOWER 1
#define AT(server, m) state[2 * (server) + (m)]

#define ANSWERS(t, m) ((t) == 2 || (t) == (m))

byte state[4];
bool charged[4];				/* an expiry has counted an attempt */
byte pinner[2];					/* transaction + 1 */
byte rows[2];					/* committed with an ack of the message */
byte undecided[2];				/* answers to the message that the follower has not settled */
bool crashed;

/* The follower spares the messages with undecided answers, unless they are more than the primary has settled. */
#define SURPLUS(m) (AT(FOLLOWER, m) == LEASED && AT(PRIMARY, m) != LEASED)
#define OPEN(m) (AT(FOLLOWER, m) == LEASED -> undecided[m] : 0)

inline give_back(m, charges)
{
	if
	:: AT(FOLLOWER, m) == LEASED -> AT(FOLLOWER, m) = READY; charged[2 + m] = charges && (undecided[m] == 0 || guesses)
	:: else
	fi;
	if
	:: AT(PRIMARY, m) == LEASED -> AT(PRIMARY, m) = READY; charged[m] = charges; pinner[m] = 0
	:: else
	fi
}

inline unpin()
{
	for (i : 0 .. 1) {
		pinner[i] = (pinner[i] == t + 1 || (VARIANT == 4 && ANSWERS(t, i)) -> 0 : pinner[i])
	};
	i = 0
}

inline decide(committed)
{
	for (i : 0 .. 1) {
		undecided[i] = undecided[i] - ANSWERS(t, i);
		AT(FOLLOWER, i) = (committed && ANSWERS(t, i) -> DONE : AT(FOLLOWER, i))
	};
	i = 0
}

proctype transaction(byte t)
{
	byte step, m, i;

	/* PRE_COMMIT pins in ascending order. The guard that cannot be passed is the wait for another commit. */
	do
	:: step == 2 -> break
	:: d_step {
			step < 2 -> m = (VARIANT == 5 && t == 3 -> 1 - step : step)
		};
		if
		:: !ANSWERS(t, m) && t < 3 -> step++
		:: d_step { (ANSWERS(t, m) || t == 3) && AT(PRIMARY, m) == LEASED && (pinner[m] == 0 || VARIANT == 1) && !crashed -> pinner[m] = t + 1; step++ }
		:: (ANSWERS(t, m) || t == 3) && (AT(PRIMARY, m) != LEASED || crashed) -> goto unpins
		fi
	od;
	if
	:: t == 3 -> goto unpins
	:: d_step { t < 3 && !crashed -> undecided[0] = undecided[0] + ANSWERS(t, 0); undecided[1] = undecided[1] + ANSWERS(t, 1) }
	:: crashed -> goto unpins
	fi;
	if
	:: d_step {
			!crashed ->
			for (i : 0 .. 1) {
				if
				:: ANSWERS(t, i) -> assert(AT(PRIMARY, i) == LEASED); rows[i]++; AT(PRIMARY, i) = DONE; pinner[i] = 0
				:: else
				fi
			};
			i = 0
		};
		d_step { decide(true) }
	:: VARIANT == 6 -> d_step { unpin() }; d_step { decide(false) }
	:: d_step { decide(false) }
	fi;
unpins:
	skip;
	d_step { unpin() }
}

/* A nack waits for the pins of all that it gives back, and a lease with a pin does not expire. */
active proctype consumer_or_timer()
{
	bool guesses;

	do
	:: d_step { !crashed && AT(PRIMARY, 1) == LEASED && pinner[1] == 0 -> give_back(1, false) }
	:: d_step {
			!crashed && AT(PRIMARY, 0) == LEASED && pinner[0] == 0 && (pinner[1] == 0 || VARIANT == 2) ->
			give_back(0, false); give_back(1, false)
		}
	:: d_step {
			!crashed && (AT(PRIMARY, 0) == LEASED || AT(PRIMARY, 1) == LEASED) &&
			((pinner[0] == 0 && pinner[1] == 0) || (VARIANT == 3 && (pinner[0] == 0 || pinner[1] == 0))) ->
			guesses = SURPLUS(0) + SURPLUS(1) > 0 && OPEN(0) + OPEN(1) > SURPLUS(0) + SURPLUS(1);
			give_back(0, true); give_back(1, true)
		}
	:: d_step { !crashed -> crashed = true; pinner[0] = 0; pinner[1] = 0 }
	:: break
	od
}

/* Transaction 3 only pins both messages and rolls back, to meet transaction 2 in a second place. */
init
{
	byte i;

	atomic { run transaction(0); run transaction(1); run transaction(2); run transaction(3) };
	_nr_pr == 2;
	for (i : 0 .. 1) {
		assert(rows[i] == (AT(PRIMARY, i) == DONE) && pinner[i] == 0 && AT(FOLLOWER, i) == AT(PRIMARY, i));
		assert(AT(PRIMARY, i) == DONE || charged[i] == charged[2 + i])
	}
}
