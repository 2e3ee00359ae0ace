/*
 * test_salt.c
 *		Messages whose bytes are the image of a record: recovery, verification and the search judge a log as if they were
 *		innocent.
 */
#include "fixture.h"

#include <stdio.h>
#include <string.h>

#include "core/dir/salt.h"
#include "core/read/resync.h"

#define DATA_SIZE	2400

static uint8_t data[DATA_SIZE];

/* What stands in the message, from `at` on. */
typedef enum Image
{
	IMAGE_NONE,
	IMAGE_MADE,					/* a record made by hand, far ahead */
	IMAGE_COPIED,				/* a record of this log, as readers get it */
	IMAGE_OTHER					/* a record as it lies in a file of another log */
} Image;

static size_t
make_image(uint8_t out[HAND_RECORD_MAX], Image image)
{
	uint64_t	far = UINT64_C(1) << 39;
	size_t		size = hand_message(&hand, out, true, image == IMAGE_MADE ? far : 8, 101, 6, 1);

	if (image == IMAGE_OTHER)
		qc_record_salt(out, qc_file_salt(hand.identity.directory_id, 2, 1));
	return size;
}

/* A record of one message of DATA_SIZE bytes, with an image at an offset of its data. */
static size_t
big_record(uint8_t out[HAND_RECORD_MAX], Image image, size_t at, int level)
{
	static uint8_t raw[DATA_SIZE + 200];
	uint8_t		fake[HAND_RECORD_MAX];
	uint8_t		hash[QC_HASH_SIZE];
	uint64_t	x = UINT64_C(88172645463325252);
	QcMessage	m = {.data = data, .data_len = sizeof(data)};
	QcWriter	w;
	size_t		size;

	for (size_t i = 0; i < sizeof(data); i++)
	{
		x ^= x << 13;
		x ^= x >> 7;
		x ^= x << 17;
		data[i] = (uint8_t) (i < 1200 || level == 0 ? x : i / 300);
	}
	if (image != IMAGE_NONE)
	{
		size = make_image(fake, image);
		memcpy(data + at, fake, size);
	}
	qc_writer_init(&w, raw, sizeof(raw));
	qc_frame_put(&w, &m);
	qc_frame_hash(&m, hash);
	CHECK_U64(qc_record_build_message(out, HAND_RECORD_MAX, true, 101, 1, hash, raw, w.len, level, &size, NULL), QC_OK);
	qc_record_seal_message(out, 7, 6, hand.clock + 7, 6);
	return size;
}

/* What recovery said. */
typedef struct Verdict
{
	QcStatus	status;
	uint64_t	required;
	uint64_t	end;
	uint32_t	damaged;
	uint64_t	position;		/* of an error */
} Verdict;

typedef enum Harm
{
	HARM_NOT,
	HARM_TORN,					/* its first sector did not reach the disk, and it was not
								 * acknowledged */
	HARM_FLIPPED,				/* one bit, and a record stands behind it */
	HARM_LENGTH,				/* the same in its length */
	HARMS
} Harm;

static Verdict
verdict(Image image, size_t at, int level, Harm harm)
{
	static const uint8_t zeros[512];
	uint8_t		record[HAND_RECORD_MAX];
	uint64_t	position;
	size_t		size;
	uint8_t		byte;
	Verdict		v;

	fixture_begin();
	put_four();
	size = big_record(record, image, at, level);
	position = hand_append(&hand, 1, record, size);
	if (harm == HARM_FLIPPED || harm == HARM_LENGTH)
	{
		hand.durable = 7;
		(void) hand_solo(&hand, 1, 8, 101, 7, 1);
		byte = record[harm == HARM_LENGTH ? 1 : 200] ^ 1;
		hand_write(&hand, 1, 1, position + (harm == HARM_LENGTH ? 1 : 200), &byte, 1);
	}
	if (harm == HARM_TORN)
		hand_write(&hand, 1, 1, position, zeros, sizeof(zeros));
	v.status = run_recovery(&run, &hand, &server, NULL);
	v.required = run.r.required;
	v.end = run.r.end;
	v.damaged = run.r.damaged_queues;
	v.position = v.status == QC_OK ? 0 : run.err.position;
	run_end(&run);
	hand_end(&hand);
	return v;
}

/* At every alignment of a machine word, compressed and not. */
static void
test_images(void)
{
	for (Harm harm = HARM_NOT; harm < HARMS; harm++)
	{
		for (int level = 0; level <= 1; level++)
		{
			Verdict		innocent = verdict(IMAGE_NONE, 0, level, harm);

			CHECK(harm == HARM_LENGTH || innocent.status == QC_OK);
			for (Image image = IMAGE_MADE; image <= IMAGE_OTHER; image++)
			{
				for (size_t at = 560; at < 577; at++)
				{
					Verdict		v = verdict(image, at, level, harm);

					CHECK_U64(v.status, innocent.status);
					CHECK_U64(v.required, innocent.required);
					CHECK_U64(v.end, innocent.end);
					CHECK_U64(v.damaged, innocent.damaged);
					CHECK_U64(v.position, innocent.position);
				}
			}
		}
	}
}

/* A record is intact in its own file only. */
static void
test_own_file(void)
{
	uint8_t		record[HAND_RECORD_MAX];
	QcRecord	decoded;
	size_t		size;

	fixture_begin();
	size = hand_message(&hand, record, true, 1, 101, 0, 1);
	CHECK(qc_file_salt(9, 1, 1) != qc_file_salt(9, 1, 2) && qc_file_salt(9, 1, 1) != qc_file_salt(9, 2, 1) &&
		  qc_file_salt(9, 1, 1) != qc_file_salt(8, 1, 1));
	CHECK_U64(qc_file_salt(0, 1, 1), 0);
	CHECK_U64(qc_record_decode(record, size, &decoded, NULL), QC_OK);
	qc_record_salt(record, 5);
	CHECK_U64(qc_record_decode(record, size, &decoded, NULL), QC_DAMAGED);
	CHECK_U64(qc_record_decode_salted(record, size, 5, &decoded, NULL), QC_OK);
	CHECK_U64(qc_record_decode_salted(record, size, 6, &decoded, NULL), QC_DAMAGED);
	qc_record_salt(record, 5);
	CHECK_U64(qc_record_decode(record, size, &decoded, NULL), QC_OK);
	hand_end(&hand);
}

/* Whatever bit of the header flips, the salt is known; a file without salt keeps none. */
static void
test_damaged_header(void)
{
	for (size_t bit = 0; bit < QC_FILE_HEADER_SIZE * 8; bit++)
	{
		uint64_t	right;
		uint64_t	salt;
		uint8_t		byte;

		fixture_begin();
		put_four();
		right = hand_salt(&hand, 1, 1);
		CHECK(right != 0);
		hand_read(&hand, 1, 1, bit / 8, &byte, 1);
		byte ^= (uint8_t) (1 << bit % 8);
		hand_write(&hand, 1, 1, bit / 8, &byte, 1);
		qc_files_forget(&hand.files, 1, 0);
		CHECK_U64(qc_files_salt(&hand.files, 1, 1, &salt, NULL), QC_OK);
		CHECK_U64(salt, right);
		hand_end(&hand);
	}
}

int
main(void)
{
	UNIT_RUN(test_own_file);
	UNIT_RUN(test_damaged_header);
	UNIT_RUN(test_images);
	return unit_end();
}
