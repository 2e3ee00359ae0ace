/*
 * rescue.pml: a start mends a damaged entry from the stash, and keeps the later entries (R15).
 *
 * Entry 0 is damaged, and the stash has it. Each later entry lies in a log of its own, and may be in
 * the stash or not. The power fails at any step, and then takes any of the writes that were not synced.
 * No start may be refused, and in the end the logs must have all entries.
 *
 * VARIANT 1: the logs are cut before the file of the rescue is synced.
 * VARIANT 2: the file is removed before the restored entries are synced.
 * VARIANT 3: a start that finds the file takes a hole among the restored entries for damage.
 */
#define N 3
#define CRASHES 3

bool stash[N];
bool logged[N];		/* the entry is whole in the logs */
bool unsynced[N];
bool copied[N];		/* the file has it */
bool file;
bool file_unsynced;
byte crashes;

#define MAY_CRASH if :: crashes < CRASHES -> goto crash :: skip fi

init {
	byte i, end;
	bool has_hole;

	stash[0] = true;
	for (i : 1 .. N - 1) {
		logged[i] = true;
		if :: stash[i] = true :: skip fi
	}

start:
	end = 0;
	do
	:: end < N && logged[end] -> end++
	:: else -> break
	od;
	has_hole = false;
	for (i : 0 .. N - 1) { has_hole = has_hole || (i > end && logged[i]) }

	if
	:: has_hole && (!file || VARIANT == 3) ->
		/* The survey: without a grant, nothing up to the last whole entry may be lost. */
		for (i : 0 .. N - 1) { assert(i == N - 1 || logged[i] || stash[i]) }
		if
		:: !file ->
			for (i : 0 .. N - 1) { copied[i] = logged[i] && !stash[i] }
			file = true;
			file_unsynced = VARIANT == 1
		:: else
		fi
	:: else
	fi;
	MAY_CRASH;

	for (i : end .. N - 1) { logged[i] = false; MAY_CRASH }
	for (i : end .. N - 1) {
		logged[i] = stash[i] || (file && copied[i]);
		unsynced[i] = true;
		MAY_CRASH
	}
	if :: VARIANT == 2 -> file = false; MAY_CRASH :: else fi;
	for (i : 0 .. N - 1) { unsynced[i] = false; MAY_CRASH }
	file = false;
	MAY_CRASH;
	for (i : 0 .. N - 1) { assert(logged[i]) }
	goto done;

crash:
	crashes++;
	for (i : 0 .. N - 1) {
		if :: unsynced[i] -> logged[i] = false :: skip fi;
		unsynced[i] = false
	}
	if :: file_unsynced -> file = false :: skip fi;
	goto start;

done:
	skip
}
