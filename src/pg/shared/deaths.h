/*
 * deaths.h
 *		The deaths that no consumer has caused by an answer, and that none has reported yet.
 *
 * For each consumer group, a slot has the range of its dead letters in which these lie. One runner at a time claims
 * the start of the range, and confirms it once it has reported the letters. Otherwise the claim lapses.
 *
 * Nothing here is stored. All functions need the state lock, exclusively.
 */
#ifndef QLOG_SHARED_DEATHS_H
#define QLOG_SHARED_DEATHS_H

#include "postgres.h"

#include "core/state/state.h"

#define QLOG_DEATH_GROUPS_MAX 1024
#define QLOG_CLAIM_LETTERS 16	/* A runner reads their payloads with one statement. */

/* The slot of one consumer group. */
typedef struct QlogGroupDeaths
{
	uint64		queue;
	uint64		group_hash;		/* of its name, because a seek gives a group another id */
	uint64		side;			/* the side queue of its dead letters, or 0 */
	uint64		first;			/* positions there */
	uint64		end;
	uint64		dropped;		/* deaths without a letter */
	int64		noted_at;		/* of the last death; both times are monotonic */
	int64		claimed_until;
} QlogGroupDeaths;

/* The first ngroups slots are in use, in no order. */
typedef struct QlogDeaths
{
	uint32		ngroups;
	QlogGroupDeaths groups[QLOG_DEATH_GROUPS_MAX];
} QlogDeaths;

/* Note that so many messages have just died. They are the last letters of the side queue, unless that is 0. */
extern void qlog_deaths_note(uint64 queue_id, uint64 group_id, uint64 side_id, uint32 count);

/* Claim the group's next deaths, and describe them in *claim. Returns false if there are none, or they are claimed. */
extern bool qlog_deaths_claim(const QcGroup *group, QlogGroupDeaths *claim);

/* The letters below this position have been reported. */
extern void qlog_deaths_confirm(const QcGroup *group, uint64 side_id, uint64 end);

#endif							/* QLOG_SHARED_DEATHS_H */
