/*
 * turn.pml
 *		A model of the turn in the WAL and of the writes that follow (src/pg/log/turn.c and flush.c, rules W2 and A1).
 *
 * Process i has ticket i and entry i. It gets its record into the WAL, fills its entry, and returns once that is written.
 * Compile-time choice: VARIANT (a known-bad change, 0 = none).
 */

#define N 3

byte serving;
bool asleep[N + 1];				/* the slots of the sleepers */
bool handed_over[N];
bool latch[N + 1];
byte inserted;					/* records in the WAL */
bool filled[N];
bool left_to_writer[N];			/* the bytes that its owner has not written */
bool in_file[N];
byte written;					/* entries, as written_seq counts them */
bool write_lock;

inline insert(entry)
{
	d_step { assert(inserted == entry); inserted++ }
}

inline mark_filled(entry)
{
	d_step { assert(inserted > entry); filled[entry] = true }
}

/* turn_pass_on */
inline pass_on()
{
	next = _pid + 1;
	do
	:: asleep[next] && handed_over[next] ->
		if
		:: VARIANT == 1 -> serving = next
		:: else
		fi;
		if
		:: VARIANT == 2 -> mark_filled(next); insert(next)
		:: else -> insert(next); mark_filled(next)
		fi;
		asleep[next] = false;
		next++
	:: else -> break
	od;
	serving = next;
	if
	:: asleep[next] -> latch[next] = true
	:: else
	fi
}

/* qlog_write */
inline write_through_own()
{
	if
	:: written <= _pid ->
		atomic { !write_lock -> write_lock = true };
		if
		:: written <= _pid && VARIANT != 5 -> filled[0] && (_pid < 1 || filled[1]) && (_pid < 2 || filled[2])
		:: else
		fi;
		do
		:: d_step { written < N && filled[written] -> in_file[written] = in_file[written] || left_to_writer[written]; written++ }
		:: else -> break
		od;
		write_lock = false
	:: else
	fi
}

active [N] proctype backend()
{
	bool is_small;
	bool is_wide;
	byte next;
	byte i;

	d_step { next = _pid + 1 }
	if
	:: is_small = true
	:: is_wide = true
	:: skip						/* it is joint, or large */
	fi;
	left_to_writer[_pid] = !is_wide;
	if
	:: serving != _pid ->
		handed_over[_pid] = is_small;
		asleep[_pid] = true;
		do
		:: serving < _pid -> latch[_pid]; latch[_pid] = false
		:: else -> break
		od
	:: else
	fi;
	if
	:: serving == _pid ->
		asleep[_pid] = false;
		insert(_pid);
		pass_on();

		/* qc_plan_fill */
		if
		:: VARIANT == 4 -> mark_filled(_pid); in_file[_pid] = in_file[_pid] || is_wide
		:: else -> in_file[_pid] = is_wide; mark_filled(_pid)
		fi;

		/* qlog_turn_wake_served */
		i = _pid + 1;
		do
		:: i < next && VARIANT != 3 -> latch[i] = true; i++
		:: else -> break
		od
	:: else
	fi;
	write_through_own();
	assert(in_file[0] && (_pid < 1 || in_file[1]) && (_pid < 2 || in_file[2]))
}
