/*
 * fuzz_embedded.c
 *		Logs whose messages are made of real records, after torn writes and flipped bits.
 *
 * An input is a recipe for a few records. It chooses the images in each message and their offsets,
 * the compression, and the damage. Two properties must hold:
 *
 * - A scan finds exactly the undamaged records, and never an image.
 * - Recovery judges the log as it does if the payloads of the damaged records are scrambled.
 */
#include "fuzz.h"

#include "fixture.h"
#include "sim_random.h"

#include <string.h>

#include "core/dir/salt.h"
#include "core/read/scan.h"

#define RECORDS		4
#define IMAGES		3			/* in each message */
#define SECTOR		512
#define DATA_MAX	3600
#define RECIPE_SIZE (1 + RECORDS * (5 + IMAGES * 4))
#define FIRST_SEQ	3			/* the first one after the fixture */

/* A record of the recipe, as it lies in the file. */
typedef struct Placed
{
	uint64_t	position;
	size_t		size;
	bool		damaged;
} Placed;

/* The outcome of a recovery. */
typedef struct Judgement
{
	uint64_t	status;
	uint64_t	required;
	uint64_t	end;
	uint64_t	damaged_queues;
	uint64_t	detail;			/* the position of the error, or else the digest of the state */
} Judgement;

static Placed placed[RECORDS];
static unsigned nplaced;

/*
 * Write a valid record of any kind, with a seq near or far above that of its host. It is unsalted,
 * as in the WAL, or salted for another file. A producer cannot know the salt of this one.
 */
static size_t
make_image(QcReader *recipe, uint8_t out[HAND_RECORD_MAX], uint64_t host)
{
	unsigned	choice = qc_get_u8(recipe);
	unsigned	ahead = qc_get_u8(recipe);
	uint64_t	seq = host + (ahead < 192 ? ahead % 4 : UINT64_C(1) << ahead % 40);
	size_t		size = QC_STUB_SIZE;

	hand.durable = seq - 1;
	if (choice % 4 == 0)
		size = hand_message(&hand, out, true, seq, 101, seq - FIRST_SEQ, 1 + ahead % 3);
	else if (choice % 4 == 1)
		qc_record_put_pad(out, size, seq, hand.clock);
	else
	{
		/* An entry over two logs consists of two message records, an entry record and a stub. */
		const HandPiece *piece = &entry.pieces[choice / 4 % 4];

		hand_entry(&entry, seq, 0, 0);
		hand_push(&entry, 1, 101, seq - FIRST_SEQ, 1);
		hand_push(&entry, 2, 102, 0, 1);
		hand_build(&hand, &entry);
		FUZZ_CHECK(entry.npieces == 4);
		size = piece->size;
		memcpy(out, piece->bytes, size);
	}
	if (choice >= 128)
		qc_record_salt(out, qc_file_salt(hand.identity.directory_id, choice < 192 ? 2 : 1, choice < 192 ? 1 : 2));
	return size;
}

/*
 * Build the record with this seq. Its one message consists of images, with noise of any length
 * before each. A run of zeros at the end makes compression pay.
 */
static size_t
make_host(QcReader *recipe, uint8_t out[HAND_RECORD_MAX], uint64_t seq)
{
	static const int levels[] = {0, 0, 1, -50}; /* a negative level leaves most images whole */
	uint8_t		data[DATA_MAX + HAND_RECORD_MAX] = {0};
	uint8_t		raw[HAND_RECORD_MAX];
	uint8_t		hash[QC_HASH_SIZE];
	unsigned	choice = qc_get_u8(recipe);
	int			level = levels[choice % 4];
	uint64_t	noise = seq;
	QcMessage	message = {.data = data};
	QcRecord	record;
	QcWriter	w;
	size_t		size;

	for (int i = 0; i < IMAGES; i++)
	{
		unsigned	gap = qc_get_u16(recipe);

		for (gap = gap >= 0xc000 ? 0 : gap % SECTOR; gap > 0; gap--)
			data[message.data_len++] = (uint8_t) sim_random(&noise);
		message.data_len += (uint32_t) make_image(recipe, data + message.data_len, seq);
	}
	FUZZ_CHECK(message.data_len <= DATA_MAX);
	if (level != 0)
		message.data_len = DATA_MAX;
	qc_writer_init(&w, raw, sizeof(raw));
	qc_frame_put(&w, &message);
	qc_frame_hash(&message, hash);
	FUZZ_CHECK(qc_record_build_message(out, HAND_RECORD_MAX, true, 101, 1, hash, raw, w.len, level, &size, NULL) == QC_OK);

	/* The record may or may not testify that its predecessors were durable. */
	qc_record_seal_message(out, seq, seq - FIRST_SEQ, hand.clock, choice & 4 ? seq - 1 : FIRST_SEQ - 1);
	FUZZ_CHECK(qc_record_decode(out, size, &record, NULL) == QC_OK && record.compressed == (level != 0));
	return size;
}

/* Damage the bytes of a record as the recipe says, or leave them alone. */
static void
damage(QcReader *recipe, uint8_t *bytes, const Placed *record)
{
	unsigned	choice = qc_get_u8(recipe);
	unsigned	bit = qc_get_u8(recipe) % 8;
	size_t		at = qc_get_u16(recipe);

	switch (choice % 8)
	{
		case 1:					/* a flipped bit in the length, in the header, or anywhere */
			bytes[at % 4] ^= (uint8_t) (1 << bit);
			break;
		case 2:
			bytes[at % QC_RECORD_HEADER_SIZE] ^= (uint8_t) (1 << bit);
			break;
		case 3:
			bytes[at % record->size] ^= (uint8_t) (1 << bit);
			break;
		case 4:					/* some sectors of the write are lost, one for each bit of `at` */
			for (size_t i = 0; i < record->size; i++)
			{
				if ((at >> (record->position % SECTOR + i) / SECTOR) & 1)
					bytes[i] = 0;
			}
			break;
		case 5:					/* the write ends early */
			memset(bytes + at % record->size, 0, record->size - at % record->size);
			break;
	}
}

/*
 * Make the directory of a recipe. Scrambling destroys the images in damaged records. It keeps the
 * zeros, by which recovery recognizes a torn write.
 */
static void
make_log(const uint8_t *data, size_t size, bool scramble)
{
	QcReader	recipe;

	qc_reader_init(&recipe, data, size);
	fixture_begin();
	nplaced = 1 + qc_get_u8(&recipe) % RECORDS;
	for (unsigned n = 0; n < nplaced; n++)
	{
		Placed	   *record = &placed[n];
		uint8_t		intact[HAND_RECORD_MAX];
		uint8_t		bytes[HAND_RECORD_MAX];

		record->size = make_host(&recipe, intact, FIRST_SEQ + n);
		record->position = hand_append(&hand, 1, intact, record->size);
		hand_read(&hand, 1, 1, record->position, intact, record->size);
		memcpy(bytes, intact, record->size);
		damage(&recipe, bytes, record);
		record->damaged = memcmp(bytes, intact, record->size) != 0;
		for (size_t i = qc_record_size(QC_KIND_SOLO, 1, 0); scramble && record->damaged && i < record->size; i++)
			bytes[i] = bytes[i] == 0 ? 0 : 0xee;
		hand_write(&hand, 1, 1, record->position, bytes, record->size);
	}
}

/* Read the next record, searching past any damage. Returns false at the end of the log. */
static bool
next_record(QcScan *scan)
{
	QcError		err;
	QcStatus	status = qc_scan_next(scan, &err);

	if (status == QC_END && scan->end != QC_SCAN_CLEAN)
		status = qc_scan_resync(scan, &err);
	FUZZ_CHECK(status == QC_OK || status == QC_END);
	return status == QC_OK;
}

/* A scan must find the undamaged records and no others. */
static void
check_scan(void)
{
	QcScan		scan;
	QcError		err;

	FUZZ_CHECK(qc_scan_begin(&scan, &hand.files, 1, 0, 0, &err) == QC_OK);
	for (unsigned n = 0; n < nplaced; n++)
		FUZZ_CHECK(placed[n].damaged || (next_record(&scan) && scan.position == placed[n].position));
	FUZZ_CHECK(!next_record(&scan));
	qc_scan_end(&scan);
}

/* Recover the directory, and remove it. The records before the first damage must be kept. */
static Judgement
judge(void)
{
	QcStatus	status = run_recovery(&run, &hand, &server, NULL);
	Judgement	judgement = {status, run.r.required, run.r.end, run.r.damaged_queues,
		status == QC_OK ? state_digest(run.st) : run.err.position};
	unsigned	whole = 0;

	while (whole < nplaced && !placed[whole].damaged)
		whole++;
	FUZZ_CHECK(status == QC_OK ? qc_partition_by_id(run.st, 101)->stable >= whole : whole + 1 < nplaced);
	fixture_end();
	return judgement;
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	Judgement	with_images;
	Judgement	without;

	make_log(data, size, false);
	check_scan();
	with_images = judge();
	make_log(data, size, true);
	without = judge();
	FUZZ_CHECK(memcmp(&with_images, &without, sizeof(without)) == 0);
	return 0;
}

#ifndef FUZZ_LIBFUZZER
/* Every string of bytes is a recipe, so random ones make good seeds. */
static void
add_seeds(void)
{
	uint64_t	chance = 1;
	uint8_t		recipe[RECIPE_SIZE];

	for (int n = 0; n < 100; n++)
	{
		for (size_t i = 0; i < sizeof(recipe); i++)
			recipe[i] = (uint8_t) sim_random(&chance);
		fuzz_seed(recipe, sizeof(recipe));
	}
}

int
main(int argc, char **argv)
{
	return fuzz_main(argc, argv, "embedded", 350, LLVMFuzzerTestOneInput, add_seeds);
}
#endif
