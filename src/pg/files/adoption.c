/*
 * adoption.c
 *		The file ADOPT (adoption.h).
 */
#include "pg/files/adoption.h"

#include "pg/files/io.h"

#include "core/dir/whole_file.h"
#include "core/format/record.h"

#define FILE_MAX (8 + 2 * (4 + 8 * QLOG_OID_MAP_MAX) + 8)

Oid
qlog_oid_map(const QlogOidMap *map, Oid old)
{
	for (uint32 i = 0; i < map->n; i++)
		if (map->from[i] == old)
			return map->to[i];
	return old;
}

bool
qlog_adoption_helps(const QcError *refused)
{
	return refused->code == QC_FOREIGN && strcmp(refused->file, "IDENTITY") == 0;
}

static void
adoption_put_map(QcWriter *w, const QlogOidMap *map)
{
	qc_put_u32(w, map->n);
	for (uint32 i = 0; i < map->n; i++)
	{
		qc_put_u32(w, map->from[i]);
		qc_put_u32(w, map->to[i]);
	}
}

/* Decode a map, or mark the reader as bad. */
static void
adoption_get_map(QcReader *r, QlogOidMap *map)
{
	map->n = qc_get_u32(r);
	r->bad |= map->n > QLOG_OID_MAP_MAX;
	for (uint32 i = 0; i < map->n && !r->bad; i++)
	{
		map->from[i] = qc_get_u32(r);
		map->to[i] = qc_get_u32(r);
	}
}

QcStatus
qlog_adoption_write(const QcIo *io, const QlogAdoption *adoption, QcError *err)
{
	uint8	   *bytes = palloc(FILE_MAX);
	QcWriter	w;
	QcStatus	status;

	qc_writer_init(&w, bytes, FILE_MAX);
	qc_put_u64(&w, adoption->system);
	adoption_put_map(&w, &adoption->databases);
	adoption_put_map(&w, &adoption->roles);
	qc_put_u64(&w, qc_digest(bytes, w.len));
	Assert(!w.full);
	status = qc_dir_write_file(io, QC_ADOPT_NAME, bytes, w.len, err);
	pfree(bytes);
	return status;
}

QcStatus
qlog_adoption_read(QlogAdoption *adoption, QcError *err)
{
	uint8	   *bytes = palloc(FILE_MAX);
	size_t		len;
	QcReader	r;
	QcStatus	status = qc_dir_read_file(qlog_io(), QC_ADOPT_NAME, bytes, FILE_MAX, &len, err);

	if (status == QC_OK)
	{
		qc_reader_init(&r, bytes, len);
		adoption->system = qc_get_u64(&r);
		adoption_get_map(&r, &adoption->databases);
		adoption_get_map(&r, &adoption->roles);
		if (r.bad || qc_reader_left(&r) != 8 || qc_get_u64(&r) != qc_digest(bytes, len - 8))
			status = qc_error_at(err, QC_DAMAGED, QC_ADOPT_NAME, UINT64_MAX, "the request to adopt the directory is damaged");
	}
	pfree(bytes);
	return status;
}

QcStatus
qlog_adoption_remove(QcError *err)
{
	const QcIo *io = qlog_io();
	int			rc = io->unlink(io->context, QC_ADOPT_NAME);

	return rc == 0 ? qc_dir_sync_parent(io, QC_ADOPT_NAME, err) :
		qc_error_sys(err, rc, QC_ADOPT_NAME, "could not remove");
}
