/*
 * hole.pml
 *		A model of a synchronous push behind an asynchronous one (src/pg/xact/async_pushes.c, rule C25).
 *
 * Both go to a queue that does not travel. A crash keeps a prefix of our log and a prefix of the WAL, and a start
 * restores the WAL's entries (R6). The second push must not survive without the first.
 * Compile-time choice: VARIANT (a known-bad change, 0 = none).
 */

#define FIRST 1
#define SECOND 2
#define NOWHERE 255
#define CHOOSE(flag) if :: flag = true :: flag = false fi

byte filled;					/* entries that can be written */
byte durable;					/* in our log */
byte inserted;					/* WAL records */
byte flushed;
byte record[3] = NOWHERE;		/* the place of each entry in the WAL */
byte commit[3] = NOWHERE;		/* and that of its commit record */
bool joint[3];
bool travels[3];				/* with work on another queue */
bool returned[3];

byte noted_seq;
byte noted_lsn;

#define IN_WAL(seq) (joint[seq] || travels[seq])
#define SURVIVES(seq) (joint[seq] -> commit[seq] <= flushed : durable >= seq || record[seq] <= flushed)

inline append(seq)
{
	if
	:: IN_WAL(seq) -> d_step { inserted++; record[seq] = inserted }
	:: else
	fi;
	filled = seq
}

inline decide(seq)
{
	if
	:: joint[seq] -> d_step { inserted++; commit[seq] = inserted }
	:: else
	fi
}

/* qlog_async_pushes_commit */
inline note()
{
	if
	:: joint[FIRST] -> noted_lsn = commit[FIRST]
	:: !IN_WAL(FIRST) -> noted_seq = FIRST
	:: else
	fi
}

active proctype asynchronous()
{
	CHOOSE(joint[FIRST]);
	CHOOSE(travels[FIRST]);
	append(FIRST);
	decide(FIRST);
	if
	:: VARIANT == 3 -> returned[FIRST] = true; note()
	:: else -> note(); returned[FIRST] = true
	fi
}

active proctype synchronous()
{
	returned[FIRST];
	CHOOSE(joint[SECOND]);
	CHOOSE(travels[SECOND]);

	/* qlog_async_pushes_pre_commit. The assertions say that no sync is added for a push that is safe already. */
	d_step {
		if
		:: IN_WAL(SECOND) && noted_seq > durable && VARIANT != 1 -> assert(!SURVIVES(FIRST)); durable = noted_seq
		:: !joint[SECOND] && noted_lsn > flushed && VARIANT != 2 && !(VARIANT == 4 && travels[SECOND]) ->
			assert(!SURVIVES(FIRST));
			flushed = noted_lsn
		:: else
		fi
	}
	append(SECOND);
	decide(SECOND);
	if
	:: IN_WAL(SECOND) -> flushed = inserted
	:: else -> durable = SECOND
	fi;
	returned[SECOND] = true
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

active proctype crash()
{
	d_step {
		assert(SURVIVES(FIRST) || !SURVIVES(SECOND));
		assert(SURVIVES(SECOND) || !returned[SECOND])
	}
}
