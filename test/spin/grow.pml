/*
 * grow.pml
 *		A log file that grows without a sync, beside two power cuts (doc/internals/protocol.md, C26).
 *
 * Lengths and positions count records. An acknowledged record must lie within the file after any power cut, and
 * no record may be written beyond the file's end, where the write could fail for lack of space.
 *
 * VARIANT 1: the sync of a record does not store the length.
 * VARIANT 2: a start takes the room from what it knew before the power cut.
 */
#define RECORDS 4

byte length = 1;		/* as the kernel shows it */
byte stored_length = 1;
byte room = 1;			/* the length on which credits rely */
byte written;
byte acknowledged;
byte cuts;

inline cut_power()
{
	/* The kernel may have stored any part of the growth and of the unsynced records. */
	do
	:: length > stored_length -> length--
	:: written > acknowledged || written > length -> written--
	:: written <= length -> break
	od;
	assert(written >= acknowledged);
	stored_length = length;
#if VARIANT != 2
	room = length;
#endif
	cuts++
}

active proctype server()
{
end:
	do
	:: length < RECORDS -> length++
	:: room < length -> room = length
	:: written < room -> written++; assert(written <= length)
	:: acknowledged < written ->
#if VARIANT != 1
		stored_length = length;
#endif
		acknowledged = written
	:: cuts < 2 -> cut_power()
	od
}
