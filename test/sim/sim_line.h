/*
 * sim_line.h
 *		Several servers and timelines: who replays whose WAL, and what each of them must have when it opens.
 *
 * A server here has no processes: its calls of the core follow one another.  What is simulated is what lies between servers.  The WAL is
 * a tree of timelines; a server stands at a point of one.  A primary logs joint and queue-only pushes, guards and checkpoints; a standby
 * replays to any point, into its stash; it is promoted there.	A server that died, or was shut down, starts again, or follows any
 * timeline that has its WAL, as it is; otherwise it becomes a copy of another.  A backup is replayed to any point of any timeline.
 *
 *	 sim_line.c		WAL, servers and what they do, recovery
 *	 sim_line_run.c	what happens to them, and the oracle
 */
#ifndef SIM_LINE_H
#define SIM_LINE_H

#include "../unit/support/recovery.h"
#include "sim_world.h"

#include "core/base/error.h"
#include "core/commit/ring.h"
#include "core/recover/recover.h"
#include "core/state/state.h"

#define LINE_NODES		4		/* the last one is a backup that nobody starts; copies of it are */
#define LINE_TIMELINES	24
#define LINE_TXNS		600
#define LINE_QUEUES		3		/* joint work goes to the first two */
#define LINE_SNAPSHOTS	2
#define LINE_STEP		10		/* between the LSNs of records */

typedef struct LineRecord
{
	uint64_t	lsn;
	uint32_t	kind;			/* QcWalKind, 0 = a commit */
	uint32_t	txn;
	uint64_t	xid;
	uint8_t    *body;
	uint32_t	len;
} LineRecord;

typedef struct LineTimeline
{
	uint32_t	parent;			/* 0 = none */
	uint64_t	fork;
	uint64_t	end;
	uint32_t	count;
	uint32_t	cap;
	LineRecord *records;
} LineTimeline;

/* A transaction: messages of one partition. */
typedef struct LineTxn
{
	uint32_t	queue;
	uint32_t	count;
	bool		joint;
	uint32_t	timeline;		/* where it was done, and at which point of the WAL */
	uint64_t	lsn;
	uint32_t	seen;			/* messages, at the last look */
} LineTxn;

typedef enum LineRole
{
	LINE_DOWN,
	LINE_PRIMARY,
	LINE_STANDBY
} LineRole;

/* A checkpoint. */
typedef struct LineRows
{
	Rows		rows;
	uint64_t	mark;
	bool		there;
} LineRows;

typedef struct LineNode
{
	LineRole	role;
	uint32_t	number;
	uint32_t	timeline;
	uint64_t	lsn;			/* of the WAL that it has */
	uint64_t	redo;			/* where redo begins */
	bool		copied;
	bool		followed;		/* it may have replayed the WAL of another server since it last
								 * opened */
	Hand		hand;			/* disk and files */
	uint8_t    *stash;
	size_t		stash_len;
	size_t		stash_cap;
	LineRows	store;
	LineRows	snapshots[LINE_SNAPSHOTS];	/* newest first */
	uint64_t	low_water;

	/* of a primary */
	void	   *block;
	void	   *ring_block;
	QcState    *st;
	QcRing	   *ring;
	uint64_t	next_xid;
	QcRecover	recover;
	QcError		err;
} LineNode;

typedef struct Line
{
	SimWorld   *w;
	bool		mixed;			/* queue-only work goes where joint work goes */
	uint32_t	ntimelines;		/* numbers from 1 on */
	LineTimeline timelines[LINE_TIMELINES + 1];
	LineNode	nodes[LINE_NODES];
	uint32_t	ntxns;
	LineTxn		txns[LINE_TXNS];
	uint32_t	refused;
} Line;

/* Called for a record. */
typedef void (*LineVisitor) (void *context, uint32_t timeline, const LineRecord *record);

/* The records of a timeline and its ancestors with an LSN in (from, to], in order. */
extern void line_visit(const Line *line, uint32_t timeline, uint64_t from, uint64_t to, LineVisitor visit,
					   void *context);

/* Is the point in the history of this timeline up to limit? */
extern bool line_has(const Line *line, uint32_t timeline, uint64_t limit, uint32_t of, uint64_t lsn);

/* A directory with its queues, known to every server there will be. */
extern void line_begin(Line *line, LineNode *node);
extern void line_end(LineNode *node);

/* *to is a copy of the server's files at this moment. */
extern void line_copy(LineNode *to, const LineNode *from);

/* The server dies; its machine too. */
extern void line_die(LineNode *node, bool power);

/* Replay, into the stash, up to a point of the timeline that it follows. */
extern void line_replay(Line *line, LineNode *node, uint32_t timeline, uint64_t to);

/* Open as the primary of the timeline, at the end of its WAL.	false = refused (node->err). */
extern bool line_open(Line *line, LineNode *node, uint32_t timeline);

/* What a primary does. */
extern void line_push(Line *line, LineNode *node, uint32_t queue, bool joint);
extern void line_guard(Line *line, LineNode *node);
extern void line_checkpoint(Line *line, LineNode *node, bool snapshot);

/* Shut down. */
extern void line_stop(Line *line, LineNode *node);

/* Scenario. */
extern bool sim_lineage(SimWorld *w);

#endif							/* SIM_LINE_H */
