/*
 * finish.pml
 *		A model of deletes and reschedules (src/pg/message/finish_commit.c, rule C17).
 *
 * One message begins in the delay side queue. Each move gives it a new place: even places are delayed,
 * and odd ones lie in the partition. Another message stands behind place 1. Two transactions delete
 * or reschedule the first message, while a timer moves it and a consumer pops and answers. Each of the
 * three may roll back. The replica applies each entry as it is logged, so it stands for every replay.
 * Compile-time choice: VARIANT (a known-bad change, 0 = none).
 */

#define PLACES 8

#define NONE	0
#define DELAYED	1
#define READY	2
#define LEASED	3

/* The message at each place, and whether the one behind it is delivered. */
typedef Queue
{
	byte at[PLACES];
	bool behind
};

Queue live;
Queue replica;
byte nplaces = 1;
byte claims[PLACES];
bool pinned;
byte ends;						/* committed acks and deletes, whose table changes must happen once */
byte committing;				/* transactions between their commit record and their decision */

/* Set `place` to where the message is, or to PLACES. */
inline find(place)
{
	place = 0;
	do
	:: place < PLACES && live.at[place] == NONE -> place++
	:: else -> break
	od
}

/* Settle a finish, with its copy if `copy` is not 0. */
inline settle(q, place, copy)
{
	q.at[place] = NONE;
	if
	:: copy != 0 -> q.at[copy] = DELAYED
	:: else
	fi
}

proctype timer()
{
	byte place;

end:
	do
	:: d_step {
			nplaces < PLACES - 4 && (live.at[0] == DELAYED || live.at[2] == DELAYED) ->
			find(place);
			if
			:: live.at[place] == DELAYED && (claims[place] == 0 || VARIANT == 3) ->
				nplaces = nplaces | 1;
				live.at[place] = NONE; replica.at[place] = NONE;
				live.at[nplaces] = READY; replica.at[nplaces] = READY;
				nplaces++
			:: else
			fi;
			place = 0
		}
	od
}

proctype consumer()
{
	byte place;

end:
	do
	:: d_step { live.at[1] == READY || live.at[3] == READY -> find(place); live.at[place] = LEASED; replica.at[place] = LEASED };
		if
		:: d_step { live.at[place] == LEASED && (claims[place] == 0 || VARIANT == 1) -> pinned = true };
			if
			:: d_step { ends++; committing++ };
				d_step { live.at[place] = NONE; replica.at[place] = NONE; pinned = false; committing-- }
			:: pinned = false
			fi
		:: skip
		fi;

		/* A nack, a rollback or an expiry. */
		d_step {
			if
			:: live.at[place] == LEASED -> live.at[place] = READY; replica.at[place] = READY
			:: else
			fi;
			place = 0
		}

	/* A replay skips a delivery that passes over a message which is ready there. */
	:: d_step {
			nplaces > 1 && !live.behind && live.at[1] != READY ->
			live.behind = true;
			replica.behind = replica.at[1] != READY
		}
	od
}

proctype finisher()
{
	byte place;
	byte copy;
	bool deletes;

	if
	:: deletes = true
	:: deletes = false
	fi;

	/* PRE_COMMIT follows the message, waits for claims and pins, and fails if the message is gone. */
	do
	:: atomic {
			find(place);
			if
			:: place == PLACES -> goto done
			:: place < PLACES && (claims[place] == 0 || VARIANT == 4) && (!pinned || VARIANT == 2) ->
				claims[place]++;
				if
				:: !deletes -> copy = (nplaces + 1) & 254; nplaces = copy + 1
				:: deletes && VARIANT == 6 -> settle(live, place, 0); settle(replica, place, 0)
				:: else
				fi;
				break
			:: else -> place = 0
			fi
		}
	od;
	if
	:: d_step { ends = ends + deletes; committing++ };
		if
		:: VARIANT == 5 -> d_step { settle(live, place, copy) }; d_step { settle(replica, place, copy); committing-- }
		:: else -> d_step { settle(live, place, copy); settle(replica, place, copy); committing-- }
		fi
	:: skip						/* a rollback */
	fi;
	claims[place]--;
done:
	skip
}

proctype check()
{
	byte i;
	byte n;

end:
	d_step {
		committing == 0 ->
		for (i : 0 .. PLACES - 1)
		{
			n = n + (live.at[i] != NONE);
			assert(live.at[i] == replica.at[i])
		};
		assert(n + ends == 1 && live.behind == replica.behind)
	}
}

init
{
	atomic {
		live.at[0] = DELAYED;
		replica.at[0] = DELAYED;
		run timer();
		run consumer();
		run finisher();
		run finisher();
		run check()
	}
}
