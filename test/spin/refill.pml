/*
 * refill.pml: a start mends a log from the stash, whatever the shape of the damage (R11, R14).
 *
 * One log has N records. Those below `mark` lie below the checkpoint, and the witness vouches for those
 * below `witnessed`. The stash has the records from `redo` on, except for those that do not travel. Damage
 * takes a run of records, and may cut the file short there. The power fails at any step, and then
 * takes any of the writes that were not synced.
 *
 * A start that serves has every record that the stash had. No work is missing unless a reader is told so,
 * or it is the newest and no witness knew of it. A start is refused only if the WAL may lack something.
 *
 * VARIANT 1: the witness is compared with the logs alone.
 * VARIANT 2: the stash completes the logs although a queue is local.
 * VARIANT 3: a short log is given up although the stash has its records.
 * VARIANT 4: a short log needs no grant, whatever the stash lacks.
 * VARIANT 5: the stash is removed before the refilled records are synced.
 * VARIANT 6: a short log needs no grant beside a local queue.
 */
#define N 3
#define CRASHES 2

bool has_local;		/* a queue does not travel */
bool travels[N];	/* otherwise it is work of a local queue or, without one, a confirm */
bool stash[N];
bool carried[N];	/* the stash had it at first */
bool logged[N];		/* the record is intact, or a void entry stands for it */
bool has_work[N];	/* ... and it is the record itself */
bool unsynced[N];
bool has_stash = true;
bool was_short;
bool lacks_wal;		/* the damage may have taken something that the WAL lacks */
byte mark, witnessed, redo, length, crashes;

#define IS_WORK(i) (travels[i] || has_local)
#define MAY_CRASH if :: crashes < CRASHES -> goto crash :: skip fi

/* Does the stash show that it has all work of this record? It names the predecessor of its first one. */
#define COVERS(i) (stash[i] || (has_stash && i >= redo && (!has_local || VARIANT == 2)))

init {
	byte i, from, to, end;
	bool can_mend;

	if :: has_local = true :: skip fi;
	select (mark : 0 .. N);
	select (witnessed : mark .. N);
	select (redo : 0 .. witnessed);
	for (i : 0 .. N - 1) {
		if :: travels[i] = true :: i >= mark || has_local fi;
		stash[i] = travels[i] && i >= redo;
		carried[i] = stash[i]
	}

	/* Damage above the mark with intact records behind it is the subject of rescue.pml. */
	select (from : 0 .. N - 1);
	select (to : from + 1 .. N);
	if
	:: to <= mark || to == N -> length = N
	:: to == N -> length = from
	:: else -> goto done
	fi;
	was_short = length < mark;
	lacks_wal = has_local || from < redo;
	d_step { for (i : 0 .. N - 1) { logged[i] = i < from || i >= to; has_work[i] = logged[i] }; i = 0 }
	from = 0;
	to = 0;

start:
	end = mark;
	do
	:: end < N && logged[end] -> end++
	:: else -> break
	od;

	/* The steps "survey" and "judge". */
	can_mend = length >= mark || ((!has_local || VARIANT == 6) && VARIANT != 3);
	for (i : 0 .. N - 1) {
		can_mend = can_mend && (i < length || i >= mark || stash[i] || VARIANT == 4);
		can_mend = can_mend && (i < end || i >= witnessed || (COVERS(i) && VARIANT != 1))
	}
	if
	:: !can_mend ->
		assert(crashes == 0 && lacks_wal);
		goto done
	:: else
	fi;

	/* The steps "cut" and "settle". A short file is lengthened, and both are synced. */
	d_step { for (i : end .. N - 1) { logged[i] = false; has_work[i] = false }; i = 0 }
	length = N;
	MAY_CRASH;

	/* The steps "refill" and "restore". */
	for (i : 0 .. N - 1) {
		if
		:: !logged[i] && (stash[i] || i >= end) ->
			logged[i] = true;
			has_work[i] = stash[i];
			unsynced[i] = true;
			MAY_CRASH
		:: else
		fi
	}
	i = 0;
	d_step { for (i : 0 .. N - 1) { unsynced[i] = unsynced[i] && VARIANT == 5 && i < mark }; i = 0 }
	MAY_CRASH;
	has_stash = false;
	d_step { for (i : 0 .. N - 1) { stash[i] = false }; i = 0 }
	MAY_CRASH;

	for (i : 0 .. N - 1) {
		assert(has_work[i] || !carried[i]);

		/* A reader reports a hole below the mark. A short file is evidence of damage, so it may cost nothing. */
		assert(has_work[i] || !IS_WORK(i) || (!was_short && (i < mark || i >= witnessed)))
	}
	goto done;

crash:
	crashes++;
	end = 0;
	for (i : 0 .. N - 1) {
		if :: unsynced[i] -> logged[i] = false; has_work[i] = false :: skip fi;
		unsynced[i] = false
	}
	goto start;

done:
	skip
}
