/*
 * drop_group.pml
 *		A model of the unforced drop of a consumer group beside pushes (src/pg/xact/dropped_groups.c, rule C28).
 *
 * Two producers push once each, and may roll back. The old group's consumer finishes what it can see. The dropper may
 * subscribe a new group to new messages in the same transaction. No committed message may then be missed by both groups.
 * Compile-time choice: VARIANT (a known-bad change, 0 = none).
 */

#define PUSHERS 2

mtype = { none, unsettled, committed, undone };

mtype state[PUSHERS] = none;	/* of each position */
byte pushed_at[PUSHERS];
byte next;
byte stable;					/* the positions below are settled, and so can be delivered */
byte done;						/* the old group has finished the positions below */
byte credits;
byte arrivals;
byte clock;
bool dropped;

#define lag(i) (i >= done && i < stable && state[i] == committed)
#define HAS_WORK (lag(0) || lag(1))
#define IS_PUSHING (credits > 0 || state[0] == unsettled || state[1] == unsettled)

active [PUSHERS] proctype pusher()
{
	byte position;
	mtype outcome;

	credits++;
	d_step { credits--; position = next; next++; clock++; pushed_at[position] = clock; state[position] = unsettled }
	if
	:: outcome = committed
	:: outcome = undone
	fi;
	d_step {
		state[position] = outcome;
		arrivals = arrivals + (outcome == committed);
		do
		:: stable < next && state[stable] != unsettled -> arrivals = arrivals + (state[stable] == committed); stable++
		:: else -> break
		od;
		skip
	}
}

active proctype consumer()
{
end:
	do
	:: d_step { !dropped && done < stable -> done++ }
	od
}

active proctype dropper()
{
	bool replaces;
	bool refused;
	byte seen;
	byte start_at;
	byte checked;				/* the positions that were taken at the second check */
	byte i;

	if
	:: replaces = true
	:: skip
	fi;

	/* The call. */
	seen = arrivals;
	refused = HAS_WORK;
	seen = (VARIANT == 4 -> arrivals : seen);

	/* PRE_COMMIT. */
	d_step { clock++; start_at = clock }
	d_step {
		checked = next;
		refused = refused || (VARIANT != 1 && arrivals != seen && HAS_WORK) || (VARIANT != 2 && IS_PUSHING)
	}
	if
	:: VARIANT == 5 -> d_step { clock++; start_at = clock }
	:: else
	fi;

	/* The entry is settled. A group without a start time would begin behind all positions. */
	d_step { dropped = !refused; start_at = (VARIANT == 3 -> clock + 1 : start_at) }

	/* All producers have their answers. */
	stable == PUSHERS;
	for (i : 0 .. PUSHERS - 1) {
		if
		:: dropped && state[i] == committed && i >= done -> assert((replaces -> pushed_at[i] >= start_at : i >= checked))
		:: else
		fi
	}
}
