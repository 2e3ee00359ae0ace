/*
 * reunion.h
 *		Letting the messages of a failed batch come together once more, for the reads of pgmq.
 *
 * Under a retry limit, the messages of a failed batch come alone (attempt.h). But one failure may be a mere crash of the
 * reader, and a reader on a timer would then need a run for each message. So they first come together once more, without
 * other messages. If this *reunion* fails too, the next delivery repeats its number. Each message thus keeps all the
 * attempts at which it is alone.
 *
 * The pop decides both, and its deliver effect has the number, so a replay needs neither rule. A restart forgets a reunion,
 * which then counts. The caller holds the state lock.
 */
#ifndef QC_DELIVERY_REUNION_H
#define QC_DELIVERY_REUNION_H

#include "core/state/state.h"

/* QcFlight.reunion is 0 at first, then the number of the reunion's attempt (1 or 2), and at last this value. */
#define QC_REUNION_OVER 3

/* Is the flight's next delivery a reunion? If it is leased, the question is about that delivery, until it is noted. */
static inline bool
qc_reunion_is_due(const QcOptions *options, const QcFlight *flight)
{
	uint32_t	counted = flight->attempt - (flight->state == QC_FLIGHT_LEASED ? 1u : 0u);

	/* Conflicts and halves have rules of their own. */
	if (flight->alone != 1 || flight->cause == QC_DEAD_LASTING || options->value[QC_OPT_RETRY_IN_HALVES] != 0)
		return false;

	/* It has failed just once, and the failure of the reunion cannot exhaust it. */
	return flight->reunion == 0 && counted + flight->spared == 1 && counted < options->value[QC_OPT_RETRY_LIMIT];
}

/* Note that a leased flight, whose reunion is due, has been returned together with others. */
static inline void
qc_reunion_note(QcFlight *flight)
{
	flight->reunion = flight->attempt == 1 ? 1 : 2;
}

/* Return the number of a flight's next delivery. */
static inline uint32_t
qc_reunion_next_attempt(const QcFlight *flight)
{
	bool		has_counted = flight->reunion != 0 && flight->reunion != QC_REUNION_OVER && flight->reunion == flight->attempt;

	return has_counted ? flight->attempt : flight->attempt + 1;
}

#endif							/* QC_DELIVERY_REUNION_H */
