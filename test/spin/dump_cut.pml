/*
 * dump_cut.pml
 *		A model of the cut of a dump (src/pg/files/dump_cut.c, rule D1).
 *
 * A joint transaction writes a row and pushes. A second session reads that row and then commits queue-only work, and a
 * consumer takes the pushed message. The entries up to the cut must include the push if the dump's snapshot sees the
 * row. If the snapshot misses the row, they must include nothing that rests on it.
 * Compile-time choice: VARIANT (a known-bad change, 0 = none).
 */

#define NONE 255
#define MIN(a, b) (a < b -> a : b)

byte seq;						/* the newest entry */
byte push = NONE;				/* the seqs of the three entries */
byte reaction = NONE;
byte delivery = NONE;
bool visible;					/* the commit, to new snapshots */
bool settled;

bool awaited;					/* a dump awaits its cut */
byte commit_note = NONE;
byte moment_note = NONE;

inline append(entry) { atomic { seq++; entry = seq } }
inline note(place) { if :: awaited -> place = seq :: else fi }

active proctype Producer()
{
	append(push);
	visible = true;
#if VARIANT == 1
	settled = true;
	note(commit_note)
#else
	note(commit_note);
	settled = true
#endif
}

active proctype Reader()
{
	visible;
#if VARIANT != 2
	note(moment_note);
#endif
	append(reaction)
}

active proctype Consumer()
{
	settled;
	append(delivery)
}

active proctype Dump()
{
	bool sees;
	byte cut = NONE;

#if VARIANT == 3
	cut = seq;
#endif
#if VARIANT == 4
	sees = visible;
	awaited = true;
#else
	awaited = true;
	sees = visible;
#endif
#if VARIANT != 5
	cut = MIN(cut, seq);
#endif
	if
	:: !sees -> cut = MIN(cut, commit_note); cut = MIN(cut, moment_note)
	:: else
	fi;
	cut = MIN(cut, seq);
	awaited = false;
	assert(!sees || push <= cut);
	assert(sees || (reaction > cut && delivery > cut))
}
