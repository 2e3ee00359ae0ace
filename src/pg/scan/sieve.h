/*
 * sieve.h
 *		Ruling a JSON payload out by its bytes, which costs far less than parsing it.
 *
 * A sieve has texts that each wanted payload contains. It passes a payload whenever the bytes leave a doubt,
 * so the caller still tests the real condition. It lives in the memory context in which it is filled.
 */
#ifndef QLOG_SCAN_SIEVE_H
#define QLOG_SCAN_SIEVE_H

#include "pg/scan/backlog_notes.h"

#include "nodes/pg_list.h"
#include "utils/jsonb.h"

/* A sieve that is zeroed passes all payloads. */
typedef struct QlogSieve
{
	List	   *needles;
} QlogSieve;

/* Want a field of this name, at any depth, for which ->> gives one of these texts, or with `integers` one of these numbers. */
extern void qlog_sieve_want_field(QlogSieve *sieve, const char *name, QlogChoice values, bool integers);

/* Want a payload, or a part of one, that contains this value in the sense of @>. */
extern void qlog_sieve_want_contained(QlogSieve *sieve, Jsonb *contained);

/* Is the message certainly not wanted? This is never said of a binary one. */
extern bool qlog_sieve_rules_out(const QlogSieve *sieve, const QcMessage *message);

#endif							/* QLOG_SCAN_SIEVE_H */
