/*
 * provisional.pml
 *		A model of a standby that shows a commit before its decision (src/core/recover/provisional.c, rule F6).
 *
 * A push and a purge commit on the primary. The purge spares the push if that is not settled there yet.
 * A delete commits too, and a pop gets its message unless the delete is decided.
 * The follower must end with the primary's result, whenever readers ask and checkpoints are stored.
 * Compile-time choice: VARIANT (a known-bad change, 0 = none).
 */

mtype = {PUSH, COMMIT, DECISION, PURGE, PURGE_DECISION, DELETE, DELETE_DECISION, POP};

mtype wal[8];
byte nwal;
bool settled;					/* the push, on the primary */
bool logged;					/* its decision */
bool purged;
bool deleted;
bool popped;

/* A follower's state, and the copy in its checkpoint. */
typedef Follower
{
	byte at;
	bool has_push;
	bool has_purge;				/* undecided */
	bool settled;
	bool provisional;
	bool purged;
	bool has_delete;			/* committed */
	bool deleted;
	bool deleted_early;
	bool popped
};

Follower live;
Follower stored;
bool committed;					/* redo has replayed the commit record */

inline put(record)
{
	wal[nwal] = record;
	nwal++
}

inline copy(to, from)
{
	to.at = from.at;
	to.has_push = from.has_push;
	to.has_purge = from.has_purge;
	to.settled = from.settled;
	to.provisional = false;
	to.purged = from.purged;
	to.has_delete = from.has_delete;
	to.deleted = from.deleted;
	to.deleted_early = false;
	to.popped = from.popped
}

active proctype pusher()
{
	d_step { put(PUSH) };
	d_step { put(COMMIT) };
	settled = true;
	d_step {
		if
		:: !logged -> put(DECISION); logged = true
		:: else
		fi
	}
}

/* An ordered decision first logs the decisions that its outcome depends on. */
active proctype purger()
{
	d_step { put(PURGE) };
	d_step {
		if
		:: settled && !logged -> put(DECISION); logged = true
		:: else
		fi;
		purged = settled;
		put(PURGE_DECISION)
	}
}

active proctype deleter()
{
	d_step { put(DELETE) };
	d_step { deleted = true; put(DELETE_DECISION) }
}

active proctype popper()
{
	d_step { popped = !deleted; put(POP) }
}

active proctype follower()
{
	do
	:: d_step {
			live.at < nwal ->
			if
			:: live.provisional && live.has_purge && VARIANT != 1 -> copy(live, stored)
			:: live.deleted_early && wal[live.at] != DECISION && wal[live.at] != DELETE_DECISION && VARIANT != 3 -> copy(live, stored)
			:: else ->
				if
				:: wal[live.at] == PUSH -> live.has_push = true
				:: wal[live.at] == COMMIT -> committed = true
				:: wal[live.at] == DECISION -> live.settled = true; live.provisional = false
				:: wal[live.at] == PURGE -> live.has_purge = true
				:: wal[live.at] == PURGE_DECISION -> live.purged = live.settled; live.has_purge = false
				:: wal[live.at] == DELETE -> live.has_delete = true
				:: wal[live.at] == DELETE_DECISION -> live.deleted = true; live.deleted_early = false
				:: wal[live.at] == POP -> live.popped = !live.deleted
				fi;
				live.at++
			fi
		}
	:: d_step { live.has_push && committed && !live.settled -> live.settled = true; live.provisional = true }
	:: d_step { live.has_delete && !live.deleted -> live.deleted = true; live.deleted_early = true }
	:: d_step { (!live.provisional && !live.deleted_early) || VARIANT == 2 -> copy(stored, live) }
	:: d_step { copy(live, stored) }	/* a crash */
	:: live.at == 8 -> assert(live.purged == purged && live.popped == popped); break
	od
}
