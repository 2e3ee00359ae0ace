/*
 * twin_end.pml
 *		A model of a push that takes a dedup id again (xact_choose_xid in src/pg/commit/xact.c, rule C19).
 *
 * Entry 1 ends a message, and entry 2 pushes its dedup id as soon as that end is visible. A crash keeps
 * a prefix of our log and a prefix of the WAL, and a start restores the WAL's entries (R6). Whatever
 * the two commits are like, the push must not survive without the end.
 * Compile-time choice: VARIANT (a known-bad change, 0 = none).
 */

#define END 1
#define PUSH 2
#define NOWHERE 255
#define CHOOSE(flag) if :: flag = true :: flag = false fi

bool queue_travels;				/* that of the twin */
bool end_travels;
bool window;					/* its ids outlive their messages, and the push does not replace */

byte filled;					/* entries that can be written */
byte durable;					/* in our log */
byte inserted;					/* WAL records */
byte flushed;
byte record[3] = NOWHERE;		/* the place of each entry in the WAL */
byte commit[3] = NOWHERE;		/* and that of its commit record */
bool joint[3];
bool is_filled[3];
bool told[3];					/* its synchronous commit has returned */

bool ended;						/* visibly */
byte visible_lsn;				/* the numbers of dependency.h */
byte visible_loose;
byte visible_end;

inline flush_log(seq)
{
	d_step { filled >= seq -> durable = (seq > durable -> seq : durable) }
}

inline flush_wal(lsn)
{
	flushed = (lsn > flushed -> lsn : flushed)
}

inline insert(place)
{
	d_step { inserted++; place = inserted }
}

/* append_fill. Entries that travel take turns (W2), and others do not. */
inline append(seq)
{
	if
	:: travels -> seq == END || filled == END || !end_travels; insert(record[seq])
	:: else
	fi;
	d_step { is_filled[seq] = true; filled = (is_filled[END] -> END + is_filled[PUSH] : 0) };
	if
	:: joint[seq] && !travels ->
		if
		:: flush_log(seq)		/* it is referenced */
		:: skip
		fi;
		insert(record[seq])
	:: else
	fi
}

/* PostgreSQL's commit, or qlog_settle_queue_only up to the settling. */
inline decide(seq)
{
	if
	:: joint[seq] -> insert(commit[seq])
	:: else
	fi;
	if
	:: sync && joint[seq] -> flush_wal(commit[seq])
	:: sync && !joint[seq] && travels -> flush_wal(record[seq])
	:: sync && !joint[seq] && !travels -> flush_log(seq)
	:: else
	fi;
	told[seq] = sync
}

active proctype ender()
{
	bool sync;
	bool travels;
	bool immediate;				/* a cancel, a dead letter that no transaction makes, or retention */

	atomic {
		CHOOSE(queue_travels);
		CHOOSE(travels);		/* with work on another queue */
		travels = travels || queue_travels;
		end_travels = travels;
		if
		:: immediate = true; CHOOSE(window)
		:: CHOOSE(sync); CHOOSE(joint[END])
		fi
	}
	if
	:: immediate ->
		d_step { ended = true; visible_end = (VARIANT == 5 || (VARIANT == 6 && travels) -> 0 : END) };
		append(END)
	:: else ->
		append(END);
		decide(END);
		d_step {
			ended = true;
			visible_lsn = (joint[END] -> commit[END] : 0);
			visible_loose = (!joint[END] && !sync -> END : 0)
		}
	fi
}

#define REUSES_IDS (!window)
#define PENDING ((visible_end > durable && (VARIANT != 7 || REUSES_IDS)) || (REUSES_IDS && visible_loose > durable))
#define IN_WAL ((joint[PUSH] && VARIANT != 1) || queue_travels || (pushes_other && VARIANT != 2) || (answers_other && VARIANT != 3))

active proctype pusher()
{
	bool sync;
	bool travels;
	bool pushes_other;			/* to a queue that travels */
	bool answers_other;			/* a lease of such a queue */
	bool rests;

	atomic {
		ended;
		CHOOSE(sync);
		CHOOSE(joint[PUSH]);
		CHOOSE(pushes_other);
		CHOOSE(answers_other);
		travels = queue_travels || pushes_other || answers_other;
		rests = REUSES_IDS || answers_other
	}
	joint[PUSH] = joint[PUSH] || (rests && visible_lsn > flushed && VARIANT != 4);
	if
	:: PENDING && !queue_travels && IN_WAL -> flush_log(END)
	:: else
	fi;
	if
	:: joint[PUSH] && rests && sync -> flush_log(visible_loose)
	:: else
	fi;
	append(PUSH);
	decide(PUSH)
}

/* Unsynced bytes may reach the disk at any time, so a crash keeps exactly what is durable. */
active proctype disks()
{
end:
	do
	:: d_step { durable < filled -> durable++ }
	:: d_step { flushed < inserted -> flushed++ }
	od
}

#define SURVIVES(seq) (joint[seq] -> commit[seq] <= flushed : durable >= seq || record[seq] <= flushed)

active proctype crash()
{
	d_step {
		assert(SURVIVES(END) || !SURVIVES(PUSH));
		assert((SURVIVES(END) || !told[END]) && (SURVIVES(PUSH) || !told[PUSH]))
	}
}
