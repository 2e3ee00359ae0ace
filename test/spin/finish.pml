/*
 * finish.pml
 *		A model of the lock on messages, and of deletes and reschedules (src/pg/change/lock.c, rules C17 and C20).
 *
 * One message begins in the delay side queue. Each move gives it a new place: even places are delayed,
 * and odd ones lie in the partition. Another message stands behind place 1. Two transactions lock the
 * first message, and then delete it, reschedule it or leave it. Meanwhile a timer moves it, a consumer
 * pops and answers, and the server may crash. The replica applies each entry as it is logged, so it
 * stands for every replay. Compile-time choice: VARIANT (a known-bad change, 0 = none).
 */

#define PLACES 8

/* The states of the message. */
#define NONE	0
#define DELAYED	1
#define FRESH	2				/* undelivered, without a flight */
#define READY	3
#define PARKED	4
#define LEASED	5

/* The phases of a transaction or an answer. */
#define IDLE		0
#define WAITING		1			/* for a lock, at its statement */
#define HOLDING		2			/* the statement has returned */
#define LOGGED		3			/* PRE_COMMIT has sequenced the entry, or pinned the message */
#define COMMITTED	4			/* its commit record is flushed, but it is not settled */
#define UNLOGGED	5			/* it is settled before its decision is logged, in variant 5 */
#define SETTLED		6
#define DONE		7

/* The message at each place, and whether the one behind it is delivered. */
typedef Queue
{
	byte at[PLACES];
	bool behind
};

/* What a transaction knows. */
typedef Changer
{
	byte phase;
	byte place;
	byte copy;					/* the place of a reschedule, or 0 for a delete */
	bool retried				/* it has rolled back to a savepoint */
};

Queue live;
Queue replica;
Changer tx[2];
byte answer;					/* the consumer's phase */
byte leased;					/* the place that it has popped */
byte nplaces = 1;
byte claims[PLACES];
byte ends;						/* committed acks and deletes, whose table changes must happen once */
hidden byte p;

#define HOLDS(t, where) (tx[t].phase >= HOLDING && tx[t].phase <= COMMITTED && tx[t].place == where)
#define IS_HELD(where) (HOLDS(0, where) || HOLDS(1, where))
#define IS_SETTLING(t) (tx[t].phase == COMMITTED || tx[t].phase == UNLOGGED)
#define IS_PINNED (answer == LOGGED || answer == COMMITTED)
#define STORED(state) (state == PARKED -> READY : state)

/* Set p to where the message is, or to PLACES. */
inline find()
{
	p = 0;
	do
	:: p < PLACES && live.at[p] == NONE -> p++
	:: else -> break
	od
}

/* Log a new state of the message. */
inline put(where, state)
{
	live.at[where] = state;
	replica.at[where] = state
}

/* Settle a delete or a reschedule. */
inline settle(q, t)
{
	q.at[tx[t].place] = NONE;
	if
	:: tx[t].copy != 0 -> q.at[tx[t].copy] = DELAYED
	:: else
	fi
}

/* End a claim, which unparks the message. */
inline release(t)
{
	p = tx[t].place;
	claims[p] = claims[p] - (claims[p] > 0);
	if
	:: live.at[p] == PARKED && VARIANT != 8 -> live.at[p] = READY
	:: else
	fi
}

inline forget(t, next)
{
	tx[t].phase = next;
	tx[t].place = 0;
	tx[t].copy = 0;
	tx[t].retried = next != DONE
}

proctype timer()
{
end:
	do
	:: d_step {
			nplaces < PLACES - 4 && (live.at[0] == DELAYED || live.at[2] == DELAYED) ->
			find();
			if
			:: live.at[p] == DELAYED && (claims[p] == 0 || VARIANT == 3) ->
				nplaces = nplaces | 1;
				put(p, NONE);
				put(nplaces, FRESH);
				nplaces++
			:: else
			fi
		}
	od
}

/* Pops, which deal with a locked message in one of two ways. */
proctype popper()
{
end:
	do
	:: d_step {
			answer == IDLE && (live.at[1] == FRESH || live.at[1] == READY || live.at[3] == FRESH || live.at[3] == READY) ->
			find();
			if
			:: claims[p] == 0 || VARIANT == 7 -> assert(!IS_HELD(p)); put(p, LEASED); leased = p; answer = HOLDING
			:: else ->
				if
				:: live.at[p] == FRESH && VARIANT != 9 -> put(p, READY)
				:: else -> live.at[p] = PARKED
				fi
			fi
		}

	/* A replay skips a delivery that passes over a message without a flight. */
	:: d_step {
			nplaces > 1 && !live.behind && live.at[1] != FRESH && live.at[1] != READY ->
			live.behind = true;
			replica.behind = replica.at[1] != FRESH
		}
	od
}

/* The holder of the lease. Its ack waits for a lock, and then fails if the message is gone. */
proctype consumer()
{
end:
	do
	:: d_step { answer == HOLDING && live.at[leased] == LEASED && (claims[leased] == 0 || VARIANT == 1) -> answer = LOGGED }
	:: d_step { answer == LOGGED -> answer = HOLDING }
	:: d_step { answer == LOGGED -> answer = COMMITTED; ends++ }
	:: d_step { answer == COMMITTED -> put(leased, NONE); answer = HOLDING }

	/* The lease does not run out during that wait. */
	:: d_step { answer == HOLDING && live.at[leased] == LEASED && claims[leased] > 0 -> answer = WAITING }
	:: d_step { answer == WAITING && live.at[leased] == LEASED && VARIANT == 13 -> put(leased, READY) }
	:: d_step { answer == WAITING && claims[leased] == 0 -> assert(live.at[leased] == LEASED || live.at[leased] == NONE); answer = HOLDING }

	/* A nack, a rollback or an expiry, none of which waits. */
	:: d_step {
			answer == HOLDING ->
			if
			:: live.at[leased] == LEASED -> put(leased, READY)
			:: else
			fi;
			answer = IDLE;
			leased = 0
		}
	od
}

proctype changer(bit t)
{
end:
	do
	:: d_step { tx[t].phase == IDLE -> find(); tx[t].place = p % PLACES; tx[t].phase = WAITING }

	/* The statement waits for claims and pins. It then follows a message that has moved. */
	:: d_step {
			tx[t].phase == WAITING && (claims[tx[t].place] == 0 || VARIANT == 4) && (!IS_PINNED || VARIANT == 2) ->
			find();
			if
			:: p == tx[t].place || VARIANT == 10 -> claims[tx[t].place]++; tx[t].phase = HOLDING
			:: else ->
				if
				:: p == PLACES -> forget(t, DONE)
				:: else -> tx[t].place = p
				fi
			fi
		}

	/* A rollback to a savepoint, after which the statement may run again. */
	:: d_step {
			tx[t].phase == HOLDING && !tx[t].retried ->
			release(t);
			if
			:: VARIANT == 11 -> tx[t].retried = true
			:: else -> forget(t, IDLE)
			fi
		}

	/* PRE_COMMIT of a delete or a reschedule. It does not look for the message again. */
	:: d_step {
			tx[t].phase == HOLDING ->
			tx[t].phase = LOGGED;
			if
			:: VARIANT == 6 -> put(tx[t].place, NONE)
			:: else
			fi
		}
	:: d_step { tx[t].phase == HOLDING -> tx[t].phase = LOGGED; tx[t].copy = (nplaces + 1) & 254; nplaces = tx[t].copy + 1 }
	:: d_step { tx[t].phase == LOGGED -> tx[t].phase = COMMITTED; ends = ends + (tx[t].copy == 0) }
	:: d_step { tx[t].phase == COMMITTED && VARIANT != 5 -> settle(live, t); settle(replica, t); tx[t].phase = SETTLED }
	:: d_step { tx[t].phase == COMMITTED && VARIANT == 5 -> settle(live, t); tx[t].phase = UNLOGGED }
	:: d_step { tx[t].phase == UNLOGGED -> settle(replica, t); tx[t].phase = SETTLED }

	/* The end, also of a transaction that rolls back or has only locked. */
	:: d_step { tx[t].phase == HOLDING || tx[t].phase == LOGGED || tx[t].phase == SETTLED -> release(t); forget(t, DONE) }
	od
}

/* Decide a transaction's entry at a start. One that has not begun may still run afterwards. */
inline recover(t)
{
	if
	:: tx[t].phase == COMMITTED -> settle(live, t); settle(replica, t); forget(t, DONE)
	:: tx[t].phase == IDLE
	:: else -> forget(t, DONE)
	fi
}

/* A crash, and a start from a checkpoint of this moment. Claims are not stored. */
proctype crash()
{
	d_step {
		for (p : 0 .. PLACES - 1)
		{
			claims[p] = 0;
			live.at[p] = (VARIANT == 12 -> live.at[p] : STORED(live.at[p]))
		};
		recover(0);
		recover(1);
		if
		:: answer == COMMITTED -> put(leased, NONE)
		:: else
		fi;
		answer = (answer == IDLE -> IDLE : HOLDING)
	}
}

proctype check()
{
	byte n;

end:
	do
	:: d_step {
			!IS_SETTLING(0) && !IS_SETTLING(1) && answer != COMMITTED ->
			for (p : 0 .. PLACES - 1)
			{
				n = n + (live.at[p] != NONE);
				assert(STORED(live.at[p]) == replica.at[p]);
				assert(!IS_HELD(p) || live.at[p] != NONE);
				assert(live.at[p] != PARKED || IS_HELD(p))
			};
			assert(n + ends == 1 && live.behind == replica.behind);
			n = 0
		}
	od
}

init
{
	atomic {
		put(0, DELAYED);
		run timer();
		run popper();
		run consumer();
		run changer(0);
		run changer(1);
		run check();
		run crash()
	}
}
