/*
 * moments.c
 *		The ring of moments (moments.h).
 */
#include "pg/shared/moments.h"

#include "access/xact.h"
#include "lib/qunique.h"
#include "storage/spin.h"
#include "utils/builtins.h"
#include "utils/snapmgr.h"

#include "pg/shared/shmem.h"

#define MOMENTS 16384
#define RUNNING_BITS 19			/* enough to count all sessions and prepared transactions */

/* Note n is at n modulo the size. Both arrays ascend with n. */
typedef struct Moments
{
	slock_t		lock;
	uint64		count;			/* notes ever written */
	uint64		moments[MOMENTS];
	uint64		seqs[MOMENTS];
} Moments;

static Moments *ring;

Size
qlog_moments_size(void)
{
	return sizeof(Moments);
}

void
qlog_moments_init(void *block, bool fresh)
{
	ring = block;
	if (!fresh)
		return;
	SpinLockInit(&ring->lock);
	ring->count = 0;
}

/* The end of a transaction either raises xmax, or leaves one transaction fewer running below it. Both raise this number. */
static uint64
moments_of(Snapshot snapshot)
{
	uint64		next = U64FromFullTransactionId(ReadNextFullTransactionId());
	uint64		xmax = next - ((TransactionId) next - snapshot->xmax);
	TransactionId own = GetTopTransactionIdIfAny();
	TransactionId *running = palloc((snapshot->xcnt + 1) * sizeof(TransactionId));
	size_t		n;

	/* A snapshot leaves out its own transaction, and may list one twice that is being prepared. */
	for (n = 0; n < snapshot->xcnt; n++)
		running[n] = snapshot->xip[n];
	if (TransactionIdIsValid(own) && TransactionIdPrecedes(own, snapshot->xmax))
		running[n++] = own;
	qsort(running, n, sizeof(TransactionId), xidComparator);
	n = qunique(running, n, sizeof(TransactionId), xidComparator);
	pfree(running);
	return (xmax << RUNNING_BITS) - n;
}

void
qlog_moments_note(void)
{
	uint64		now = moments_of(GetLatestSnapshot());

	SpinLockAcquire(&ring->lock);
	if (ring->count == 0 || now > ring->moments[(ring->count - 1) % MOMENTS])
	{
		ring->moments[ring->count % MOMENTS] = now;
		ring->seqs[ring->count++ % MOMENTS] = *(volatile uint64 *) &qlog_state->seq;
	}
	SpinLockRelease(&ring->lock);
}

uint64
qlog_moments_last_seq(Snapshot snapshot, bool *forgotten)
{
	uint64		moment = moments_of(snapshot);
	uint64		seq = PG_UINT64_MAX;
	uint64		oldest;
	uint64		low;

	SpinLockAcquire(&ring->lock);
	low = oldest = ring->count - Min(ring->count, MOMENTS);
	for (uint64 high = ring->count; low < high;)
	{
		uint64		middle = (low + high) / 2;

		if (ring->moments[middle % MOMENTS] <= moment)
			low = middle + 1;
		else
		{
			high = middle;
			seq = ring->seqs[middle % MOMENTS];
		}
	}
	SpinLockRelease(&ring->lock);
	*forgotten = oldest > 0 && low == oldest;
	return seq;
}
