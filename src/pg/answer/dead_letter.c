/*
 * dead_letter.c
 *		Noting, reading and encoding the messages that become dead letters (dead_letter.h).
 */
#include "pg/answer/dead_letter.h"

#include "utils/memutils.h"

#include "pg/base/settings.h"
#include "pg/group/failure.h"
#include "pg/shared/shmem.h"
#include "pg/capture/flights.h"

#include "core/format/record.h"
#include "core/state/claim.h"

#define BYTES_MAX	(1024 * 1024)	/* of frames in one entry, unless one alone is larger */

static const char *const reasons[] = {
	[0] = "came back more often than retry_limit allows",
	[QC_DEAD_REJECTED] = "rejected",
	[QC_DEAD_NACKED] = "given back more often than retry_limit allows",
	[QC_DEAD_ABORTED] = "rolled back more often than retry_limit allows",
	[QC_DEAD_EXPIRED] = "lease expired more often than retry_limit allows",
	[QC_DEAD_LOST] = "lost in crashes more often than retry_limit allows",
	[QC_DEAD_UNREADABLE] = "could not be read",
	[QC_DEAD_CONFLICT] = "rolled back by conflicts more often than retry_limit allows",
	[QC_DEAD_BROKEN] = "its session or statement was ended more often than retry_limit allows",
	[QC_DEAD_LASTING] = "rolled back by conflicts more often than retry_limit allows",
	[QC_DEAD_REFUSED] = "refused by another service more often than retry_limit allows"
};

QcStr
qlog_dead_reason(uint8 cause)
{
	const char *text = reasons[cause < lengthof(reasons) ? cause : 0];

	return (QcStr)
	{
		(const uint8_t *) text ,
					(uint16_t) strlen(text)
	};
}

void
qlog_letters_begin(QlogLetters *letters, const QcQueue *queue, const QcGroup *group)
{
	int64		level = queue->options.value[QC_OPT_COMPRESSION_LEVEL];

	qc_assert_locked(qlog_state);
	letters->queue = queue->id;
	letters->group = group->id;
	letters->log = queue->log_id;
	letters->database = queue->database;
	letters->name_len = queue->name_len;
	memcpy(letters->name, qc_name_at(qlog_state, queue->name), queue->name_len);
	letters->level = level >= 0 ? (int) level : qlog_compression_level;
	letters->keep = queue->options.value[QC_OPT_DEAD_LETTERS] != 0;
	letters->recording = qlog_recording_in_state(queue);
	letters->group_len = group->name_len;
	memcpy(letters->group_name, qc_name_at(qlog_state, group->name), group->name_len);
	letters->side = group->dead_partition;
	letters->reason = (QcStr) {NULL, 0};
	letters->n = 0;
}

void
qlog_letters_add(QlogLetters *letters, QcPartition *partition, uint64 position, uint32 attempt,
				 uint8 cause, QcRef *hint)
{
	QlogExhausted *exhausted = &letters->exhausted[letters->n++];

	Assert(letters->n <= QLOG_LETTERS_MAX);
	qlog_locate(partition, position, attempt, hint, &exhausted->loc);
	exhausted->cause = cause;
	exhausted->reason = 0;
	exhausted->partition_len = partition->name_len;
	memcpy(exhausted->partition, qc_name_at(qlog_state, partition->name), partition->name_len);
}

bool
qlog_letters_still_due(const QlogLetters *letters)
{
	const QcQueue *queue = qc_queue_by_id(qlog_state, letters->queue);
	const QcGroup *group = queue == NULL || queue->state != QC_QUEUE_LIVE || queue->damaged ? NULL :
		qc_group_by_id(qlog_state, queue, letters->group);

	qc_assert_locked(qlog_state);
	for (uint32 i = 0; i < letters->n; i++)
	{
		if (qc_claimed(qlog_state, letters->exhausted[i].loc.partition, letters->exhausted[i].loc.position))
			return false;
	}
	return group != NULL && group->state == QC_GROUP_LIVE && (queue->options.value[QC_OPT_DEAD_LETTERS] != 0) == letters->keep &&
		(!letters->keep || group->dead_partition == letters->side);
}

/* Add the origin to a letter, and note in its effect that the frame has it. */
static void
letter_set_origin(QcMessage *letter, QcDead *dead)
{
	letter->flags |= QC_FRAME_DEAD | QC_FRAME_ROUTE;
	letter->origin = dead->position;
	letter->deliveries = dead->attempt;
	letter->cause = dead->cause;
	dead->cause |= QC_DEAD_IN_FRAME;
}

void
qlog_dead_frame(QcMessage *message, QcDead *dead, QlogName partition, QcStr reason)
{
	QcDead		framed = *dead;
	QcMessage	letter;
	uint64		size;

	if (reason.bytes == NULL)
		reason = qlog_dead_reason(dead->cause);

	/* A dead letter has no time to live: it would mostly be over before anybody redrives it. */
	message->flags &= (uint8) ~(QC_FRAME_EXPIRES | QC_FRAME_ROUTE);
	message->arrived_at = 0;
	letter = *message;
	letter_set_origin(&letter, &framed);
	letter.partition = (const uint8_t *) partition.text;
	letter.partition_len = partition.len;
	letter.reason = reason.bytes;
	letter.reason_len = reason.len;
	size = qc_frame_size(&letter);
	if (size == 0 || qc_record_size(QC_KIND_MESSAGES, 1, size) > qlog_segment_bytes() / 2)
		return;
	*message = letter;
	*dead = framed;
}

void
qlog_dead_lost(QcMessage *message, QcDead *dead, QlogName partition, const QcError *reading)
{
	char	   *text = palloc(sizeof(reading->file) + sizeof(reading->text) + 64);

	qc_error_format(reading, text, sizeof(reading->file) + sizeof(reading->text) + 64);
	memset(message, 0, sizeof(*message));
	dead->cause = QC_DEAD_UNREADABLE;
	letter_set_origin(message, dead);
	message->partition = (const uint8_t *) partition.text;
	message->partition_len = partition.len;
	message->reason = (const uint8_t *) text;

	message->reason_len = (uint16_t) strlen(text);
}

/*
 * Read a message, without a lock, and turn it into its dead letter. A message that is lost for
 * good gets a letter that describes the damage. Other errors are returned.
 */
static QcStatus
letter_read(QlogExhausted *exhausted, QcStr reason, QcMessage *message, QcDead *dead, QcError *err)
{
	QlogName	partition = {exhausted->partition, exhausted->partition_len};
	int64		created_at;
	QcStatus	status = qlog_fetch_try(&exhausted->loc, message, &created_at, err);

	if (status == QC_OK)
		status = qlog_fetch_movable(message, err);
	if (status == QC_OK)
		qlog_dead_frame(message, dead, partition, reason);
	if (!qlog_fetch_lost(status))
		return status;
	qlog_dead_lost(message, dead, partition, err);
	exhausted->cause = QC_DEAD_UNREADABLE;
	return QC_OK;
}

static QcDead
dead_effect(const QlogLetters *letters, const QlogExhausted *exhausted)
{
	return (QcDead)
	{
		.group = letters->group, .partition = exhausted->loc.partition,
			.position = exhausted->loc.position, .attempt = exhausted->loc.attempt,
			.side = letters->keep ? letters->side : 0, .cause = exhausted->cause
	};
}

/*
 * Build the operation for a queue that keeps no dead letters: only the effect that ends the
 * message.
 */
static void
letter_put_drop(const QlogLetters *letters, const QlogExhausted *exhausted, QcOp *op)
{
	QcDead		dead = dead_effect(letters, exhausted);
	size_t		size = qc_effect_size(QC_EFFECT_DEAD, &dead, 0);
	uint8	   *bytes = palloc(size);
	QcWriter	w;

	Assert(!letters->keep);
	qc_writer_init(&w, bytes, size);
	qc_effect_put(&w, QC_EFFECT_DEAD, &dead, 0);
	*op = (QcOp)
	{
		.kind = QC_OP_EFFECT, .effect = bytes, .effect_len = size
	};
}

/*
 * Build the operation that ends the message and writes its letter. Returns the size of the frame.
 */
static uint64
letter_put_copy(const QlogLetters *letters, const QcDead *dead, const QcMessage *message, QcOp *op)
{
	uint64		size = qc_frame_size(message);
	uint8	   *bytes = MemoryContextAllocHuge(CurrentMemoryContext, size + QC_HASH_SIZE);
	QcWriter	w;

	qc_writer_init(&w, bytes, size);
	qc_frame_put(&w, message);
	qc_frame_hash(message, bytes + size);
	*op = (QcOp)
	{
		.kind = QC_OP_DEAD, .partition = letters->side, .log = letters->log, .count = 1,
		.frames = bytes, .frames_len = size, .hashes = bytes + size, .level = letters->level,
		.dead = *dead
	};
	return size;
}

QcStatus
qlog_letters_ops(QlogLetters *letters, QcOp *ops, QcError *err)
{
	uint64		bytes = 0;

	for (uint32 i = 0; i < letters->n; i++)
	{
		QcDead		dead = dead_effect(letters, &letters->exhausted[i]);
		QcStr		reason = letters->reason;
		QcMessage	message;
		QcStatus	status = QC_OK;

		if (reason.bytes == NULL)
			reason = qlog_failure_copy_reason(letters->exhausted[i].reason);
		letters->exhausted[i].error = reason;
		if (!letters->keep)
		{
			letter_put_drop(letters, &letters->exhausted[i], &ops[i]);
			continue;
		}
		if (bytes < BYTES_MAX)
			status = letter_read(&letters->exhausted[i], reason, &message, &dead, err);
		if (status != QC_OK && i == 0)
		{
			/* A message that is too large must not hold up the others. */
			if (status == QC_LIMIT)
				letters->n = 1;
			return status;
		}
		if (status != QC_OK || bytes >= BYTES_MAX)
		{
			letters->n = i;
			break;
		}
		bytes += letter_put_copy(letters, &dead, &message, &ops[i]);
	}
	return QC_OK;
}

/* A message that could not be read has no id, and gets no row. */
void
qlog_letters_capture(const QlogLetters *letters, const QcOp *ops)
{
	QlogEvent	event = {.kind = QC_PAST_DEAD, .queue = letters->recording, .group = qlog_event_str(letters->group_name, letters->group_len)};

	for (uint32 i = 0; i < letters->n; i++)
	{
		const QlogExhausted *exhausted = &letters->exhausted[i];
		const QlogLocation *loc = &exhausted->loc;
		QcStr		partition = qlog_event_str(exhausted->partition, exhausted->partition_len);
		QcMessage	message;
		QcReader	r;

		event.cause = exhausted->cause;
		event.text = exhausted->error;
		if (event.cause == QC_DEAD_UNREADABLE || !qlog_capture_begin(&event))
			continue;
		qc_reader_init(&r, ops[i].frames, ops[i].frames_len);
		if (letters->keep && qc_frame_get(&r, &message, NULL) == QC_OK)
		{
			QlogLeasedId dead = qlog_leased_id(loc->partition, loc->position, &message);

			qlog_capture_leased(&dead, partition, loc->attempt);
		}
		else
			qlog_capture_place(loc->partition, partition, loc->position, loc->attempt);
	}
	qlog_capture_publish();
}
