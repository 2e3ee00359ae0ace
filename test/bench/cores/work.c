/*
 * work.c
 *		The clients of work.h. Their holds mirror those of src/pg/commit and src/pg/message.
 *
 * Queue q has the log q and the default partition q.
 */
#include "work.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/apply/apply.h"
#include "core/checkpoint/rows.h"
#include "core/commit/errand.h"
#include "core/delivery/lease.h"
#include "core/delivery/pop.h"
#include "core/state/index.h"
#include "core/state/wait.h"

#define SEGMENT		(1024u << 20)
#define RING_BYTES	(16u << 20)
#define PAYLOAD		200
#define EFFECT_MAX	128

/* The private memory of one backend. */
typedef struct Client
{
	_Alignas(64) uint32_t number;
	uint32_t	step;
	bool		waiting;		/* for a leader, or for its errand */
	bool		posted;			/* it has an errand to collect */
	uint64_t	queue;
	uint64_t	last_partition;
	uint64_t	lease;
	int64_t		now;
	QcRun		run;			/* the popped message */
	QcPlan		plan;			/* the push or the ack */
	QcSmallPlan deliver;
	QcSmallPlan commit;
	uint8_t		buffers[2][QC_SMALL_BUFFER(EFFECT_MAX)];
	QcRef		group[WORK_GROUP];	/* the entries that it settles as the leader */
	size_t		used;
				_Alignas(16) uint8_t arena[8192];
} Client;

typedef void (*Action) (Client *c);

/* One hold of the state lock, and the work before and after it. */
typedef struct Step
{
	Action		before;
	Action		hold;
	Action		after;
} Step;

QcState    *work_state;
QcRing	   *work_ring;
uint64_t	work_bytes;
uint64_t	work_writes;

static Client clients[WORK_CLIENTS + 1];	/* the last one prepares the rounds */
static QcFiles files;
static QcErrands *errands;

/* The driver's own data. It has its own cache lines, which no hold touches. */
static struct
{
	_Alignas(64) const Step *steps;
	uint32_t	nsteps;
	uint32_t	queues;
	uint64_t	ticks;
	uint32_t	done;			/* operations of this round */
	uint32_t	batch;			/* errands served in one hold, or 0 if none is posted */
	bool		unstocked;		/* pushes take their credit under the lock */
	uint32_t	nwaiting;
	Client	   *waiting[WORK_GROUP];
}			driver;

static void
must(QcStatus status, const QcError *err)
{
	if (status == QC_OK)
		return;
	fprintf(stderr, "status %d: %s\n", (int) status, status == QC_BUSY ? "no room" : err->text);
	exit(1);
}

static int
null_open(void *context, const char *path, int flags, QcHandle *handle)
{
	(void) context, (void) path, (void) flags;
	*handle = 0;
	return 0;
}

static void
null_close(void *context, QcHandle handle)
{
	(void) context, (void) handle;
}

static int
null_write(void *context, QcHandle handle, const QcIoSlice *slices, int nslices, uint64_t position)
{
	(void) context, (void) handle, (void) slices, (void) nslices, (void) position;
	work_writes++;
	return 0;
}

static void *
arena_alloc(void *context, size_t size)
{
	Client	   *c = context;
	void	   *memory = c->arena + c->used;

	c->used += (size + 15) / 16 * 16;
	return c->used <= sizeof(c->arena) ? memory : NULL;
}

static void
build(Client *c, const QcOp *op)
{
	QcError		err;

	c->used = 0;
	must(qc_plan_build(&c->plan, op, 1, 0, 0, SEGMENT, arena_alloc, c, &err), &err);
}

/* Build the plan of one effect that has at most one item. */
static void
build_effect(Client *c, QcEffectKind kind, const void *fixed, const void *item)
{
	QcWriter	w;

	qc_writer_init(&w, c->buffers[0], EFFECT_MAX);
	qc_effect_put(&w, kind, fixed, item != NULL);
	if (item != NULL)
		qc_effect_put_item(&w, kind, item);
	build(c, &(QcOp) {.kind = QC_OP_EFFECT, .effect = w.buf, .effect_len = w.len});
}

static void
credit(QcPlan *plan)
{
	QcLack		lack;
	QcExtend	extend;
	QcError		err;

	must(qc_plan_credit(work_state, work_ring, plan, SEGMENT, &lack, &extend, &err), &err);
}

static void
sequence(Client *c, QcPlan *plan)
{
	assert(qc_plan_has_room(work_ring, plan));
	qc_plan_sequence(work_state, work_ring, plan, SEGMENT, c->now, c->now);
}

static void
fill(QcPlan *plan)
{
	QcError		err;

	must(qc_plan_fill(work_state, work_ring, plan, &files, &err), &err);
}

/* Callgrind counts the instructions inside this function. The last look is qlog_unlock_state's. */
static __attribute__((noinline))
void
work_held(Action action, Client *c)
{
	action(c);
	assert(work_state->wakes.head == 0 && work_state->alarm == 0);
}

static void
hold(Serial kind, Action action, Client *c)
{
	probe_begin(kind);
	work_held(action, c);
	probe_end(kind);
}

/* ---- group commit and checkpoints ---- */

/* Write the ring out and call it durable. */
static void
flush(void)
{
	QcDirtyFile dirty[WORK_CLIENTS + 1];
	QcError		err;
	uint64_t	seq;
	bool		more;

	must(qc_ring_write(work_state, work_ring, &files, &err), &err);
	(void) qc_ring_take_dirty(work_state, work_ring, dirty, WORK_CLIENTS + 1, &seq, &more);
	qc_ring_publish(work_ring, seq);
}

static void
settle_group(Client *c)
{
	for (int i = 0; i < WORK_GROUP; i++)
		qc_settle(work_state, QC_AT(work_state, QcUnsettled, c->group[i]), true, 0, c->now);
}

/* Fill the entry and wait for a leader. The client that completes a group leads it. */
static void
commit(Client *c)
{
	fill(&c->plan);
	c->waiting = true;
	driver.waiting[driver.nwaiting++] = c;
	if (driver.nwaiting < WORK_GROUP)
		return;
	probe_begin(SERIAL_WRITE);
	flush();
	probe_end(SERIAL_WRITE);
	for (int i = 0; i < WORK_GROUP; i++)
	{
		c->group[i] = driver.waiting[i]->plan.unsettled;
		driver.waiting[i]->waiting = false;
	}
	hold(SERIAL_SETTLE, settle_group, c);
	driver.nwaiting = 0;
	driver.done += WORK_GROUP;
}

/* Dump the changed rows. This also frees the objects that were deleted since the last dump. */
static void
checkpoint(Client *c)
{
	static uint8_t batch[1 << 20];
	QcWriter	w;
	QcError		err;

	(void) c;
	qc_writer_init(&w, batch, sizeof(batch));
	if (qc_rows_ahead(work_state, &w, 1 << 20, &err) != QC_END)
		abort();
}

/* ---- a push ---- */

/* Build the plan of one message. */
static void
push_build(Client *c)
{
	static const uint8_t data[PAYLOAD];
	QcMessage	message = {.data = data, .data_len = PAYLOAD};
	uint8_t		frame[PAYLOAD + 128];
	uint8_t		hash[QC_HASH_SIZE] = {0};
	QcWriter	w;
	QcOp		op = {.kind = QC_OP_PUSH, .partition = c->queue, .queue = c->queue, .log = c->queue,
		.count = 1, .frames = frame, .hashes = hash};

	qc_writer_init(&w, frame, sizeof(frame));
	qc_frame_put(&w, &message);
	op.frames_len = w.len;
	build(c, &op);
}

static void
plan_credit(Client *c)
{
	credit(&c->plan);
}

static void
plan_touch(Client *c)
{
	qc_plan_touch(work_ring, &c->plan);
}

static void
plan_sequence(Client *c)
{
	sequence(c, &c->plan);
}

static void
push_begin(Client *c)
{
	push_build(c);
	if (!driver.unstocked)
		(void) qc_plan_credit_from_stock(work_state, work_ring, &c->plan, &c->last_partition);
}

static const Step push_steps[] = {
	{push_begin, plan_credit, NULL},
	{plan_touch, plan_sequence, commit},
};

/* ---- a pop of one message, and its ack in a second transaction ---- */

static void
pop_build(Client *c)
{
	c->lease = qc_hash_id(driver.ticks);
	qc_plan_small(&c->deliver, c->buffers[0], EFFECT_MAX);
	qc_plan_small(&c->commit, c->buffers[1], EFFECT_MAX);
	c->deliver.plan.owner = c->number + 1;
	c->deliver.plan.needs.nflights = c->deliver.plan.needs.nleases = 1;
	qc_plan_touch(work_ring, &c->deliver.plan);
}

/* Find the leased message in the memory index. */
static void
pop_locate(Client *c)
{
	QcState    *st = work_state;
	QcFlight   *flight = QC_AT(st, QcFlight, qc_lease_by_id(st, c->lease)->flights.head);
	QcCursor   *cursor = QC_AT(st, QcCursor, flight->cursor);
	QcLocation	location;

	(void) qc_index_find(st, QC_AT(st, QcPartition, cursor->partition), flight->position, &cursor->hint, &location);
	flight->hint = cursor->hint;
}

/* Take credit for the delivery and for its commit, choose a message and lease it. */
static void
pop_deliver(Client *c)
{
	QcPopRequest request = {.queue = qc_queue_by_id(work_state, c->queue), .batch = 1, .max_partitions = 1};
	QcDeliver	deliver = {.lease = c->lease, .queue = c->queue, .lease_us = 60 * QC_SECOND};
	QcDeliverItem item = {.partition = c->queue, .count = 1, .attempt = 1};
	QcWriter	w = qc_plan_small_writer(&c->deliver);
	uint32_t	nruns;

	credit(&c->commit.plan);
	credit(&c->deliver.plan);
	request.group = qc_group_default(work_state, request.queue);
	if (qc_pop_choose(work_state, &request, &c->run, 1, &nruns) != 1)
		abort();
	item.first = c->run.first;
	qc_effect_put(&w, QC_EFFECT_DELIVER, &deliver, 1);
	qc_effect_put_item(&w, QC_EFFECT_DELIVER, &item);
	qc_plan_small_done(&c->deliver, &w, 1);
	sequence(c, &c->deliver.plan);
	pop_locate(c);
	qc_wait_popped(work_state, c->number, request.group, true);
}

static void
pop_fill(Client *c)
{
	fill(&c->deliver.plan);
}

static void
pop_commit(Client *c)
{
	QcWriter	w = qc_plan_small_writer(&c->commit);

	qc_effect_put(&w, QC_EFFECT_POP_COMMIT, &(QcPopCommit) {.lease = c->lease}, 0);
	qc_plan_small_done(&c->commit, &w, 1);
	sequence(c, &c->commit.plan);
}

static void
pop_commit_fill(Client *c)
{
	fill(&c->commit.plan);
}

static void
ack_look(Client *c)
{
	if (qc_lease_count(work_state, qc_lease_by_id(work_state, c->lease), c->queue, c->run.first, 1) != 1)
		abort();
}

static void
ack_build(Client *c)
{
	QcAckItem	item = {.partition = c->queue, .first = c->run.first, .count = 1};

	build_effect(c, QC_EFFECT_ACK, &(QcAck) {.lease = c->lease}, &item);
}

static void
ack_credit(Client *c)
{
	ack_look(c);
	qc_lease_pin(work_state, qc_lease_by_id(work_state, c->lease), QC_PIN_CREDITED);
	credit(&c->plan);
}

static const Step pop_steps[] = {
	{pop_build, pop_deliver, pop_fill},
	{NULL, pop_commit, pop_commit_fill},
	{NULL, ack_look, NULL},
	{ack_build, ack_credit, NULL},
	{plan_touch, plan_sequence, commit},
};

/* ---- the driver's side ---- */

/* Log and settle the client's plan, unobserved. */
static void
log_aside(Client *c)
{
	c->now = (int64_t) ++driver.ticks;
	credit(&c->plan);
	sequence(c, &c->plan);
	fill(&c->plan);
	qc_settle(work_state, QC_AT(work_state, QcUnsettled, c->plan.unsettled), true, 0, c->now);
}

static void
create_queue(uint64_t id)
{
	QcQueueCreate create = {.queue = id, .log = id, .default_partition = id};
	char		name[24];

	create.name.bytes = create.options.bytes = (const uint8_t *) name;
	create.name.len = (uint16_t) snprintf(name, sizeof(name), "q%u", (unsigned) id);
	build_effect(&clients[WORK_CLIENTS], QC_EFFECT_QUEUE_CREATE, &create, NULL);
	log_aside(&clients[WORK_CLIENTS]);
}

void
work_init(const char *load, uint32_t queues)
{
	static const QcIo io = {.open = null_open, .close = null_close, .write = null_write};
	static QcLayout layout;
	QcStateConfig config = {.state_bytes = 16 << 20, .index_bytes = 1 << 20, .max_waiters = WORK_CLIENTS};
	uint64_t	state_bytes = qc_state_size(&config);
	bool		pops = strcmp(load, "pop") == 0;
	uint8_t    *block;

	assert(queues >= 1 && queues <= WORK_CLIENTS);
	work_bytes = (state_bytes + sizeof(QcErrands) + qc_ring_block_size(RING_BYTES) + 4095) / 4096 * 4096;
	block = memset(aligned_alloc(4096, work_bytes), 1, work_bytes);
	work_state = qc_state_init(block, &config);
	work_ring = qc_ring_init(block + state_bytes, RING_BYTES, 0);
	errands = memset(block + work_bytes - sizeof(QcErrands), 0, sizeof(QcErrands));
	(void) sscanf(load, "%*[a-z]%u", &driver.batch);
	driver.unstocked = strstr(load, "unstocked") != NULL;
	qc_files_init(&files, &io, layout);
	driver.queues = queues;
	driver.steps = pops ? pop_steps : push_steps;
	driver.nsteps = (pops ? sizeof(pop_steps) : sizeof(push_steps)) / sizeof(Step);
	for (uint32_t q = 0; q <= queues; q++)
		(void) qc_log_add(work_state, q, 1, QC_FILE_HEADER_SIZE, SEGMENT, false);
	for (uint32_t q = 1; q <= queues; q++)
		create_queue(q);
	for (uint32_t i = 0; i < WORK_CLIENTS; i++)
	{
		clients[i].number = i;
		clients[i].queue = 1 + i * queues / WORK_CLIENTS;
	}
}

void
work_begin_round(void)
{
	Client	   *c = &clients[WORK_CLIENTS];
	uint64_t	writes = work_writes;

	driver.done = 0;
	if (driver.steps != pop_steps)
		return;
	for (c->queue = 1; c->queue <= driver.queues; c->queue++)
	{
		const QcGroup *group = qc_group_default(work_state, qc_queue_by_id(work_state, c->queue));

		/* A client completes at most one operation in each group. */
		while (group->nready < 3 * WORK_ROUND / driver.queues)
		{
			push_build(c);
			log_aside(c);
		}
	}
	flush();
	work_writes = writes;
}

uint32_t
work_choose(uint32_t thread, uint32_t threads)
{
	assert(WORK_CLIENTS / threads >= WORK_GROUP);
	for (;;)
	{
		uint32_t	client = (uint32_t) (qc_hash_id(++driver.ticks) >> 20) % WORK_CLIENTS;

		if (client % threads == thread && !clients[client].waiting)
			return client;
	}
}

static void
errands_serve(Client *c)
{
	qc_errands_serve(errands, qc_errands_take(errands), work_state, work_ring, SEGMENT, c->now, c->now);
}

/* Post the client's hold as an errand. The client that completes a batch serves it. */
static void
errand_post(Client *c)
{
	uint64_t	posted;

	if (qc_errand_post(errands, c->number, &c->plan) != c->number)
		abort();
	c->posted = c->waiting = true;
	posted = errands->posted;
	if ((uint32_t) __builtin_popcountll(posted) < driver.batch)
		return;
	hold(SERIAL_CLIENT, errands_serve, c);
	for (; posted != 0; posted &= posted - 1)
		clients[__builtin_ctzll(posted)].waiting = false;
}

bool
work_step(uint32_t client)
{
	Client	   *c = &clients[client];
	const Step *step = &driver.steps[c->step];

	c->now = (int64_t) driver.ticks;
	if (step->before != NULL && !c->posted)
		step->before(c);
	if (step->hold == plan_credit)
	{
		if (!c->plan.credited)
			hold(SERIAL_CLIENT, plan_credit, c);
	}
	else if (driver.batch == 0)
		hold(SERIAL_CLIENT, step->hold, c);
	else if (!c->posted)
	{
		errand_post(c);
		return true;
	}
	else if (!qc_errand_collect(errands, client, work_ring, &c->plan))
		abort();
	c->posted = false;
	c->step = (c->step + 1) % driver.nsteps;
	if (step->after != NULL)
		step->after(c);
	if (driver.done < WORK_ROUND)
		return true;
	hold(SERIAL_CHECKPOINT, checkpoint, c);
	return false;
}
