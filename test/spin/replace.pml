/*
 * replace.pml
 *		A model of pushes that replace the message with their dedup id (src/pg/message/finish_commit.c, rule C19).
 *
 * Two transactions replace, and a third deletes the first message and pushes the id again. Each may roll
 * back. A consumer pops and acknowledges meanwhile, and never gives a message back.
 * Compile-time choice: VARIANT (a known-bad change, 0 = none).
 */

#define MESSAGES 4

#define NONE		0
#define UNSETTLED	1
#define READY		2
#define LEASED		3

byte at[MESSAGES] = {READY, NONE, NONE, NONE};
byte nmessages = 1;
bool claimed[MESSAGES];
bool withheld[MESSAGES];
bool id_claimed;

/* The newest unfinished message, or MESSAGES. */
#define NEWEST (at[3] != NONE -> 3 : (at[2] != NONE -> 2 : (at[1] != NONE -> 1 : (at[0] != NONE -> 0 : MESSAGES))))
#define ID_IS_DECIDED (!id_claimed && at[1] != UNSETTLED && at[2] != UNSETTLED && at[3] != UNSETTLED)

/* Sequence the push, which turns the claim of the id into a cell. Then commit or roll back. */
inline commit(twin, own)
{
	d_step { own = nmessages; nmessages++; at[own] = UNSETTLED; id_claimed = false };
	if
	:: d_step {
			at[own] = READY;
			if
			:: twin < MESSAGES -> assert(!withheld[twin] || at[twin] == READY); at[twin] = NONE
			:: else
			fi
		}
	:: at[own] = NONE
	fi;
	d_step {
		if
		:: twin < MESSAGES -> claimed[twin] = false; withheld[twin] = false
		:: else
		fi
	}
}

active [2] proctype replacer()
{
	byte twin;
	byte own;

again:
	atomic { ID_IS_DECIDED -> id_claimed = VARIANT != 1 };
	atomic {
		twin = NEWEST;
		if
		:: twin < MESSAGES && claimed[twin] ->
			id_claimed = VARIANT == 3;
			!claimed[twin];
			id_claimed = id_claimed && VARIANT != 3;
			goto again
		:: twin < MESSAGES && !claimed[twin] && at[twin] == READY -> claimed[twin] = true; withheld[twin] = true
		:: else -> twin = MESSAGES
		fi
	};
	commit(twin, own)
}

active proctype deleter()
{
	byte twin;
	byte own;

	atomic {
		!claimed[0];
		if
		:: at[0] != NONE -> claimed[0] = true
		:: else -> goto done
		fi
	};

	/* Its own push is dropped if the message has a follower by now. */
	atomic {
		ID_IS_DECIDED;
		if
		:: NEWEST != 0 -> at[0] = NONE; claimed[0] = false; goto done
		:: else -> id_claimed = true
		fi
	};
	commit(twin, own);
done:
	skip
}

active proctype consumer()
{
	byte i;

end:
	do
	:: d_step { at[i] == READY && (!withheld[i] || VARIANT == 2) -> at[i] = LEASED }
	:: d_step { at[i] == LEASED && !claimed[i] -> at[i] = NONE }
	:: d_step { i < nmessages - 1 && at[i] != READY && at[i] != UNSETTLED -> i++ }
	od
}

/* At most one message with the id waits. */
active proctype check()
{
end:
	d_step { (at[0] == READY) + (at[1] == READY) + (at[2] == READY) + (at[3] == READY) > 1 -> assert(false) }
}
