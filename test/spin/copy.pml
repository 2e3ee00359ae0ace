/*
 * copy.pml
 *		A model of a message that is copied outside any transaction (qlog_append_end_dependent, rule C14).
 *
 * A joint transaction pushes the message, and may commit without a flush. Once the message is visible, it falls
 * due or dies, and another entry copies it. A crash keeps a prefix of our log and a prefix of the WAL. The copy
 * must not survive without the push's commit record.
 * Compile-time choice: VARIANT (a known-bad change, 0 = none).
 */

#define NOWHERE 255

byte inserted;					/* WAL records */
byte flushed;
byte commit = NOWHERE;			/* the place of the push's commit record */
byte record = NOWHERE;			/* and that of the copy, if the WAL carries it */
bool visible;
byte visible_lsn;				/* as in dependency.h */
bool filled;					/* the copy can be written to our log */
bool durable;

inline flush_wal(lsn)
{
	flushed = (lsn > flushed -> lsn : flushed)
}

active proctype pusher()
{
	d_step { inserted++; commit = inserted };
	if
	:: flush_wal(commit)
	:: skip						/* synchronous_commit = off */
	fi;
	d_step { visible = true; visible_lsn = commit }
}

active proctype copier()
{
#if VARIANT == 2
	flush_wal(visible_lsn);
#endif
	visible;					/* the hold of the state lock that gives the copy its seq */
#if VARIANT == 0
	flush_wal(visible_lsn);
#endif
	if
	:: d_step { inserted++; record = inserted }
	:: skip						/* a dead letter of a queue that does not travel */
	fi;
	filled = true
}

/* Unsynced bytes may reach the disk at any time, so a crash keeps exactly what is durable. */
active proctype disks()
{
end:
	do
	:: d_step { filled && !durable -> durable = true }
	:: d_step { flushed < inserted -> flushed++ }
	od
}

active proctype crash()
{
	assert(commit <= flushed || !(durable || record <= flushed))
}
