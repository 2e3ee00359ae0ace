/*
 * given_back.pml
 *		A model of a transaction that writes a row and gives its message back (src/pg/xact/watches.h, rule C13).
 *
 * Two workers each pop the message, count the committed rows, and write the next one. The withholding may end at any
 * time, as it does with a lease or through a redrive. No row may be written twice, and no pop may wait for ever.
 * Compile-time choice: VARIANT (a known-bad change, 0 = none).
 */

bool leased;
byte watcher;					/* the worker that has the watch, or 0 */
bool sealed;
byte rows;

proctype worker(byte me)
{
	byte seen;

	/* The pop, which then looks for a watch. */
	d_step { !leased -> leased = true };
	d_step { !sealed || VARIANT == 2 -> watcher = 0; sealed = false };
	seen = rows;

	/* The release. */
	if
	:: VARIANT != 3 -> watcher = me; leased = false
	:: else -> leased = false; watcher = me
	fi;

	/* PRE_COMMIT, and the commit record. Either may fail. */
	if
	:: d_step { watcher == me -> sealed = true }
	:: watcher != me && VARIANT == 1
	:: goto over
	fi;
	if
	:: d_step { assert(rows == seen); rows++ }
	:: skip
	fi;
over:
	atomic {
		if
		:: watcher == me && VARIANT != 4 -> watcher = 0; sealed = false
		:: else
		fi
	}
}

init
{
	atomic { run worker(1); run worker(2) }
}
