/*
 * fixture_stash.c
 *		The fixture of recovery tests with joint entries.
 */
#include "fixture_stash.h"

#include <string.h>

HandStash	stash;
RunOptions	options;

void
stash_fixture_begin(void)
{
	fixture_begin();
	hand_stash_begin(&stash);
	memset(&options, 0, sizeof(options));
	options.stash = &stash;
}

void
build_push(uint64_t seq, uint64_t xid, uint16_t flags, uint64_t first, uint32_t count)
{
	hand_entry(&entry, seq, xid, flags);
	hand_push(&entry, 1, 101, first, count);
	hand_build(&hand, &entry);
}

void
put_push(uint64_t seq, uint64_t xid, uint64_t first, uint32_t count)
{
	build_push(seq, xid, QC_ENTRY_CARRIED, first, count);
	hand_put(&hand, &entry);
}

/* The entry that begins an epoch, built; what is made by hand afterwards is of that epoch. */
static void
build_epoch(uint64_t epoch, uint64_t first_seq, uint32_t timeline)
{
	QcEpoch		effect = {.epoch = epoch, .previous = hand.epoch, .first_seq = first_seq, .timeline = timeline};

	hand.epoch = epoch;
	hand_entry(&entry, first_seq, 0, QC_ENTRY_CARRIED);
	hand_effect(&entry, QC_EFFECT_EPOCH, &effect, 0);
	hand_build(&hand, &entry);
}

void
stash_epoch(uint64_t epoch, uint64_t first_seq, uint32_t timeline, uint64_t lsn)
{
	uint64_t	before = hand.epoch;

	build_epoch(epoch, first_seq, timeline);
	hand_stash_begins(&stash, &hand, &entry, timeline, lsn);
	hand.epoch = before;
}

void
put_epoch(uint64_t epoch, uint64_t first_seq, uint32_t timeline, uint64_t lsn)
{
	build_epoch(epoch, first_seq, timeline);
	hand_put(&hand, &entry);
	hand_stash_begins(&stash, &hand, &entry, timeline, lsn);
}

void
expect_logged(void)
{
	uint64_t	digest = sim_disk_digest(hand.disk);
	uint64_t	state = state_digest(run.st);

	run_end(&run);
	server.ncommitted = 0;
	if (!run_ok(&run, &hand, &server, NULL))
		return;
	CHECK(!run.r.changed);
	CHECK_U64(server.nasked, 0);
	CHECK_U64(sim_disk_digest(hand.disk), digest);
	CHECK_U64(state_digest(run.st), state);
}

bool
recovers(void)
{
	return run_ok(&run, &hand, &server, &options);
}
