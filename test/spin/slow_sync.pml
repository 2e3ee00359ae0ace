/*
 * slow_sync.pml
 *		A model of two guards beside a sync of the logs that takes any time (rules C7 and G1; src/pg/worker/guard.c, src/core/commit/ring.c).
 *
 * A client commits through the WAL, and writes each entry to one of two logs. A sync takes the dirty logs one by one.
 * PostgreSQL's checkpoint may begin at any time. Sets of entries, logs and guards are bit masks.
 * Compile-time choice: VARIANT (a known-bad change, 0 = none).
 */

#define ENTRIES 4
#define LOGS 2
#define NOBODY 2
#define UP_TO(n) ((1 << (n)) - 1)
#define ON_DISK(n) ((on_disk & UP_TO(n)) == UP_TO(n))

byte seq;
byte in_log[LOGS];				/* the entries that were written to each log */
byte on_disk;
byte dirty;						/* dirty_logs */
byte due;						/* due_logs */
byte durable;
bool leading;

byte nguards;
byte called = 0;				/* guard_called */
bool busy[2];					/* guard_busy */
byte flags;
byte awaited;					/* the flags for which the checkpoint waits */

/* flush_write_and_sync */
inline sync_through(wanted)
{
	atomic { !leading -> leading = true; covered = seq; due = dirty; dirty = 0 };
	do
	:: atomic {
			due != 0 ->
			if
			:: due & 1 -> which = 0
			:: due & 2 -> which = 1
			fi;
			due = due & ~(1 << which);
			taken++;

			/* A sync that took a log twice could go on for as long as the load does. */
			assert(taken <= LOGS);
			covered = (VARIANT == 3 -> seq : covered)
		};
		on_disk = on_disk | in_log[which]
	:: due == 0 -> break
	od;
	atomic { durable = covered; assert(durable >= wanted && ON_DISK(durable)); leading = false; covered = 0; taken = 0; which = 0 }
}

active [2] proctype guard()
{
	byte last, covered, taken, which;

end_idle:
	do
	:: atomic { called == _pid -> called = NOBODY; busy[_pid] = true; flags = flags | (1 << _pid); nguards++ };
end_on_guard:
		atomic { seq > durable || awaited != 0 -> called = 1 - _pid };

		/* guard_call_relief. An idle guard comes in time. commit.pml has the commits that find no guard. */
		if
		:: called != 1 - _pid
		:: atomic { VARIANT == 1 && called == 1 - _pid && busy[1 - _pid] -> called = NOBODY }
		fi;
		d_step { nguards--; last = seq };
		sync_through(last);
		d_step { flags = flags & ~(1 << _pid); awaited = awaited & flags; last = 0 };
		busy[_pid] = false
	od
}

inline commit(log)
{
	d_step {
		/* Without a guard, the commit would wait for the sync. */
		assert(nguards > 0);
		in_log[log] = in_log[log] | (1 << seq);
		seq++;

		/* ring_note_dirty: a log is on one list at most. */
		if
		:: VARIANT == 2 && leading && due != 0 -> due = due | (1 << log)
		:: else -> dirty = dirty | ((1 << log) & ~due)
		fi
	}
}

active proctype client()
{
	nguards > 0;
	do
	:: seq < ENTRIES -> commit(0)
	:: seq < ENTRIES -> commit(1)
	:: break
	od
}

active proctype checkpointer()
{
	byte redo;

	redo = seq;
	awaited = flags;
	awaited == 0;
	assert(ON_DISK(redo))
}
