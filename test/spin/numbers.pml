/*
 * numbers.pml
 *		A model of the counter of a numbered queue (src/pg/push/numbers.h, rule C18).
 *
 * Two clients draw numbers, log them in any order, and commit or roll back. A checkpoint copies the
 * counter. A crash keeps the durable prefix of the log, and ends all transactions. Compile-time choice:
 * VARIANT (a known-bad change, 0 = none).
 */

#define ENTRIES	3
#define CRASHES	2

byte counter;
byte entries[ENTRIES];			/* the number that each one names */
byte logged;
byte durable;
byte mark;						/* the checkpoint: so many entries, and the counter */
byte stored;
byte crashes;
byte committed;					/* a bit for each number */

active [2] proctype client()
{
	byte number;
	byte seq;
	byte life;

end:
	do
	:: atomic { counter < ENTRIES -> counter++; number = counter; life = crashes };
		atomic {
			if
			:: life == crashes && logged < ENTRIES -> entries[logged] = number; logged++; seq = logged
			:: seq = 0
			fi
		};
		atomic {
			if
			:: life == crashes && seq > 0 ->
				durable = (durable > seq -> durable : seq);
				assert((committed & (1 << number)) == 0);
				committed = committed | (1 << number)
			:: skip
			fi;
			number = 0;
			seq = 0;
			life = 0
		}
	od
}

active proctype checkpointer()
{
	atomic {
		durable = logged;
		mark = logged;
#if VARIANT != 2
		stored = counter
#endif
	}
}

active proctype crash()
{
	byte i;

end:
	do
	:: d_step {
		crashes < CRASHES;
		crashes++;
		logged = durable;
		counter = stored;
		for (i : 1 .. logged) {
#if VARIANT == 1
			counter = (i > mark -> entries[i - 1] : counter)
#else
			counter = (i > mark && entries[i - 1] > counter -> entries[i - 1] : counter)
#endif
		};
		i = 0
	}
	od
}
