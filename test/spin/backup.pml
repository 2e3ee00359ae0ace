/*
 * backup.pml
 *		A model of checkpoints during base backups (src/pg/worker/divert.h, rule K2).
 *
 * A tool reads each store in two steps, and the logs at some other time. Its copy must have a store that
 * did not change meanwhile, and all entries above that store's mark. So must the server at each start.
 * Compile-time choice: VARIANT (a known-bad change, 0 = none).
 */

#define ENTRIES 3
#define NONE 255

byte seq;
byte first;						/* the mark of the store that backups copy */
byte second = NONE;				/* that of the diverted checkpoints */
byte held = NONE;				/* the limit of the low-water mark, in memory */
byte removed;					/* entries up to here are gone */
byte backups;					/* that are running */
byte crashes;

#define MARK (second == NONE -> first : second)
#define LOW_WATER (held < MARK -> held : MARK)

active proctype server()
{
end:
	do
	:: d_step { seq < ENTRIES -> seq++ }
	:: d_step {
			MARK < seq ->
			if
			:: second != NONE -> second = seq
			:: second == NONE && (backups == 0 || VARIANT == 1) -> first = seq
			:: else -> held = (VARIANT == 2 -> NONE : first); second = seq
			fi
		}
	:: d_step { second != NONE && (backups == 0 || VARIANT == 3) -> first = second; second = NONE; held = NONE }
	:: d_step { backups == 0 && removed < LOW_WATER -> removed = LOW_WATER }

	/* A start. A backup may have begun before it, or be running on if only a follower starts again. */
	:: d_step {
			crashes < 2 -> crashes++;
			first = (second != NONE && backups == 0 -> second : first);
			second = NONE;
			held = NONE;
			assert(first >= removed)
		}
	od
}

active [2] proctype tool()
{
	byte half;
	byte other_half;
	byte lacks;
	bool takes_second;

	backups++;
	d_step { takes_second = (VARIANT == 4 && second != NONE); half = (takes_second -> second : first) };
	lacks = removed;
	other_half = (takes_second -> second : first);
	backups--;
	assert(half == other_half && half >= lacks)
}
