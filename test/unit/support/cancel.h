/*
 * cancel.h
 *		Which messages a log may have a cancel effect for. Stored logs have it for ready messages too.
 */
#ifndef TEST_SUPPORT_CANCEL_H
#define TEST_SUPPORT_CANCEL_H

#include "core/state/state.h"

/* Does the message wait in a delay side queue, or is it unfinished in an ordinary partition, where nobody holds it? */
extern bool cancel_is_possible(QcState *st, uint64_t partition_id, uint64_t position);

#endif							/* TEST_SUPPORT_CANCEL_H */
