/*
 * test_replay.c
 *		What a server logs is what the next one knows: work of every kind, then recovery from the logs alone, from a checkpoint
 *		in the middle and from one at the end; each gives a state that means the same.
 *
 *	 test_replay [FIRST [LAST]]		these seeds
 *
 * Each entry goes through plan, credit, ring and files.  Joint entries stay open for a while and are decided by effects,
 * as their own commits log it.  Each seed runs again with outcomes that are logged late, and with a follower (shadow.h).
 */
#include "answered.h"
#include "cancel.h"
#include "fixture.h"
#include "play.h"
#include "portrait.h"
#include "shadow.h"
#include "staging.h"

#include "core/apply/apply.h"
#include "core/apply/catalog.h"
#include "core/apply/sweep.h"
#include "core/checkpoint/rows.h"
#include "core/delivery/cursor.h"
#include "core/delivery/delay.h"
#include "core/delivery/discard.h"
#include "core/delivery/finish.h"
#include "core/delivery/group.h"
#include "core/delivery/side_queue.h"
#include "core/delivery/lease.h"
#include "core/delivery/pop.h"
#include "core/delivery/purge.h"
#include "core/delivery/retain.h"
#include "core/delivery/standing.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define SEEDS		60
#define STEPS		400

static Rows middle;				/* a checkpoint on the way */

static QcStr
name_of(const char *kind, uint64_t number)
{
	static char text[4][32];
	static int	turn;
	char	   *out = text[turn++ % 4];
	int			len = snprintf(out, 32, "%s%llu", kind, (unsigned long long) number);

	return (QcStr) {(const uint8_t *) out, (uint16_t) len};
}

/* ---- the catalog ---- */

static void
create_queue(void)
{
	QcQueueCreate create = {.queue = run.st->next_queue_id, .database = 5, .owner = 10};
	QcOptions	options;
	uint8_t		bytes[QC_OPTIONS_ENCODED_MAX];
	QcWriter	w;

	if (play.nqueues == QUEUES_MAX || (play.late && below(6) > 0 && some_queue() != NULL))
		return;
	create.log = create.queue;
	create.default_partition = run.st->next_partition_id;
	create.name = name_of("q", create.queue);
	qc_options_default(&options);
	options.set = 1u << QC_OPT_ORDERED;
	options.value[QC_OPT_ORDERED] = below(3) == 0;
	qc_writer_init(&w, bytes, sizeof(bytes));
	qc_options_put(&w, &options);
	create.options = (QcStr)
	{
		bytes, (uint16_t) w.len
	};
	CHECK_U64(qc_log_create_files(run.r.files, create.log, 65536, &err), QC_OK);
	CHECK(qc_log_add(run.st, create.log, 1, QC_FILE_HEADER_SIZE, 65536, false) != NULL);
	stage_effect(QC_EFFECT_QUEUE_CREATE, &create, NULL, 0, 0);
	if (below(3) == 0)
		(void) log_joint();
	else
		log_at_once();
	play.queues[play.nqueues++] = create.queue;
}

static void
create_partition(void)
{
	QcQueue    *queue = some_queue();
	QcGroup    *group = queue == NULL ? NULL : some_group(queue);
	QcPartitionCreate create = {.partition = run.st->next_partition_id};

	if (group == NULL || play.npartitions == PARTITIONS_MAX)
		return;
	create.queue = queue->id;
	create.name = name_of("p", create.partition);
	if (qc_delay_side(run.st, queue) == NULL && below(3) == 0)
	{
		create.side = QC_SIDE_DELAY;
		create.name = (QcStr)
		{
			(const uint8_t *) "\001delay", 6
		};
	}
	else if (group->dead_partition == 0 && below(2) == 0)
	{
		create.side = QC_SIDE_DEAD;
		create.group = group->id;
		create.name = (QcStr)
		{
			(const uint8_t *) "*", 1
		};
	}
	stage_effect(QC_EFFECT_PARTITION_CREATE, &create, NULL, 0, 0);
	log_at_once();
	play.partitions[play.npartitions++] = create.partition;
}

static void
drop_queue(void)
{
	QcQueue    *queue = some_queue();
	QcQueueDrop drop;

	if (queue == NULL || below(4) > 0)
		return;
	drop.queue = queue->id;
	stage_effect(QC_EFFECT_QUEUE_DROP, &drop, NULL, 0, 0);
	(void) log_joint();
}

static void
alter_queue(void)
{
	QcQueue    *queue = some_queue();
	QcQueueAlter alter = {.owner = 10 + (uint32_t) below(3)};
	QcQueueAlterItem grants[2] = {{11, 10, 3, 0}, {0, 10, 1, 0}};
	QcOptions	options;
	uint8_t		bytes[QC_OPTIONS_ENCODED_MAX];
	QcWriter	w;

	for (uint32_t i = 0; i < play.nopen && queue != NULL; i++)
	{
		/* its row is locked until the other one has ended */
		if (play.alters[i] == queue->id)
			return;
	}
	if (queue == NULL)
		return;
	alter.queue = queue->id;
	alter.flags = below(4) == 0 ? QC_QUEUE_HAS_ACL : 0;
	alter.name = below(3) == 0 ? name_of("r", run.st->seq) : name_of("q", queue->id);
	options = queue->options;
	options.set |= 1u << QC_OPT_LEASE | 1u << QC_OPT_ORDERED;
	if (play.late)
	{
		options.set |= 1u << QC_OPT_RETRY_LIMIT;
		options.value[QC_OPT_RETRY_LIMIT] = (int64_t) below(4);
	}
	options.value[QC_OPT_LEASE] = 1000 + (int64_t) below(1000);
	options.value[QC_OPT_ORDERED] = below(2) == 0;
	qc_writer_init(&w, bytes, sizeof(bytes));
	qc_options_put(&w, &options);
	alter.options = (QcStr)
	{
		bytes, (uint16_t) w.len
	};
	stage_effect(QC_EFFECT_QUEUE_ALTER, &alter, grants, sizeof(grants[0]), (uint32_t) below(3));
	if (log_joint())
		play.alters[play.nopen - 1] = queue->id;
}

/* ---- groups ---- */

static void
create_group(void)
{
	QcQueue    *queue = some_queue();
	QcGroupCreate create = {.start = (uint8_t) below(4)};

	if (queue == NULL || queue->ngroups > 5)
		return;
	create.queue = queue->id;
	create.group = queue->next_group;
	create.start_at = create.start == QC_START_POSITION ? (int64_t) below(8) : CLOCK;
	create.name = name_of("g", create.group);
	stage_effect(QC_EFFECT_GROUP_CREATE, &create, NULL, 0, 0);
	if (below(2) == 0)
		(void) log_joint();
	else
		log_at_once();
}

static void
drop_group(void)
{
	QcQueue    *queue = some_queue();
	QcGroup    *group = queue == NULL ? NULL : some_group(queue);
	QcGroupDrop drop;

	if (group == NULL || group->name_len == 0)
		return;
	drop = (QcGroupDrop)
	{
		queue->id, group->id
	};
	stage_effect(QC_EFFECT_GROUP_DROP, &drop, NULL, 0, 0);
	(void) log_joint();
}

static void
seek_group(void)
{
	QcQueue    *queue = some_queue();
	QcGroup    *group = queue == NULL ? NULL : some_group(queue);
	QcSeek		seek = {.mode = below(2) == 0 ? QC_SEEK_GROUP : QC_SEEK_SET};
	QcSeekItem	item;

	if (group == NULL)
		return;
	seek.queue = queue->id;
	seek.group = group->id;
	if (seek.mode == QC_SEEK_GROUP)
	{
		seek.successor = queue->next_group;
		seek.start = (uint8_t) below(4);
		seek.start_at = seek.start == QC_START_POSITION ? (int64_t) below(8) : CLOCK;
		stage_effect(QC_EFFECT_SEEK, &seek, NULL, 0, 0);
	}
	else
	{
		QcPartition *partition = some_partition(queue);

		item = (QcSeekItem)
		{
			partition->id, below(partition->next + 1), 0
		};
		stage_effect(QC_EFFECT_SEEK, &seek, &item, sizeof(item), 1);
	}
	(void) log_joint();
}

static void
purge_something(void)
{
	QcQueue    *queue = some_queue();
	QcPurge		purge = {0};

	if (queue == NULL)
		return;
	purge.queue = queue->id;
	purge.entry = run.st->seq % 4 == 0 ? 0 : QC_PURGE_REQUEST;
	purge.partition = below(2) == 0 ? 0 : some_partition(queue)->id;
	stage_effect(QC_EFFECT_PURGE, &purge, NULL, 0, 0);
	if (!log_joint())
		return;
	play.purges[play.nopen - 1] = purge.queue;
	play.purged[play.nopen - 1] = purge.partition;
}

/* ---- messages ---- */

static void
push_something(void)
{
	bool		any = false;

	for (uint64_t n = 1 + below(3); n > 0; n--)
	{
		QcQueue    *queue = some_queue();

		if (queue != NULL)
			stage_push(some_partition(queue)->id, queue->log_id, 0, 1 + (uint32_t) below(3), 20);
		any = any || queue != NULL;
	}
	if (any)
		log_any();
}

/* A message for later. */
static void
delay_something(void)
{
	QcQueue    *queue = some_queue();
	QcPartition *side = queue == NULL ? NULL : qc_delay_side(run.st, queue);

	if (side == NULL)
		return;
	stage_push(side->id, queue->log_id, 0, 1 + (uint32_t) below(3), 20);
	staged[nstaged - 1].kind = QC_OP_DELAY;
	staged[nstaged - 1].delay.partition = some_partition(queue)->id;
	staged[nstaged - 1].delay.due = CLOCK + 1000000 + (int64_t) below(1000000);
	log_any();
}

/* A message that is in a side queue for good; NULL = there is none. */
static QcSideItem *
some_item(const QcPartition *side)
{
	QcSideItem *item = side == NULL ? NULL : QC_AT(run.st, QcSideItem, side->items.head);

	for (uint64_t n = below(3); item != NULL && n > 0 && item->of_side.next != 0; n--)
		item = QC_AT(run.st, QcSideItem, item->of_side.next);
	return item != NULL && item->state == QC_SIDE_ITEM_LIVE ? item : NULL;
}

/* A delayed message is moved into its partition, or cancelled. */
static void
fire_something(void)
{
	QcQueue    *queue = some_queue();
	QcPartition *side = queue == NULL ? NULL : qc_delay_side(run.st, queue);
	const QcSideItem *item = some_item(side);
	QcFire		fire = {0};
	QcFireItem	moved = {0};
	QcCancel	cancel = {0};

	if (item == NULL)
		return;
	fire.side = cancel.side = side->id;
	moved.position = cancel.position = item->position;
	if (below(3) == 0)
		stage_effect(QC_EFFECT_CANCEL, &cancel, NULL, 0, 0);
	else
	{
		stage_push(item->target, queue->log_id, 0, 1, 20);
		staged[nstaged - 1].moved = true;
		stage_effect(QC_EFFECT_FIRE, &fire, &moved, sizeof(moved), 1);
	}
	log_at_once();
}

/* A dead letter goes back to where it comes from, or for good. */
static void
use_dead(void)
{
	QcQueue    *queue = some_queue();
	QcGroup    *group = queue == NULL ? NULL : some_group(queue);
	QcPartition *side = group == NULL ? NULL : qc_partition_by_id(run.st, group->dead_partition);
	const QcSideItem *item = some_item(side);
	QcRedrive	redrive = {0};
	QcRedriveItem back = {0};
	QcPurgeDead purge = {0};
	QcPurgeDeadItem gone = {0};

	if (item == NULL)
		return;
	redrive.side = purge.side = side->id;
	back.first = gone.first = item->position;
	back.count = gone.count = 1;
	if (below(2) == 0)
		stage_effect(QC_EFFECT_PURGE_DEAD, &purge, &gone, sizeof(gone), 1);
	else
	{
		stage_push(item->target, queue->log_id, 0, 1, 20);
		stage_effect(QC_EFFECT_REDRIVE, &redrive, &back, sizeof(back), 1);
	}
	if (log_staged(0, false))
		qc_settle(run.st, QC_AT(run.st, QcUnsettled, plan.unsettled), true, 0, CLOCK);
}

/* As pops do: look at partitions that the group has not looked at; a rule that only the messages can answer is logged. */
static void
scan(QcQueue *queue, QcGroup *group)
{
	QcSeek		seek = {.mode = QC_SEEK_FOUND, .queue = queue->id, .group = group->id};
	QcSeekItem	items[QC_POP_UNSCANNED_MAX];
	uint64_t	asked[QC_POP_UNSCANNED_MAX];
	uint32_t	n;
	uint32_t	used;

	CHECK(qc_mem_credit(&run.st->mem, QC_CLASS_CURSOR, QC_POP_UNSCANNED_MAX, QC_URGENCY_DELIVERS));
	used = qc_group_scan(run.st, group, asked, &n);
	qc_mem_uncredit(&run.st->mem, QC_CLASS_CURSOR, QC_POP_UNSCANNED_MAX - used);
	if (n == 0)
		return;
	for (uint32_t i = 0; i < n; i++)
		items[i] = (QcSeekItem)
	{
		asked[i], qc_partition_by_id(run.st, asked[i])->next / 2, 0
	};
	stage_effect(QC_EFFECT_SEEK, &seek, items, sizeof(items[0]), n);
	log_at_once();
}

/* The first run that a pop has chosen has expired, or its last message is cancelled. */
static void
discard_run(const QcDeliver *deliver, const QcRun *chosen, bool leased)
{
	QcExpire	expire = {leased ? deliver->lease : 0, deliver->group};
	QcExpireItem item = {chosen->partition, chosen->first, chosen->count, 0};
	QcCancel	cancel = {chosen->partition, chosen->first + chosen->count - 1};

	if (below(2) == 0 && cancel_is_possible(run.st, cancel.side, cancel.position))
		stage_effect(QC_EFFECT_CANCEL, &cancel, NULL, 0, 0);
	else
		stage_effect(QC_EFFECT_EXPIRE, &expire, &item, sizeof(item), 1);
	log_at_once();
}

static void
pop_something(uint64_t lease)
{
	QcQueue    *queue = some_queue();
	QcPopRequest request = {.queue = queue, .batch = 1 + (uint32_t) below(5), .max_partitions = 3};
	QcDeliver	deliver = {.lease = lease, .lease_us = 60000000};
	QcPopCommit commit = {.lease = lease};
	QcRun		runs[8];
	QcDeliverItem items[8];
	uint32_t	nruns;

	request.group = queue == NULL ? NULL : some_group(queue);
	if (request.group == NULL)
		return;
	if (qc_group_scanning(request.group))
		scan(queue, request.group);
	deliver.queue = queue->id;
	deliver.group = request.group->id;
	if (qc_pop_choose(run.st, &request, runs, 8, &nruns) == 0)
		return;
	if (below(6) == 0)
	{
		discard_run(&deliver, &runs[0], false);
		return;
	}
	for (uint32_t i = 0; i < nruns; i++)
		items[i] = (QcDeliverItem)
	{
		runs[i].partition, runs[i].first, runs[i].count, runs[i].attempt, 0
	};
	stage_effect(QC_EFFECT_DELIVER, &deliver, items, sizeof(items[0]), nruns);
	stage_needs(request.batch, 1);
	log_at_once();
	if (below(8) == 0)
		discard_run(&deliver, &runs[0], true);
	stage_effect(QC_EFFECT_POP_COMMIT, &commit, NULL, 0, 0);
	log_at_once();
}

/* Stage an ack or a rejection of one message of the lease. */
static void
stage_answer(const QcLease *lease, const QcFlight *flight)
{
	QcQueue    *queue = QC_AT(run.st, QcQueue, lease->queue);
	QcGroup    *group = QC_AT(run.st, QcGroup, lease->group);
	uint64_t	partition = QC_AT(run.st, QcPartition,
								  QC_AT(run.st, QcCursor, flight->cursor)->partition)->id;
	QcAck		ack = {lease->id, group->id};
	QcAckItem	item = {partition, flight->position, 1, 0};

	if (group->dead_partition != 0 && below(3) == 0)
	{
		stage_dead(group->dead_partition, queue->log_id, flight->position);
		staged[nstaged - 1].dead.lease = lease->id;
		staged[nstaged - 1].dead.group = group->id;
		staged[nstaged - 1].dead.partition = partition;
		staged[nstaged - 1].dead.attempt = flight->attempt;
	}
	else
		stage_effect(QC_EFFECT_ACK, &ack, &item, sizeof(item), 1);
}

/* Answer the first or the last message of the lease, or both in two parts of one transaction. */
static void
answer(const QcLease *lease)
{
	bool		parts = play.late && lease->nflights > 1 && below(4) == 0;

	stage_answer(lease, QC_AT(run.st, QcFlight, parts || below(3) > 0 ? lease->flights.head : lease->flights.tail));
	if (!parts)
		log_any();
	else if (log_joint())
	{
		stage_answer(lease, QC_AT(run.st, QcFlight, lease->flights.tail));
		CHECK(log_staged(play.xid, false));
	}
}

/* A replicating server logs the rollback of an answer at once, so that it precedes a release (doc/internals/protocol.md, W6). */
static void
log_rollbacks(void)
{
	const QcUnsettled *known = QC_AT(run.st, QcUnsettled, run.st->decided.head);

	while (known != NULL && known->decided == 1)
		known = QC_AT(run.st, QcUnsettled, known->all.next);
	if (known != NULL)
		log_decisions(STEPS);
}

/* Retention removes finished messages of a partition, and perhaps unread ones. */
static void
retain_something(void)
{
	QcQueue    *queue = some_queue();
	QcPartition *partition = queue == NULL ? NULL : some_partition(queue);
	QcRetainBounds bounds = {.done_to = UINT64_MAX, .any_to = queue == NULL ? 0 : below(partition->next + 1)};
	QcRetainVerdict verdict;

	if (queue == NULL || !qc_retain_judge(run.st, partition, &bounds, &verdict))
		return;
	stage_effect(QC_EFFECT_WATERMARK, &(QcWatermark) {.queue = queue->id},
				 &(QcWatermarkItem) {.partition = partition->id, .start = verdict.start}, sizeof(QcWatermarkItem), 1);
	if (verdict.nranges > 0)
	{
		QcGoneItem	item = {.partition = partition->id, .first = verdict.ranges[0].first, .count = verdict.ranges[0].count};

		stage_effect(QC_EFFECT_GONE, &(QcGone) {.queue = queue->id}, &item, sizeof(item), 1);
	}
	log_at_once();
}

/* The oldest message without attempts left is dropped, as the timer worker does. */
static void
drop_exhausted(void)
{
	const QcFlight *flight = QC_AT(run.st, QcFlight, run.st->exhausted.head);
	const QcCursor *cursor = flight == NULL ? NULL : QC_AT(run.st, QcCursor, flight->cursor);
	QcDead		dead = {.cause = QC_DEAD_NACKED};

	if (flight == NULL || qc_partition_stale(run.st, QC_AT(run.st, QcPartition, cursor->partition)))
		return;
	dead.group = QC_AT(run.st, QcGroup, cursor->group)->id;
	dead.partition = QC_AT(run.st, QcPartition, cursor->partition)->id;
	dead.position = flight->position;
	stage_effect(QC_EFFECT_DEAD, &dead, NULL, 0, 0);
	log_at_once();
}

static void
give_back(const QcLease *lease)
{
	const QcFlight *flight = QC_AT(run.st, QcFlight, lease->flights.head);
	const QcPartition *partition = QC_AT(run.st, QcPartition,
										 QC_AT(run.st, QcCursor, flight->cursor)->partition);
	QcNack		nack = {.lease = lease->id, .delay_us = below(3) == 0 ? 3600000000u : 0, .spared = lease->id % 2 == 0};
	QcNackItem	item = {partition->id, flight->position, 1, 0};
	QcRelease	release = {.lease = lease->id, .messages = lease->nflights, .batch = below(4) == 0};
	QcRenew		renew = {lease->id, 1000000 + below(5) * 1000000};

	switch (below(3))
	{
		case 0:
			if (qc_partition_ordered(run.st, partition))
				item.count = QC_NACK_REST;
			stage_effect(QC_EFFECT_NACK, &nack, &item, sizeof(item), 1);
			break;
		case 1:
			log_rollbacks();
			release.reason = below(2) == 0 ? QC_RELEASE_EXPIRED : QC_RELEASE_ABORT;
			stage_effect(QC_EFFECT_RELEASE, &release, NULL, 0, 0);
			break;
		default:
			stage_effect(QC_EFFECT_RENEW, &renew, NULL, 0, 0);
			break;
	}
	log_at_once();
}

/* While answers to the lease are undecided, another transaction answers a further message, or renews the lease. */
static void
answer_beside(const QcLease *lease)
{
	const QcFlight *flight = first_unanswered(run.st, lease);

	if (flight == NULL)
	{
		stage_effect(QC_EFFECT_RENEW, &(QcRenew) {lease->id, 7000000}, NULL, 0, 0);
		log_at_once();
		return;
	}
	stage_answer(lease, flight);
	log_any();
}

static void
use_lease(void)
{
	uint64_t   *held = &play.leases[below(play.late ? 3 : LEASES)];
	uint64_t	id = *held;
	QcRelease	over = {.lease = id, .reason = QC_RELEASE_EXPIRED};
	QcLease    *lease = qc_lease_by_id(run.st, id);

	if (lease == NULL)
		pop_something(*held = ++play.lease);
	else if (QC_AT(run.st, QcQueue, lease->queue)->state != QC_QUEUE_LIVE)
		return;
	else if (is_answered(run.st, lease, NULL))
		answer_beside(lease);
	else if (lease->flights.head == 0)
	{
		/* a seek has taken its messages: its time runs out */
		stage_effect(QC_EFFECT_RELEASE, &over, NULL, 0, 0);
		log_at_once();
	}
	else if (below(3) > 0)
		answer(lease);
	else
		give_back(lease);
}

/* A message in any state is deleted for all groups, or deleted or rescheduled for one. */
static void
finish_something(void)
{
	QcQueue    *queue = some_queue();
	QcPartition *partition = queue == NULL ? NULL : below(4) == 0 ? qc_delay_side(run.st, queue) : some_partition(queue);
	QcFinish	finish = {.group = QC_NO_GROUP};
	QcFinishItem item = {.count = 1};
	QcHolders	found;
	const QcHolder *holder;

	if (partition == NULL || partition->next == 0 || play.nopen == OPENS_MAX)
		return;
	item.partition = partition->id;
	item.first = partition->next - 1 - below(partition->next < 8 ? partition->next : 8);
	qc_finish_holders(run.st, partition, item.first, &found);
	if (found.n == 0)
		return;
	holder = &found.holders[below(found.n)];
	finish.copied = item.first % 3 == 0 ? QC_FINISH_KEEPS_IDS : 0;
	if (partition->side == QC_SIDE_NONE && !qc_group_lacks(run.st, partition, holder->group) && below(3) > 0)
	{
		uint64_t	fetch = qc_cursor_of(run.st, partition, holder->group)->fetch;

		finish = (QcFinish) {.group = holder->group->id, .due = (int64_t) below(3) * (CLOCK / 2 + 3600000000 * (int64_t) below(2))};
		if (holder->flight == NULL)
		{
			stage_effect(QC_EFFECT_OFFER, &(QcOffer) {item.partition, finish.group, fetch, (uint32_t) (item.first + 1 - fetch)}, NULL, 0, 0);
			stage_needs((uint32_t) (item.first + 1 - fetch), 0);
		}
	}
	stage_effect(QC_EFFECT_FINISH, &finish, &item, sizeof(item), 1);
	(void) log_joint();
}

/* Visible positions in any state are withdrawn. */
static void
withdraw_something(void)
{
	QcQueue    *queue = some_queue();
	QcPartition *partition = queue == NULL ? NULL : some_partition(queue);
	QcWithdrawItem item = {0};

	if (partition == NULL || partition->side != QC_SIDE_NONE || partition->stable == 0 || play.nopen == OPENS_MAX)
		return;
	item.partition = partition->id;
	item.first = partition->stable - 1 - below(partition->stable < 12 ? partition->stable : 12);
	item.count = 1 + (uint32_t) below(partition->stable - item.first);
	stage_effect(QC_EFFECT_WITHDRAW, &(QcWithdraw) {queue->id}, &item, sizeof(item), 1);
	(void) log_joint();
}

/* ---- the whole ---- */

static void
step(void)
{
	uint64_t	what = below(100);

	if (what < 4)
		create_queue();
	else if (what < 8)
		create_partition();
	else if (what < 10)
		drop_queue();
	else if (what < 14)
		alter_queue();
	else if (what < 18)
		create_group();
	else if (what < 20)
		drop_group();
	else if (what < 25)
		seek_group();
	else if (what < 29)
		purge_something();
	else if (what < 48)
		push_something();
	else if (what < 52)
		delay_something();
	else if (what < 55)
		fire_something();
	else if (what < 58)
		use_dead();
	else if (what < 63)
		finish_something();
	else if (what < 65)
		withdraw_something();
	else if (what < 88)
		use_lease();
	else
		decide_one();
	if (below(20) == 0)
	{
		(void) qc_queue_sweep(run.st, 1 + (uint32_t) below(8));
		(void) qc_group_sweep(run.st, 1 + (uint32_t) below(8));
	}
}

/* Free what is gone, as the server does in the background. */
static void
sweep(QcState *st)
{
	while (qc_queue_sweep(st, 100) || qc_group_sweep(st, 100))
		;
}

/* A server that starts from these rows (NULL = none) knows the same. */
static bool
expect_same(const char *want, const Rows *rows, const char *what)
{
	RunOptions	options = {.rows = rows};
	Run			other;
	bool		good = run_ok(&other, &hand, &server, &options);

	if (good)
	{
		char	   *got;

		good = CHECK(portrait_counts(other.st));
		sweep(other.st);
		got = portrait(other.st);
		good = CHECK(portrait_same(got, want, what)) && good;
		free(got);
	}
	run_end(&other);
	return good;
}

/* The rows alone give the state that they were taken from. */
static void
expect_rows(const Rows *rows)
{
	QcStateConfig config = {.state_bytes = 4u << 20, .index_bytes = 1u << 20, .max_leased = 8};
	void	   *block = malloc(qc_state_size(&config));
	QcState    *st = qc_state_init(block, &config);
	char	   *want = portrait(run.st);
	char	   *got;

	CHECK_U64(rows_load(rows, st, CLOCK, &err), QC_OK);
	CHECK(portrait_counts(st));
	got = portrait(st);
	CHECK(portrait_same(got, want, "from rows"));
	free(got);
	free(want);
	free(block);
}

static void
begin(uint64_t seed, bool late)
{
	play = (Play)
	{
		.random = seed, .late = late, .nqueues = late ? 1 : 2,.queues =
		{
		1, 2
		}
	};
	fixture_begin();
	CHECK(run_ok(&run, &hand, &server, NULL));
}

/* One step of a server that does most of its work on a few leases, and seldom logs decisions. */
static void
step_late(void)
{
	uint64_t	what = below(100);

	if (what < 20 || play.nopen == OPENS_MAX)
		decide_one();
	else if (what < 22)
		log_decisions(1 + (uint32_t) below(20));
	else if (what < 24)
		retain_something();
	else if (what < 26)
		drop_exhausted();
	else if (what < 55)
		use_lease();
	else
		step();
}

/* A follower agrees with its primary throughout, whenever it restarts from a checkpoint. */
static void
test_follower(const void *argument)
{
	bool		good = true;

	begin(*(const uint64_t *) argument, true);
	shadow_begin(run.st, play.random);
	for (int i = 1; good && i <= 2 * STEPS; i++)
	{
		step_late();
		if (i % 16 != 0)
			continue;
		finish_sync();
		good = shadow_agrees(run.st);
	}
	shadow_end();
	stage_clear();
	fixture_end();
}

static void
test_seed(const void *argument)
{
	uint64_t	seed = *(const uint64_t *) argument;
	uint64_t	digest;
	char	   *want;

	begin(seed, false);
	for (int i = 0; i < STEPS; i++)
	{
		step();
		if (i == STEPS / 2)
		{
			rows_take(&middle, run.st);
			expect_rows(&middle);
		}
	}
	while (play.nopen > 0)
		decide_one();
	digest = digest_all(run.st);
	CHECK(portrait_counts(run.st));
	sweep(run.st);
	CHECK_U64(digest_all(run.st), digest);
	want = portrait(run.st);
	(void) expect_same(want, NULL, "from the logs");
	(void) expect_same(want, &middle, "from a checkpoint in the middle");
	rows_take(&middle, run.st);
	(void) expect_same(want, &middle, "from a checkpoint at the end");
	rows_free(&middle);
	free(want);
	stage_clear();
	fixture_end();
}

/* An undecided push that waits behind another one and a gap keeps its own positions in a checkpoint. */
static void
test_gap_in_rows(void)
{
	QcStateConfig config = {.state_bytes = 2u << 20, .index_bytes = 1u << 20, .max_leased = 8};
	QcState    *st = qc_state_init(malloc(qc_state_size(&config)), &config);

	begin(1, true);
	for (uint64_t first = 0; first <= 5; first += 5)
	{
		QcApply		apply = {.seq = run.st->seq + 1, .xid = 700 + first, .recovering = true};
		QcEffect	push = {.kind = QC_EFFECT_APPEND,.u.append = {101, 1, first, 1, 1}};

		CHECK(qc_apply_begin(run.st, &apply) && qc_apply_effect(run.st, &apply, &push, &err) == QC_OK);
	}
	rows_take(&middle, run.st);
	CHECK_U64(rows_load(&middle, st, CLOCK, &err), QC_OK);
	while (st->unsettled.tail != 0)
		qc_settle(st, QC_AT(st, QcUnsettled, st->unsettled.tail), true, 1, CLOCK);
	CHECK_U64(qc_partition_by_id(st, 101)->visible, 2);
	free(st);
	rows_free(&middle);
	fixture_end();
}

int
main(int argc, char **argv)
{
	uint64_t	first = argc > 1 ? strtoull(argv[1], NULL, 10) : 1;
	uint64_t	last = argc > 2 ? strtoull(argv[2], NULL, 10) : first + SEEDS - 1;

	for (uint64_t seed = first; seed <= last; seed++)
	{
		char		name[40];

		(void) snprintf(name, sizeof(name), "seed %llu", (unsigned long long) seed);
		unit_run_with(name, test_seed, &seed);
		(void) snprintf(name, sizeof(name), "seed %llu, followed", (unsigned long long) seed);
		unit_run_with(name, test_follower, &seed);
	}
	UNIT_RUN(test_gap_in_rows);
	return unit_end();
}
