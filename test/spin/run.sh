#!/bin/sh
# run.sh: search the model of the commit protocol, one line of TAP per search.
#
#   run.sh                  everything: the correct model in each configuration,
#                           the situations it must reach, the known-bad variants
#   run.sh part I N         every Nth of these searches, from the Ith on
#   run.sh show CONFIG VARIANT [WITNESS]
#                           the story of the counterexample, one step per line
#
# Needs spin and a C compiler (CC, default gcc), and is faster with tcc.  Builds in a private directory
# under TMPDIR that is removed at the end; README.md names the numbers.

set -u
here=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d) || exit 1
trap 'rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM
cd "$work" || exit 1

for tool in spin "${CC:-gcc}"; do
	if ! command -v "$tool" >/dev/null; then
		echo "Bail out! $tool is not installed"
		exit 1
	fi
done

count=0
failed=0
turn=0
part=1
parts=1
[ "${1:-}" != part ] || { part=$2; parts=$3; }

# Does the next search belong to this part?
mine() {
	turn=$((turn + 1))
	[ $(((turn - part) % parts)) -eq 0 ]
}

# compile OPTIMISATION FLAG...: makes ./pan. A short search takes less time than gcc needs to compile it, so tcc does that.
compile() {
	compiler=${CC:-gcc}
	if [ "$1" = -O0 ] && command -v tcc >/dev/null; then compiler=tcc; fi
	nice "$compiler" -w "$@" -DSAFETY -DNOFAIR -DMEMLIM=4000 -o pan pan.c >>out 2>&1
}

# search CONFIG VARIANT WITNESS OPTIMISATION: leaves what the search said in ./out.
search() {
	rm -f pan pan.* out ./*.trail
	nice spin -a -DCONFIG="$1" -DVARIANT="$2" -DWITNESS="$3" \
		"$here/commit.pml" >out 2>&1 &&
		compile "$4" -DNOREDUCE &&
		nice ./pan -m5000 >>out 2>&1
}

# report NAME, after a test whose result is in $?
report() {
	result=$?
	count=$((count + 1))
	if [ $result -eq 0 ]; then
		echo "ok $count - $1"
	else
		failed=$((failed + 1))
		echo "not ok $count - $1"
		sed 's/^/# /' out
	fi
}

# The whole state space, nothing wrong in it.
correct() {
	mine || return 0
	search "$1" 0 0 -O2
	states=$(sed -n 's/^ *\([0-9.e+]*\) states, stored.*/\1/p' out)
	grep -q 'errors: 0$' out && [ -n "$states" ] &&
		! grep -Eq 'not completed|search depth too small|out of memory|rror:' out
	report "correct model, $2 ($states states, exhaustive)"
}

# A known-bad variant: one of the properties, and no other assertion, must fail.
variant() {
	mine || return 0
	search "$2" "$1" 0 "${4:--O0}"
	grep -q 'errors: 1$' out &&
		grep -Eq 'assertion violated .*(acked|rows|seen)' out
	report "variant $1 is caught: $3"
}

# small MODEL VARIANT TEXT [MACRO]: variant 0 must pass. Any other must fail an assertion or leave a process waiting for ever.
small() {
	mine || return 0
	model=$1
	shift
	# Only the whole search of this model is long enough to pay for the optimiser.
	optimisation=-O0
	[ "$model $1" != "followers 0" ] || optimisation=-O2
	rm -f pan pan.* out ./*.trail
	nice spin -a -DVARIANT="$1" ${3:+"-D$3"} "$here/$model.pml" >out 2>&1 &&
		compile "$optimisation" -DCOLLAPSE &&
		nice ./pan -m5000 >>out 2>&1
	if [ "$1" -eq 0 ]; then
		grep -q 'errors: 0$' out && ! grep -Eq 'not completed|search depth too small|out of memory|rror:' out
	else
		grep -q 'errors: 1$' out && grep -Eq 'invalid end state|assertion violated' out
	fi
	report "$model, $2"
}

# A situation that the correct model must reach, or the search would prove little.
witness() {
	mine || return 0
	search "$2" 0 "$1" -O0
	grep -q 'errors: 1$' out &&
		grep -Eq "assertion violated \(*$1 *!= *\(*$1\)" out
	report "reached: $3"
}

if [ "${1:-}" = show ]; then
	search "$2" "$3" "${4:-0}" -O1
	if ! ls ./*.trail >/dev/null 2>&1; then
		cat out
		exit 1
	fi
	cp "$here"/*.pml "$here/config.h" .
	touch ./*.trail
	spin -t -T -DCONFIG="$2" -DVARIANT="$3" -DWITNESS="${4:-0}" commit.pml |
		sed '/^#processes/,$d'
	exit 0
fi

correct 1 "two logs synced one by one, any subset lost, 3 transactions, 2 crashes"
correct 2 "guards, PostgreSQL's checkpoints, aborts, 2 crashes"
correct 3 "guards, our checkpoint, asynchronous commits, 2 crashes"
correct 4 "guards that go idle and come back, 2 crashes"
correct 5 "guards and both checkpoints, 2 crashes"
correct 6 "referenced entries, joint commits that guard themselves, 2 crashes"
correct 7 "3 crashes, any subset lost"
correct 8 "guards, 3 transactions, 1 crash"

witness 1 5 "a lost seq becomes void below a restored one"
witness 2 6 "the commit log would answer for a stranger and is not asked"
witness 3 5 "an entry is decided by its confirm, not by the stash"
witness 4 5 "an undecided row of our checkpoint turns out committed"
witness 5 5 "a recovery that has restored is interrupted and restores again"
witness 6 1 "a seq is used again and acknowledged in a new epoch"
witness 7 3 "an asynchronous commit is decided by a guard's batch"
witness 8 5 "a guard's flag holds PostgreSQL's checkpoint below an unsynced entry"

variant 10 2 "commit log asked for an entry neither stashed nor confirmed"
variant 20 1 "acknowledged per log"
variant 30 5 "checkpoint takes undecided entries as committed"
variant 31 5 "checkpoint forgets undecided entries"
variant 32 3 "checkpoint waits for neither WAL nor decisions of its commits"
variant 33 6 "checkpoint forgets the confirmed seq"
variant 40 6 "no guard: PostgreSQL's checkpoint passes an unsynced joint entry"
variant 41 2 "confirm past a record not yet inserted"
variant 50 7 "seq used again in the same epoch" -O1
variant 51 7 "no new epoch when only the stash knows of a later seq" -O1
variant 60 3 "committed decision logged before its WAL is flushed"
variant 70 5 "restoring stops at the first missing seq"
variant 80 5 "new epoch begins at the cut, not above what was restored"
variant 90 6 "joint commits rely on the flag of another commit, not of a guard"
variant 100 1 "recovery serves before it has synced"
variant 110 5 "the stash goes before the verdicts are synced"

small followers 0 "correct model"
small followers 1 "variant 1 is caught: the next leader is told before nobody leads"
small followers 2 "variant 2 is caught: none of those left is told to lead"
small followers 3 "variant 3 is caught: those left are not listed again"
small followers 4 "variant 4 is caught: the last look at the list and the end of the office are two steps"
small followers 5 "variant 5 is caught: a follower does not wake the rest of its batch"
small followers 0 "correct model for the WAL" WAL
small followers 6 "variant 6 is caught: a successor that a stranger has made durable does not lead" WAL

small stamps 0 "correct model"
small stamps 1 "variant 1 is caught: a stamp is noted before its record is in the WAL"
small stamps 2 "variant 2 is caught: a stamp serves requests that came after it"
small stamps 3 "variant 3 is caught: a destructive call is content with a young stamp"

small provisional 0 "correct model"
small provisional 1 "variant 1 is caught: a purge is decided over a provisional outcome"
small provisional 2 "variant 2 is caught: a checkpoint stores a provisional outcome"
small provisional 3 "variant 3 is caught: a pop is folded over a provisional delete"

small pins 0 "correct model"
small pins 1 "variant 1 is caught: two transactions pin one message"
small pins 2 "variant 2 is caught: a nack ignores the pin of a later message of its key"
small pins 3 "variant 3 is caught: a lease expires although one of its messages is pinned"
small pins 4 "variant 4 is caught: a rollback ends the pins of others"
small pins 5 "variant 5 is caught: a transaction pins in descending order"
small pins 6 "variant 6 is caught: the pins end before the rollback is logged"

small holds 0 "correct model"
small holds 1 "variant 1 is caught: a step checks its lease only at the call"
small holds 2 "variant 2 is caught: the pin ends before the step is visible"
small holds 3 "variant 3 is caught: the pin outlasts the commit"

small given_back 0 "correct model"
small given_back 1 "variant 1 is caught: a COMMIT ignores that its watch is gone"
small given_back 2 "variant 2 is caught: a pop passes a sealed watch"
small given_back 3 "variant 3 is caught: the watch follows the release"
small given_back 4 "variant 4 is caught: a watch outlasts its transaction"

small finish 0 "correct model"
small finish 1 "variant 1 is caught: an ack ignores a claim"
small finish 2 "variant 2 is caught: a claim ignores a pin"
small finish 3 "variant 3 is caught: a claimed message fires"
small finish 4 "variant 4 is caught: two transactions claim one message"
small finish 5 "variant 5 is caught: the decision is logged after later deliveries"
small finish 6 "variant 6 is caught: a delete acts before its commit"
small finish 7 "variant 7 is caught: a pop takes a claimed message"
small finish 8 "variant 8 is caught: the end of a claim leaves its message parked"
small finish 9 "variant 9 is caught: a pop passes an undelivered message without an offer"
small finish 10 "variant 10 is caught: a changer does not look again after its wait"
small finish 11 "variant 11 is caught: a rollback to a savepoint ends the claim, but keeps the request"
small finish 12 "variant 12 is caught: a checkpoint stores a flight as parked"
small finish 13 "variant 13 is caught: a lease runs out while its ack waits for a lock"

small cordon 0 "correct model"
small cordon 1 "variant 1 is caught: a locker ignores the cordon"
small cordon 2 "variant 2 is caught: the cordon stops a locker for whom the purge waits"
small cordon 3 "variant 3 is caught: a lock outside the scope lets a locker in"
small cordon 4 "variant 4 is caught: the purge does not look again behind its cordon"

small calls 0 "correct model"
small calls 1 "variant 1 is caught: a push after the request is not exempt"
small calls 2 "variant 2 is caught: a message that comes back after the request is not exempt"
small calls 3 "variant 3 is caught: a checkpoint lacks the exemptions"
small calls 4 "variant 4 is caught: a push that is unsettled at the request is not exempt"
small calls 5 "variant 5 is caught: the exemptions are not synced before the commit record"

small replace 0 "correct model"
small replace 1 "variant 1 is caught: a replacer does not claim the dedup id"
small replace 2 "variant 2 is caught: a pop takes a claimed twin"
small replace 3 "variant 3 is caught: a replacer keeps the dedup id while it waits"
small replace 4 "variant 4 is caught: a commit keeps the dedup id while it waits for a lock on its job"

small dedup_wait 0 "correct model"
small dedup_wait 1 "variant 1 is caught: a push that has become a duplicate commits"
small dedup_wait 2 "variant 2 is caught: a rollback to a savepoint keeps the claim"
small dedup_wait 3 "variant 3 is caught: a commit keeps its own claims while it waits"

small twin_end 0 "correct model"
small twin_end 1 "variant 1 is caught: an asynchronous joint push does not flush the end"
small twin_end 2 "variant 2 is caught: nor does one beside a push that travels"
small twin_end 3 "variant 3 is caught: nor does one beside an answer that travels"
small twin_end 4 "variant 4 is caught: a push stays queue-only behind an unflushed commit record"
small twin_end 5 "variant 5 is caught: an end outside a transaction is not noted"
small twin_end 6 "variant 6 is caught: such an end is not noted if its entry travels"
small twin_end 7 "variant 7 is caught: a push within a window does not wait for a cancel"

small hole 0 "correct model"
small hole 1 "variant 1 is caught: a push that the WAL decides does not sync the log"
small hole 2 "variant 2 is caught: a queue-only push does not flush the WAL"
small hole 3 "variant 3 is caught: an asynchronous push is noted after its COMMIT has returned"
small hole 4 "variant 4 is caught: a queue-only push that travels relies on its own flush of the WAL"

small late 0 "correct model"
small late 1 "variant 1 is caught: a transaction without an id stays queue-only"
small late 2 "variant 2 is caught: the entry is settled before the library's callback"

small placement 0 "correct model"
small placement 1 "variant 1 is caught: a start does not look at the salts"
small placement 2 "variant 2 is caught: the header is not written again with the first record"
small placement 3 "variant 3 is caught: a start checks only the logs that should have records"

small turn 0 "correct model"
small turn 1 "variant 1 is caught: the turn is passed on before the sleepers' records are inserted"
small turn 2 "variant 2 is caught: a sleeper's entry is marked as filled before its record is inserted"
small turn 3 "variant 3 is caught: the sleepers that were served are not woken"
small turn 4 "variant 4 is caught: a wide entry is marked as filled before its owner has written it"
small turn 5 "variant 5 is caught: the writer does not wait until the earlier entries are filled"

small stall 0 "correct model"
small stall 1 "variant 1 is caught: a process with a ticket waits for the stall lock"

small slow_sync 0 "correct model"
small slow_sync 1 "variant 1 is caught: a guard leaves while the other one still syncs"
small slow_sync 2 "variant 2 is caught: a sync takes the logs that become dirty while it runs"
small slow_sync 3 "variant 3 is caught: a sync counts for the entries that are written while it runs"

small copy 0 "correct model"
small copy 1 "variant 1 is caught: the copy of a message does not wait for the WAL"
small copy 2 "variant 2 is caught: it flushes the WAL before it looks at the message"

small ended 0 "correct model"
small ended 1 "variant 1 is caught: a push does not wait for a commit whose rows show"
small ended 2 "variant 2 is caught: it waits, but keeps its first answer"
small ended 3 "variant 3 is caught: it counts the transactions that end during its wait"

small drop_group 0 "correct model"
small drop_group 1 "variant 1 is caught: PRE_COMMIT does not look for work again"
small drop_group 2 "variant 2 is caught: a group is dropped beside a push that is committing"
small drop_group 3 "variant 3 is caught: the new group begins when it is settled"
small drop_group 4 "variant 4 is caught: the call counts the arrivals after its scan"
small drop_group 5 "variant 5 is caught: the start time is taken after the second check"

small withdraw 0 "correct model"
small withdraw 1 "variant 1 is caught: a leased twin is left alone"
small withdraw 2 "variant 2 is caught: a twin that has come back before the settling stays"
small withdraw 3 "variant 3 is caught: a withdrawn twin keeps its dedup id"
small withdraw 4 "variant 4 is caught: the decision is logged after later deliveries"

small numbers 0 "correct model"
small numbers 1 "variant 1 is caught: a replay takes the last number instead of the highest"
small numbers 2 "variant 2 is caught: a checkpoint forgets the counter"

small backup 0 "correct model"
small backup 1 "variant 1 is caught: a checkpoint goes to the store that is being copied"
small backup 2 "variant 2 is caught: a diverted checkpoint raises the low-water mark"
small backup 3 "variant 3 is caught: the second store is put in place during a backup"
small backup 4 "variant 4 is caught: a copy begins with the second store"

small grow 0 "correct model"
small grow 1 "variant 1 is caught: the sync of a record does not store the length"
small grow 2 "variant 2 is caught: a start relies on the room that it had before"

small dump_cut 0 "correct model"
small dump_cut 1 "variant 1 is caught: a commit is settled before it takes its note"
small dump_cut 2 "variant 2 is caught: queue-only work notes no moment"
small dump_cut 3 "variant 3 is caught: the cut precedes the snapshot"
small dump_cut 4 "variant 4 is caught: the dump announces itself after its snapshot"
small dump_cut 5 "variant 5 is caught: the newest seq is read after the notes"

small ragged 0 "correct model"
small ragged 1 "variant 1 is caught: a copy keeps its logs behind an epoch of its WAL"
small ragged 2 "variant 2 is caught: a copy restores the retention of a local queue"
small rescue 0 "correct model"
small rescue 1 "variant 1 is caught: the logs are cut before the rescued entries are synced"
small rescue 2 "variant 2 is caught: the rescued entries go before the logs are synced"
small rescue 3 "variant 3 is caught: a hole among the restored entries counts as damage"

small refill 0 "correct model"
small refill 1 "variant 1 is caught: the witness is compared with the logs alone"
small refill 2 "variant 2 is caught: the stash completes the logs although a queue is local"
small refill 3 "variant 3 is caught: a short log is given up although the stash has its records"
small refill 4 "variant 4 is caught: a short log needs no grant, whatever the stash lacks"
small refill 5 "variant 5 is caught: the stash goes before the refilled records are synced"
small refill 6 "variant 6 is caught: a short log needs no grant beside a local queue"

echo "1..$count"
[ $failed -eq 0 ]
