/*
 * adoption.h
 *		The request to take over the data directory of another cluster.
 *
 * qlog_adopt() or the first start after pg_upgrade (handover.h) writes the request into the file
 * ADOPT, and the checkpointer carries it out (pg/worker/adopt.h). Because it is a file, an adoption
 * goes on after a crash. No lock is needed: the file is replaced atomically.
 *
 * The file has the u64 system identifier; for databases, then roles, a u32 count and as many pairs
 * of u32 OIDs (old, new); and a u64 checksum.
 */
#ifndef QLOG_FILES_ADOPTION_H
#define QLOG_FILES_ADOPTION_H

#include "postgres.h"

#include "core/dir/dir.h"

#define QLOG_OID_MAP_MAX 10000

/* The OIDs of the old cluster that have other values in this one. */
typedef struct QlogOidMap
{
	uint32		n;
	Oid			from[QLOG_OID_MAP_MAX];
	Oid			to[QLOG_OID_MAP_MAX];
} QlogOidMap;

/* A request. It is too large for the stack. */
typedef struct QlogAdoption
{
	uint64		system;			/* the identifier of the cluster that adopts */
	QlogOidMap	databases;
	QlogOidMap	roles;
} QlogAdoption;

/* Translate an OID. One that the map does not list stays as it is. */
extern Oid	qlog_oid_map(const QlogOidMap *map, Oid old);

/* Does this error of a refused start say that the directory belongs to another cluster? */
extern bool qlog_adoption_helps(const QcError *refused);

/* Write the request durably. */
extern QcStatus qlog_adoption_write(const QcIo *io, const QlogAdoption *adoption, QcError *err);

/* Read the request. Returns QC_MISSING if there is none, or QC_DAMAGED. */
extern QcStatus qlog_adoption_read(QlogAdoption *adoption, QcError *err);

/* Remove the request durably. */
extern QcStatus qlog_adoption_remove(QcError *err);

#endif							/* QLOG_FILES_ADOPTION_H */
