/*
 * sleeper.h
 *		The rows of one sleeper, and loading a checkpoint that has more partitions than fit.
 */
#ifndef QC_CHECKPOINT_SLEEPER_H
#define QC_CHECKPOINT_SLEEPER_H

#include "core/checkpoint/evict.h"

#define QC_SLEEPER_BYTES	9216	/* enough for the rows of any plain partition */

/* Append the stored rows of a partition and of its cursors to `rows`. No lock is held. */
extern QcStatus qc_sleeper_read(const QcSleepHost *host, uint64_t id, QcWriter *rows, QcError *err);

/*
 * Make a sleeper resident from its present rows. Returns QC_FULL or QC_DAMAGED without a change.
 * Needs the exclusive state lock.
 */
extern QcStatus qc_sleeper_install(QcState *st, uint64_t id, QcReader rows, QcUrgency urgency, QcError *err);

/* Before the first row is loaded: the store has so many deltas. They count as the checkpoints since the start. */
extern void qc_sleeper_expect_deltas(QcState *st, uint32_t unfolded);

/*
 * These take the place of qc_rows_load_unlinked and qc_rows_loaded for a state that has a QcSleepHost. Every
 * plain partition with a name row begins asleep, unless a delta changes its rows. The first is a QcRowVisitor whose context is the state.
 */
extern QcStatus qc_sleeper_load(void *state, const uint8_t *key, size_t key_len, const uint8_t *value,
								size_t value_len, QcError *err);
extern QcStatus qc_sleeper_loaded(QcState *st, int64_t now, int64_t monotonic, QcError *err);

#endif							/* QC_CHECKPOINT_SLEEPER_H */
