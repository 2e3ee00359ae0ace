/*
 * late.pml
 *		A model of a commit in which another library writes after our callback (src/pg/xact/late_writes.h, rule C24).
 *
 * The library prepares its rows on other nodes and writes a row of its own, which takes a transaction id. After a
 * crash it commits the prepared rows exactly if the commit record has survived.
 * Compile-time choice: VARIANT (a known-bad change, 0 = none).
 */

bool joint;
bool entry_in_wal;
bool entry_in_log;				/* durably */
bool commit_record;				/* durably, behind the entry's record */
bool rows_visible;
bool message_visible;

/* xact_commit */
inline settle()
{
	entry_in_log = entry_in_log || !joint;
	message_visible = true
}

active proctype backend()
{
	/* Our PRE_COMMIT. The transaction may have an id already, from a row on this node. */
	if
	:: joint = true
	:: joint = (VARIANT != 1)
	fi;
	entry_in_wal = joint;

	/* The library's PRE_COMMIT fails if a node cannot prepare. */
	if
	:: goto aborted
	:: skip
	fi;
	commit_record = true;

	/* The callbacks of the commit. */
	if
	:: VARIANT == 2 -> settle(); rows_visible = true
	:: else -> rows_visible = true; settle()
	fi;
aborted:
	skip
}

/* An undecided entry may reach the log at any time. */
active proctype disk()
{
end:
	entry_in_wal -> entry_in_log = true
}

active proctype consumer()
{
end:
	message_visible -> assert(rows_visible)
}

active proctype crash()
{
	d_step { assert(commit_record == (joint -> entry_in_wal && commit_record : entry_in_log)) }
}
