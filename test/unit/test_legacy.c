/*
 * test_legacy.c
 *		The forms that only the first release wrote, and taking over its directory.
 */
#include <stdlib.h>
#include <string.h>

#include "core/dir/dir.h"
#include "core/dir/legacy_stash.h"
#include "core/dir/whole_file.h"
#include "core/format/entry.h"
#include "core/format/wal_owner.h"
#include "sim_disk.h"
#include "unit.h"

#define REASON_MAX	1024
#define DIRECTORY	0xd1d2d3d4d5d6d7d8

static QcError err;
static uint8_t bytes[8192];
static const char old_identity[] = "format_version = 1\ndirectory_id = 5\nsystem_identifier = 7001\nnode_id = 9\n";

/* Encode a nack in either form, and check that it decodes to what was meant. spared < 0 is the old form. */
static bool
nack_survives(int spared, uint16_t len, uint8_t letter, uint32_t nitems)
{
	static uint8_t reason[REASON_MAX];
	QcNackItem	item = {.partition = 3, .first = 4, .count = 5};
	QcWriter	w;
	QcReader	r;
	QcEffect	effect;

	qc_writer_init(&w, bytes, sizeof(bytes));
	qc_put_u16(&w, QC_EFFECT_NACK);
	qc_put_u16(&w, 1);
	qc_put_u32(&w, 22u + (spared >= 0) + len + 20 * nitems);
	qc_put_u64(&w, 7);
	qc_put_u64(&w, 8);
	if (spared >= 0)
		qc_put_u8(&w, (uint8_t) spared);
	qc_put_str16(&w, memset(reason, letter, len), len);
	qc_put_u32(&w, nitems);
	for (uint32_t i = 0; i < nitems; i++)
		qc_effect_put_item(&w, QC_EFFECT_NACK, &item);
	qc_reader_init(&r, bytes, w.len);
	return qc_effect_get(&r, &effect, &err) == QC_OK && effect.u.nack.lease == 7 && effect.u.nack.delay_us == 8 &&
		effect.u.nack.spared == (spared > 0 ? spared : 0) && effect.u.nack.reason.len == len && effect.nitems == nitems &&
		effect.items == bytes + w.len - 20 * nitems;
}

static void
test_nacks_of_both_forms(void)
{
	for (int spared = -1; spared <= 1; spared++)
		for (uint16_t len = 0; len <= REASON_MAX; len++)
			for (uint8_t letter = 1; letter <= 5; letter++)
				for (uint32_t nitems = 0; nitems <= 64; nitems += nitems < 4 ? 1 : 60)
					if (!CHECK(nack_survives(spared, len, letter, nitems)))
						return;
	for (uint32_t nitems = 0; nitems <= 400; nitems++)
		CHECK(nack_survives(QC_NACK_POSTPONES, 0, 0, nitems));
}

/* A nack after a conflict has both `spared` and a reason, and some of those would fit the old form. So it has a version of its own. */
static void
test_nacks_after_conflicts(void)
{
	static uint8_t reason[REASON_MAX];
	QcNackItem	item = {.partition = 3, .first = 4, .count = 5};

	memset(reason, 'x', sizeof(reason));
	for (uint8_t spared = QC_NACK_WAITS; spared <= QC_NACK_COUNTED; spared++)
		for (uint16_t len = 0; len <= REASON_MAX; len++)
		{
			QcNack		nack = {.lease = 7, .spared = spared, .reason = {reason, len}};
			QcWriter	w;
			QcReader	r;
			QcEffect	effect;

			qc_writer_init(&w, bytes, sizeof(bytes));
			qc_effect_put(&w, QC_EFFECT_NACK, &nack, 1);
			qc_effect_put_item(&w, QC_EFFECT_NACK, &item);
			qc_reader_init(&r, bytes, w.len);
			if (!CHECK(bytes[2] == 2 && qc_effect_get(&r, &effect, &err) == QC_OK &&
					   effect.u.nack.spared == spared && effect.u.nack.reason.len == len))
				return;
		}
}

/*
 * Whatever the items are, the three bytes after delay_us fix the length of a body modulo that of an item.
 * No value of them that today's form can have gives the same remainder in the old form, with a reason of text.
 */
static void
test_no_nack_has_two_readings(void)
{
	for (uint32_t spared = 0; spared <= 1; spared++)
		for (uint32_t len = 0; len <= REASON_MAX; len++)
		{
			uint32_t	old_len = spared + 256 * (len % 256);
			uint32_t	first_letter = len / 256;

			if (old_len <= REASON_MAX && (old_len == 0 || first_letter != 0))
				CHECK(old_len % 20 != (len + 1) % 20);
		}
}

static void
test_release_without_batch(void)
{
	static const uint8_t release[29] = {5, 0, 1, 0, 21,[8] = 7,[16] = 8,[24] = QC_RELEASE_ABORT, 3};
	QcReader	r;
	QcEffect	effect;

	qc_reader_init(&r, release, sizeof(release));
	CHECK_U64(qc_effect_get(&r, &effect, &err), QC_OK);
	CHECK(effect.u.release.lease == 7 && effect.u.release.delay_us == 8 && effect.u.release.reason == QC_RELEASE_ABORT);
	CHECK(effect.u.release.messages == 3 && effect.u.release.batch == 0);
}

/* Up to 3.0, a purge had no call. */
static void
test_purge_without_call(void)
{
	static const uint8_t purge[44] = {20, 0, 1, 0, 36,[8] = 7,[16] = 8,[24] = 9,[32] = 1,[36] = 5};
	QcReader	r;
	QcEffect	effect;
	QcPurgeItem item;

	qc_reader_init(&r, purge, sizeof(purge));
	CHECK_U64(qc_effect_get(&r, &effect, &err), QC_OK);
	CHECK(effect.u.purge.queue == 7 && effect.u.purge.partition == 8 && effect.u.purge.entry == 9);
	CHECK(effect.u.purge.called_at == 0 && effect.nitems == 1);
	qc_effect_item(&effect, 0, &item);
	CHECK_U64(item.seq, 5);
}

/* The record that ends epoch 2 and begins epoch 3 at seq 12. */
static QcStashRecord
old_epoch_record(uint8_t body[36], uint64_t lsn)
{
	QcWriter	w;

	qc_writer_init(&w, body, 36);
	qc_put_u32(&w, 1);
	qc_put_u64(&w, DIRECTORY);
	qc_put_u64(&w, 2);
	qc_put_u64(&w, 3);
	qc_put_u64(&w, 12);
	return (QcStashRecord) {QC_WAL_EPOCH, 4, lsn, body, 36};
}

static void
test_epoch_gets_its_entry(void)
{
	uint8_t		body[36];
	uint8_t		carried[QC_LEGACY_CARRIED_SIZE];
	QcStashRecord stashed = old_epoch_record(body, 80);
	QcWalEntry	wal = {0};
	QcRecord	record = {0};
	QcEntry		entry;
	QcEffect	effect = {0};
	uint64_t	log = 0;
	const uint8_t *part;
	uint32_t	size;

	qc_legacy_epoch_carry(&stashed, carried);
	if (!CHECK(qc_wal_decode(stashed.kind, stashed.body, stashed.body_len, &wal, &err) == QC_OK &&
			   qc_wal_part_get(&wal.parts, &log, &part, &size, &err) == QC_OK && qc_record_decode(part, size, &record, &err) == QC_OK &&
			   qc_entry_decode(record.payload, record.payload_len, &entry, &err) == QC_OK && qc_effect_get(&entry.effects, &effect, &err) == QC_OK))
		return;
	CHECK(wal.directory == DIRECTORY && wal.epoch == 3 && wal.seq == 12 && wal.xid == 0 && !wal.replicated);
	CHECK(log == 0 && record.seq == 12 && record.epoch == 3 && effect.kind == QC_EFFECT_EPOCH);
	CHECK(effect.u.epoch.previous == 2 && effect.u.epoch.epoch == 3 && effect.u.epoch.first_seq == 12 && effect.u.epoch.timeline == 4);
}

/* A record is ours by its directory or by a checksum, and never by its shape alone. */
static void
test_whose_record(void)
{
	uint8_t		body[36];
	uint8_t		carried[QC_LEGACY_CARRIED_SIZE];
	QcStashRecord bare = old_epoch_record(body, 80);
	QcStashRecord whole = bare;
	uint64_t	directory = 0;

	qc_legacy_epoch_carry(&whole, carried);
	CHECK(!qc_wal_is_ours(&bare, &directory));
	carried[sizeof(carried) - 1] ^= 1;
	CHECK(!qc_wal_is_ours(&whole, &directory) && directory == 0);
	carried[sizeof(carried) - 1] ^= 1;
	CHECK(qc_wal_is_ours(&whole, &directory) && directory == DIRECTORY);
	CHECK(qc_wal_is_ours(&bare, &directory));
	body[4] ^= 1;
	CHECK(!qc_wal_is_ours(&bare, &directory));
	for (bare.body_len = 0; bare.body_len < 36; bare.body_len++)
		CHECK(!qc_wal_is_ours(&bare, &directory));
}

/* Make a directory of the first release. Its stash has a record for each digit, which ends at 8 times that. */
static SimDisk *
old_directory(uint64_t seed, const char *records, size_t torn)
{
	SimDisk    *disk = sim_disk_new(seed);
	const QcIo *io = sim_disk_io(disk);
	QcDirChoice choice = {.layout = QC_LAYOUT_FLAT};
	QcIdentity	identity;
	size_t		len = QC_STASH_MAGIC_SIZE;

	memcpy(bytes, QC_STASH_MAGIC, len);
	for (; *records != '\0'; records++, len += QC_STASH_HEAD_SIZE + 36)
	{
		QcStashRecord record = old_epoch_record(bytes + len + QC_STASH_HEAD_SIZE, 8 * (uint64_t) (*records - '0'));

		qc_stash_put_head(bytes + len, &record);
	}
	CHECK_U64(qc_dir_open(io, 7001, &choice, 5, 9, &identity, &err), QC_OK);
	CHECK_U64(qc_dir_write_file(io, "IDENTITY", old_identity, strlen(old_identity), &err), QC_OK);
	CHECK_U64(qc_dir_write_file(io, QC_LEGACY_STASH_PATH, bytes, len - torn, &err), QC_OK);
	return disk;
}

static QcStatus
open_with_id(SimDisk *disk, uint32_t rmgr_id, QcIdentity *identity)
{
	QcDirChoice choice = {.layout = QC_LAYOUT_FLAT, .rmgr_id = rmgr_id};

	return qc_dir_open(sim_disk_io(disk), 7001, &choice, 5, 9, identity, &err);
}

/* Open the directory and free it. The result has the digit of each record in the stash, and "!" for damage. */
static const char *
stash_after_opening(SimDisk *disk)
{
	static char text[32];
	QcStashReader reader = {.io = sim_disk_io(disk)};
	QcStashRecord record;
	QcIdentity	identity;
	QcStatus	status;
	size_t		n = 0;

	CHECK_U64(open_with_id(disk, 0, &identity), QC_OK);
	while (n < sizeof(text) - 1 && (status = qc_stash_next(&reader, UINT64_MAX, &record, &err)) != QC_END)
		text[n++] = status == QC_OK && record.body_len == QC_LEGACY_CARRIED_SIZE ? (char) ('0' + record.end_lsn / 8) : '!';
	text[n] = '\0';
	free(reader.bytes);
	sim_disk_free(disk);
	return text;
}

/* Add a segment with one record, as the redo of a later release does. */
static SimDisk *
with_segment(SimDisk *disk, uint64_t digit)
{
	uint8_t		body[36];
	QcStashRecord record = old_epoch_record(body, 8 * digit);
	QcStashWriter writer = {.io = sim_disk_io(disk), .salt = 99, .segment_size = 4096};

	CHECK(qc_stash_append(&writer, &record, &err) == QC_OK && qc_stash_close(&writer, &err) == QC_OK);
	return disk;
}

static void
test_stash_becomes_segment(void)
{
	SimDisk    *damaged = old_directory(1, "123", 0);

	CHECK_STR(stash_after_opening(old_directory(1, "", 0)), "");
	CHECK_STR(stash_after_opening(old_directory(1, "", 3)), "");
	CHECK_STR(stash_after_opening(old_directory(1, "1", 5)), "");
	CHECK_STR(stash_after_opening(old_directory(1, "12323", 0)), "12323");
	CHECK_STR(stash_after_opening(with_segment(old_directory(1, "123", 5), 3)), "123");
	CHECK_STR(stash_after_opening(with_segment(old_directory(1, "23", 0), 2)), "232");
	CHECK_STR(stash_after_opening(with_segment(old_directory(1, "23", 0), 1)), "123");
	CHECK_U64(sim_disk_flip(damaged, QC_LEGACY_STASH_PATH, 50, 1), 0);
	CHECK_STR(stash_after_opening(damaged), "!23");
}

/* Take the stash over, and cut it back for a redo that begins behind the record with this digit. */
static SimDisk *
rewound(SimDisk *disk, uint64_t digit, QcStatus expected_damage)
{
	QcError		damage;

	CHECK_U64(qc_legacy_stash_import(sim_disk_io(disk), &err), QC_OK);
	CHECK_U64(qc_stash_rewind(sim_disk_io(disk), 8 * digit, &damage, &err), QC_OK);
	CHECK_U64(damage.code, expected_damage);
	return disk;
}

/* The records before a restartpoint are in no WAL that will be replayed. */
static void
test_redo_keeps_old_records(void)
{
	SimDisk    *damaged = old_directory(1, "1234", 0);

	CHECK_STR(stash_after_opening(rewound(old_directory(1, "1234", 0), 0, QC_OK)), "");
	CHECK_STR(stash_after_opening(rewound(old_directory(1, "1234", 0), 9, QC_OK)), "1234");
	CHECK_STR(stash_after_opening(rewound(old_directory(1, "123234", 0), 2, QC_OK)), "12");
	CHECK_STR(stash_after_opening(with_segment(rewound(old_directory(1, "123234", 0), 3, QC_OK), 4)), "123234");
	CHECK_U64(sim_disk_flip(damaged, QC_LEGACY_STASH_PATH, 120, 1), 0);
	CHECK_STR(stash_after_opening(with_segment(rewound(damaged, 2, QC_DAMAGED), 3)), "1!3");
}

/* Wherever the power fails, an older program finds either its stash or a version that it refuses. */
static void
test_upgrade_cut_short(void)
{
	for (uint64_t i = 0; i < 3 * 16 * 8; i++)
	{
		SimDisk    *disk = old_directory(i, "1234", 5);
		QcIdentity	identity;
		size_t		len;

		sim_disk_crash_at(disk, sim_disk_steps(disk) + 1 + i % 16, (SimPoint) (i / 16 % 3));
		(void) open_with_id(disk, 0, &identity);
		sim_disk_reboot(disk, SIM_RANDOM, SIM_RANDOM);
		CHECK_U64(qc_dir_read_ids(sim_disk_io(disk), &identity, &err), QC_OK);
		CHECK(identity.version == QC_DIR_VERSION ||
			  qc_dir_read_file(sim_disk_io(disk), QC_LEGACY_STASH_PATH, bytes, sizeof(bytes), &len, &err) == QC_OK);
		CHECK_STR(stash_after_opening(with_segment(disk, 5)), "1235");
	}
}

static void
test_ids_are_recorded(void)
{
	SimDisk    *disk = old_directory(1, "", 0);
	const QcIo *io = sim_disk_io(disk);
	QcDirChoice choice = {.layout = QC_LAYOUT_FLAT};
	QcIdentity	identity;
	uint64_t	digest = sim_disk_digest(disk);

	CHECK_U64(qc_dir_open(io, 7002, &choice, 5, 9, &identity, &err), QC_FOREIGN);
	CHECK_U64(sim_disk_digest(disk), digest);
	CHECK_U64(open_with_id(disk, 200, &identity), QC_OK);
	CHECK_U64(qc_dir_adopt(io, 10, &identity, &err), QC_OK);
	digest = sim_disk_digest(disk);
	CHECK_U64(open_with_id(disk, 200, &identity), QC_OK);
	CHECK_U64(sim_disk_digest(disk), digest);
	CHECK(identity.version == QC_DIR_VERSION && identity.rmgr_id == 200 && identity.former_rmgr_id == 128);
	CHECK(identity.directory_id == 5 && identity.node_id == 10);
	sim_disk_free(disk);
}

int
main(void)
{
	UNIT_RUN(test_nacks_of_both_forms);
	UNIT_RUN(test_nacks_after_conflicts);
	UNIT_RUN(test_no_nack_has_two_readings);
	UNIT_RUN(test_release_without_batch);
	UNIT_RUN(test_purge_without_call);
	UNIT_RUN(test_epoch_gets_its_entry);
	UNIT_RUN(test_whose_record);
	UNIT_RUN(test_stash_becomes_segment);
	UNIT_RUN(test_redo_keeps_old_records);
	UNIT_RUN(test_upgrade_cut_short);
	UNIT_RUN(test_ids_are_recorded);
	return unit_end();
}
