/*
 * placement.pml
 *		A model of two logs whose devices may change places at each boot (core/recover/placement.c, rule R13).
 *
 * Each device has one file. A start cuts that file to the length that the checkpoint has for its directory, because
 * it takes the rest for a torn tail. No acknowledged record may be lost, whichever device it was written to.
 * Compile-time choice: VARIANT (a known-bad change, 0 = none).
 */

#define BOOTS	4
#define RECORDS 3				/* of one log */

bit header[2];					/* of each device: the log whose salt its header has */
bit salt[2];					/* and the log whose salt its records have */
byte length[2];
byte acked[2];					/* of each log */
bit swapped;

#define device(log)		(log ^ swapped)
#define is_foreign(log) (length[device(log)] > 0 && header[device(log)] != log && salt[device(log)] == header[device(log)])
#define has(dev, log)	(salt[dev] == log && length[dev] >= acked[log])
#define is_whole(log)	(acked[log] == 0 || has(0, log) || has(1, log))

inline cut(log)
{
	length[device(log)] = (length[device(log)] > acked[log] -> acked[log] : length[device(log)])
}

inline push(log)
{
	if
	:: length[device(log)] == 0 ->
#if VARIANT != 2
		header[device(log)] = log;	/* the header is written again with the first record */
#endif
		salt[device(log)] = log
	:: else
	fi;
	length[device(log)]++;
	acked[log]++
}

init
{
	byte boots;

	header[1] = 1;
	do
	:: boots == BOOTS -> break
	:: else ->
		boots++;
		if
		:: swapped = 0
		:: swapped = 1
		fi;
		if
#if VARIANT == 0 || VARIANT == 2
		:: is_foreign(0) || is_foreign(1)	/* the start is refused */
#elif VARIANT == 3
		:: (acked[0] > 0 && is_foreign(0)) || (acked[1] > 0 && is_foreign(1))
#else
		:: false
#endif
		:: else ->
			cut(0);
			cut(1);
			assert(is_whole(0) && is_whole(1));
			do
			:: d_step { acked[0] < RECORDS; push(0) }
			:: d_step { acked[1] < RECORDS; push(1) }
			:: break
			od
		fi
	od
}
