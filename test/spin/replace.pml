/*
 * replace.pml
 *		A model of pushes that replace the message with their dedup id (src/pg/change/finish_commit.c, rule C19).
 *
 * Two transactions replace, and may have locked the first message in an earlier statement. A third deletes that
 * message and pushes the id again. Each may roll back. A consumer pops and acknowledges meanwhile, and never
 * gives a message back. The replacers also acknowledge a job of another queue, which the third may lock (C13).
 * Compile-time choice: VARIANT (a known-bad change, 0 = none).
 */

#define MESSAGES 4

#define NONE		0
#define UNSETTLED	1
#define READY		2
#define LEASED		3

byte at[MESSAGES] = {READY, NONE, NONE, NONE};
byte nmessages = 1;
byte claims[MESSAGES];			/* their owners, or 0 */
bool id_claimed;
bool job_locked;

#define ME (_pid + 1)

/* The newest unfinished message, or MESSAGES. */
#define NEWEST (at[3] != NONE -> 3 : (at[2] != NONE -> 2 : (at[1] != NONE -> 1 : (at[0] != NONE -> 0 : MESSAGES))))
#define ID_IS_DECIDED (!id_claimed && at[1] != UNSETTLED && at[2] != UNSETTLED && at[3] != UNSETTLED)

/* End the transaction's claim on a message, if it has one. */
inline release(message)
{
	if
	:: message < MESSAGES && claims[message] == ME -> claims[message] = 0
	:: else
	fi
}

/* Sequence the push, which turns the claim of the id into a cell. Then commit or roll back. Only a delete may take a leased twin. */
inline commit(twin, own, deletes)
{
	d_step { own = nmessages; nmessages++; at[own] = UNSETTLED; id_claimed = false };
	if
	:: d_step {
			at[own] = READY;
			if
			:: twin < MESSAGES -> assert(at[twin] == READY || (deletes && at[twin] == LEASED)); at[twin] = NONE
			:: else
			fi
		}
	:: at[own] = NONE
	fi;
	d_step { release(twin); release(0) }
}

active [2] proctype replacer()
{
	byte twin;
	byte own;

	/* SELECT FOR UPDATE, and perhaps a rollback to a savepoint. */
	if
	:: d_step { claims[0] == 0 && at[0] != NONE -> claims[0] = ME };
		if
		:: d_step { release(0) }
		:: skip
		fi
	:: skip
	fi;
again:
	atomic { ID_IS_DECIDED -> id_claimed = VARIANT != 1 };
	atomic {
		twin = NEWEST;
		if
		:: twin < MESSAGES && claims[twin] != 0 && claims[twin] != ME ->
			id_claimed = VARIANT == 3;
			claims[twin] == 0;
			id_claimed = id_claimed && VARIANT != 3;
			goto again
		:: twin < MESSAGES && (claims[twin] == 0 || claims[twin] == ME) && at[twin] == READY -> claims[twin] = ME
		:: else -> twin = MESSAGES
		fi
	};

	/* Pin the job. The twin stays locked during a wait. */
	atomic {
		if
		:: job_locked ->
			id_claimed = VARIANT == 4;
			!job_locked;
			id_claimed = id_claimed && VARIANT != 4;
			goto again
		:: else
		fi
	};
	commit(twin, own, false)
}

active proctype deleter()
{
	byte twin;
	byte own;

	/* It may instead lock the job, and then wait for the id, as the COMMIT of any push does. */
	if
	:: job_locked = true; ID_IS_DECIDED; job_locked = false; goto done
	:: skip
	fi;

	/* The statement locks the message, leased or not. */
	atomic {
		claims[0] == 0;
		if
		:: at[0] != NONE -> claims[0] = ME
		:: else -> goto done
		fi
	};

	/* Its own push is dropped if the message has a follower by now. */
	atomic {
		ID_IS_DECIDED;
		if
		:: NEWEST != 0 -> at[0] = NONE; claims[0] = 0; goto done
		:: else -> id_claimed = true
		fi
	};
	commit(twin, own, true);
done:
	skip
}

active proctype consumer()
{
	byte i;

end:
	do
	:: d_step { at[i] == READY && (claims[i] == 0 || VARIANT == 2) -> at[i] = LEASED }
	:: d_step { at[i] == LEASED && claims[i] == 0 -> at[i] = NONE }
	:: d_step { i < nmessages - 1 && at[i] != READY && at[i] != UNSETTLED -> i++ }
	od
}

/* At most one message with the id waits. */
active proctype check()
{
end:
	d_step { (at[0] == READY) + (at[1] == READY) + (at[2] == READY) + (at[3] == READY) > 1 -> assert(false) }
}
