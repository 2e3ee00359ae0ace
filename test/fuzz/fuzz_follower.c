/*
 * fuzz_follower.c
 *		A follower gets WAL records with wrong content and valid checksums. It may refuse them, but
 *		must not crash: neither while it folds, nor in a checkpoint, a promotion or its next start.
 *
 * Each input runs on a copy of one standby of a simulated cluster (sim_cluster.h). The first byte
 * chooses one of the records that the standby has still to replay, and the other bytes replace its
 * body. If the first byte has the bit INVENT, they seed an entry of random effects instead.
 */
#include "fuzz.h"

#include "sample.h"
#include "sim_cluster.h"
#include "sim_random.h"
#include "staging.h"

#include <stdlib.h>

#define RECORDS 24				/* that the standby has still to replay */
#define INVENT	0x80
#define EFFECTS_MAX 6
#define SPARE	97				/* plus QC_SIDE_*: further partitions of queue 1 */

static Cluster *cluster;
static Node *standby;
static uint64_t lease;			/* the id of one that the standby knows */

/* Give queue 1 a second group, an empty partition, a dead letter and delayed messages. */
static void
furnish(Node *leader)
{
	QcGroupCreate group = {.group = QC_DEFAULT_GROUP + 1, .queue = 1, .name = {(const uint8_t *) "g", 1}};

	for (uint8_t side = QC_SIDE_NONE; side <= QC_SIDE_DELAY; side++)
	{
		QcPartitionCreate create = {SPARE + side, 1, side, QC_DEFAULT_GROUP, {(const uint8_t *) "abc" + side, 1}};

		stage_effect(QC_EFFECT_PARTITION_CREATE, &create, NULL, 0, 0);
	}
	work_commit_staged(leader);
	stage_push(SPARE + QC_SIDE_DELAY, 1, 0, 3, 16);
	staged[0].kind = QC_OP_DELAY;
	staged[0].delay = (QcDelay) {.partition = CLUSTER_PARTITION(1), .due = cluster->w->now + 60 * QC_SECOND};
	stage_dead(SPARE + QC_SIDE_DEAD, 1, 0);
	work_commit_staged(leader);
	stage_effect(QC_EFFECT_GROUP_CREATE, &group, NULL, 0, 0);
	work_commit_staged(leader);
}

/* Let the leader work, back it up, and give the backup some more WAL. */
static void
set_up(void)
{
	SimWorld   *w = sim_world_new(1);
	Node	   *leader;

	w->config = (SimConfig) {.joint = 40, .several = 40, .rollback = 10, .dedup = 50};
	cluster = sim_cluster_new(w, false);
	cluster->unjudged = true;
	leader = cluster->leader;
	standby = &cluster->nodes[1];
	while (cluster->ntxns < 12 || leader->m.st->leases.head == 0)
		work_step(leader);
	work_quiesce(leader);
	furnish(leader);
	work_quiesce(leader);
	lease = leader->m.st->leases.head == 0 ? 0 : QC_AT(leader->m.st, QcLease, leader->m.st->leases.head)->id;
	node_copy(standby, leader);
	w->config.catalog = 20;
	while (leader->flushed < standby->end + RECORDS / 2)
		work_step(leader);
	node_crash(leader, true);
	node_boot(leader);
	node_start(leader);
	while (leader->flushed < standby->end + RECORDS)
		work_step(leader);
	FUZZ_CHECK(wal_stream(standby, leader, standby->end + RECORDS) && !sim_world_failed(w));
}

static void
repair_record(const uint8_t *record, size_t size)
{
	qc_store_u64((uint8_t *) (uintptr_t) record + 4, qc_digest(record + 12, size - 12));
}

/* Give all records in a body the right checksums. */
static void
repair_body(uint8_t *body, size_t len)
{
	QcWalEntry	entry;
	const uint8_t *record;
	uint64_t	log;
	uint32_t	size;

	if (qc_wal_entry_decode(body, len, &entry, NULL) != QC_OK || entry.nparts == 0)
		return;
	if (entry.solo)
		repair_record(entry.parts.at, qc_reader_left(&entry.parts));
	while (!entry.solo && qc_wal_part_get(&entry.parts, &log, &record, &size, NULL) == QC_OK)
		repair_record(record, size);
}

/* Draw the value of a field: mostly a small number or an id that exists, and else an extreme. */
static uint64_t
invent_number(uint64_t *r, const char *field, size_t size)
{
	static const uint64_t edges[] = {1000, INT32_MAX, UINT32_MAX, INT64_MAX, UINT64_MAX - 1, UINT64_MAX};
	uint8_t		byte = (uint8_t) sim_random(r);

	if (byte >= 235)
		return edges[byte % 6];
	if (byte < 220 && (strstr(field, "partition") != NULL || strcmp(field, "side") == 0) && size == 8)
		return byte >= 120 ? SPARE + byte % 8 : field[0] == 's' ? SPARE + 1 + byte % 2 : CLUSTER_PARTITION(1);
	if (byte < 180 && (strcmp(field, "queue") == 0 || strcmp(field, "group") == 0))
		return field[0] == 'q' ? 1 : QC_DEFAULT_GROUP + byte % 2;
	if (byte < 128 && strcmp(field, "lease") == 0)
		return lease;
	return byte % (byte < 192 ? 5 : 28);
}

#define NUMBER(field) f.field = invent_number(r, #field, sizeof(f.field));
#define STRING(field) f.field = (QcStr) {(const uint8_t *) "1", (uint8_t) sim_random(r) % 2};
#define EFFECT(number, NAME, name, Struct, travel, fields, items) \
	if (kind == QC_EFFECT_##NAME) \
	{ \
		Struct		f = {0}; \
		fields \
		qc_effect_put(w, kind, &f, nitems); \
	} \
	for (uint32_t i = 0; kind == QC_EFFECT_##NAME && i < nitems; i++) \
	{ \
		Struct##Item f = {.unused_ = 0}; \
		items \
		qc_effect_put_item(w, kind, &f); \
	}

/* Encode a random effect that is well-formed. */
static void
invent_effect(uint64_t *r, QcWriter *w)
{
	const QcEffectKind *at = sample_kinds;
	QcEffectKind kind;
	uint32_t	nitems;

	for (uint8_t n = (uint8_t) sim_random(r); n > 0; n--)
		at = at[1] == QC_EFFECT_KIND_END ? sample_kinds : at + 1;
	kind = *at;
	nitems = (uint8_t) sim_random(r) % (qc_effect_item_size(kind) > 0 ? 3 : 1);
	QC_EFFECT_LIST(EFFECT, NUMBER, NUMBER, NUMBER, NUMBER, NUMBER, STRING)
}

/* Encode the body of an entry with the seq of `wal`, and random effects. A joint one has committed. */
static void
invent_body(QcWalEntry wal, uint64_t *r, bool joint, QcWriter *body)
{
	uint8_t		record[4096];
	uint64_t	log = 0;
	uint32_t	n = 1 + (uint8_t) sim_random(r) % EFFECTS_MAX;
	QcWriter	w;

	wal.flags = QC_ENTRY_CARRIED;
	wal.directory = cluster->leader->m.st->directory_id;
	wal.xid = joint ? cluster->txns[1].xid : 0;
	wal.nparts = 1;
	wal.solo = false;
	qc_writer_init(&w, record + QC_RECORD_HEADER_SIZE, sizeof(record) - QC_RECORD_HEADER_SIZE);
	qc_entry_put_head(&w, joint ? QC_ENTRY_CARRIED : 0, 0, wal.xid, &log, 1, n);
	while (n-- > 0)
		invent_effect(r, &w);
	qc_record_seal_entry(record, w.len, wal.seq, 1, wal.epoch, cluster->w->now);
	qc_wal_entry_put(body, &wal);
	qc_wal_part_put_head(body, log, (uint32_t) (QC_RECORD_HEADER_SIZE + w.len));
	qc_put_bytes(body, record, QC_RECORD_HEADER_SIZE + w.len);
}

/* Fold, take a checkpoint, perhaps start again, and take over. An error only ends the run. */
static void
follow(Node *node, bool restart)
{
	QcStatus	status;

	node_boot(node);
	node_start(node);
	wal_redo(node, node->end);
	FUZZ_CHECK(node_alive(node));
	status = node_fold(node, UINT64_MAX);
	FUZZ_CHECK(status == QC_END || (status != QC_OK && node->err.code == status && node->err.file[0] != '\0'));
	if (status == QC_END)
		node_checkpoint(node);
	if (restart)
	{
		node_crash(node, false);
		node_boot(node);
		node_start(node);
		status = node_alive(node) ? node_fold(node, UINT64_MAX) : QC_DAMAGED;
	}
	if (status != QC_END)
		return;
	node_end_redo(node);
	(void) node_take_over(node);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static uint8_t body[FUZZ_INPUT_MAX];
	Node	   *node;
	WalRecord	record;
	uint32_t	nrecords;
	uint64_t	r = qc_digest(data, size);
	QcWriter	w;

	if (cluster == NULL)
		set_up();
	if (size < 2 || size > sizeof(body))
		return 0;
	record = *standby->wal[standby->min_recovery + 1 + data[0] % INVENT % RECORDS];
	if (record.len == 0)
		return 0;
	qc_writer_init(&w, body, sizeof(body));
	if (data[0] & INVENT)
		invent_body(record.decoded, &r, r % 2 == 0, &w);
	else
		qc_put_bytes(&w, data + 1, size - 1);
	repair_body(body, w.len);
	record.body = body;
	record.len = (uint32_t) w.len;
	nrecords = cluster->nrecords;
	node = &cluster->nodes[2];
	cluster->w->random = cluster->ntimelines = 1;
	cluster->w->failure[0] = '\0';
	node_copy(node, standby);
	node->wal[record.lsn] = &record;

	/* Later records often conflict with this one, and would keep the run from a promotion. */
	if (sim_random_bool(&r))
		node->end = node->flushed = record.lsn;
	follow(node, sim_random_bool(&r));
	node_set_disk(node, NULL);
	wal_free_records(cluster, nrecords);
	return 0;
}

#ifndef FUZZ_LIBFUZZER
/* The seeds are the true bodies, and an invented entry in the place of each true one. */
static void
add_seeds(void)
{
	static uint8_t buf[FUZZ_INPUT_MAX];

	set_up();
	for (uint8_t i = 0; i < RECORDS; i++)
	{
		const WalRecord *record = standby->wal[standby->min_recovery + 1 + i];

		if (record->len == 0)
			continue;
		buf[0] = i;
		memcpy(buf + 1, record->body, record->len);
		fuzz_seed(buf, 1 + record->len);
		buf[0] |= INVENT;
		if (record->kind == QC_WAL_ENTRY && record->decoded.replicated)
			fuzz_seed(buf, 1 + record->len);
	}
}

int
main(int argc, char **argv)
{
	return fuzz_main(argc, argv, "follower", 1200, LLVMFuzzerTestOneInput, add_seeds);
}
#endif
