/*
 * dedup_wait.pml
 *		A model of pushes that race for dedup ids (src/pg/xact/dedup.c, rule C12).
 *
 * Three transactions push two ids, in either order. A push claims its id at the call, or finds no room and claims
 * it at PRE_COMMIT. The deadlock detector sees only waits for the claims of calls.
 * Compile-time choice: VARIANT (a known-bad change, 0 = none).
 */

#define ME		(_pid + 1)

byte claim[2];					/* its owner, or 0 */
bool of_commit[2];				/* the claim was made at PRE_COMMIT */
byte message[2];				/* the transaction that has committed the id, or 0 */
byte waits_for[4];				/* as the lock manager knows it; element 0 stays 0 */

#define IN_CYCLE (waits_for[waits_for[ME]] == ME || waits_for[waits_for[waits_for[ME]]] == ME)

/* Give back the claim on an id, if the transaction has it. */
inline release(id)
{
	if
	:: claim[id] == ME -> claim[id] = 0; of_commit[id] = false
	:: else
	fi
}

/* Wait for the owner of a claim, or roll back as the victim of a deadlock. */
inline await(id)
{
	other = claim[id];
	waits_for[ME] = (of_commit[id] -> 0 : other);
	if
	:: claim[id] != other -> waits_for[ME] = 0; other = 0
	:: waits_for[ME] != 0 && IN_CYCLE -> waits_for[ME] = 0; goto abort
	fi
}

active [3] proctype pusher()
{
	byte given[2];				/* the message whose id each push has returned, or 0 */
	bit key;
	byte n;
	byte other;

	if
	:: key = 1
	:: skip
	fi;
	do
	:: n < 2 ->
		atomic {
			if
			:: message[key] != 0 -> given[key] = message[key]; n++; key = !key
			:: message[key] == 0 && claim[key] != 0 -> await(key)
			:: message[key] == 0 && claim[key] == 0 ->
				if
				:: given[key] = ME; claim[key] = ME
				:: given[key] = ME
				:: claim[key] = (VARIANT == 2 -> ME : 0)	/* rolled back to a savepoint */
				fi;
				n++;
				key = !key
			fi
		}
	:: else -> break
	od;

	/* PRE_COMMIT claims the other ids, and begins again after each wait. */
	n = 0;
	do
	:: n < 2 ->
		atomic {
			if
			:: given[key] != ME || claim[key] == ME -> n++; key = !key
			:: given[key] == ME && claim[key] != ME && message[key] != 0 ->
				if
				:: VARIANT == 1 -> n++; key = !key
				:: else -> goto abort
				fi
			:: given[key] == ME && message[key] == 0 && claim[key] == 0 -> claim[key] = ME; of_commit[key] = true; n++; key = !key
			:: else ->
				if
				:: of_commit[!key] && VARIANT != 3 -> release(!key)
				:: else
				fi;
				n = 0;
				await(key)
			fi
		}
	:: else -> break
	od;
	if
	:: d_step {
			message[0] = (given[0] == ME && claim[0] == ME -> ME : message[0]);
			message[1] = (given[1] == ME && claim[1] == ME -> ME : message[1]);
			assert((given[0] == 0 || given[0] == message[0]) && (given[1] == 0 || given[1] == message[1]))
		}
	:: skip
	fi;

	/* Either end gives back the claims of the pushes that the transaction still has. */
abort:
	atomic {
		if
		:: given[0] == ME -> release(0)
		:: else
		fi;
		if
		:: given[1] == ME -> release(1)
		:: else
		fi
	}
}
