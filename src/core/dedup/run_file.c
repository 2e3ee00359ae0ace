/*
 * run_file.c
 *		Reading and writing one run of dedup ids (run_file.h).
 */
#include "core/dedup/run_file.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "core/base/array.h"
#include "core/format/record.h"

#define IO_PAGES 64				/* read or written at a time */
#define SIEVE_PROBES 7

_Static_assert(sizeof(QcRunPage) == 1024, "page of a run");

void
qc_run_path(char path[QC_PATH_MAX], uint64_t id)
{
	(void) snprintf(path, QC_PATH_MAX, QC_DEDUP_NAME "/%" PRIu64 ".qrun", id);
}

static uint64_t
run_checksum(const QcDedupRun *run, uint32_t number, const QcRunPage *page)
{
	uint64_t	parts[3] = {run->id, number, qc_digest(&page->count, sizeof(*page) - sizeof(page->checksum))};

	return qc_digest(parts, sizeof(parts));
}

void
qc_dedup_close(QcDedupFiles *files)
{
	while (files->nopen > 0)
		files->io->close(files->io->context, files->handles[--files->nopen]);
}

/* Get a handle for reading, which stays open until qc_dedup_close. Returns 0 or an errno value. */
static int
run_open(QcDedupFiles *files, uint64_t id, QcHandle *handle)
{
	char		path[QC_PATH_MAX];
	int			rc;

	for (uint32_t i = 0; i < files->nopen; i++)
	{
		*handle = files->handles[i];
		if (files->ids[i] == id)
			return 0;
	}
	if (files->nopen == QC_RUNS_MAX)
		qc_dedup_close(files);
	qc_run_path(path, id);
	rc = files->io->open(files->io->context, path, 0, handle);
	if (rc == 0)
	{
		files->ids[files->nopen] = id;
		files->handles[files->nopen++] = *handle;
	}
	return rc;
}

bool
qc_run_exists(QcDedupFiles *files, const QcDedupRun *run)
{
	QcHandle	handle;
	uint64_t	size;

	return run_open(files, run->id, &handle) == 0 && files->io->size(files->io->context, handle, &size) == 0 &&
		size == run->pages * sizeof(QcRunPage);
}

/* Read and check n pages from number `first` on. Returns false after an error, which is in *status. */
static bool
run_read_pages(QcDedupFiles *files, const QcDedupRun *run, uint32_t first, uint32_t n, QcRunPage *pages,
			   QcStatus *status, QcError *err)
{
	char		path[QC_PATH_MAX];
	QcHandle	handle;
	size_t		done = 0;
	uint32_t	good = 0;
	int			rc = run_open(files, run->id, &handle);

	if (rc == 0)
		rc = files->io->read(files->io->context, handle, pages, n * sizeof(*pages), first * sizeof(*pages), &done);
	while (rc == 0 && good < done / sizeof(*pages) && pages[good].count <= QC_RUN_PAGE_CELLS &&
		   pages[good].checksum == run_checksum(run, first + good, &pages[good]))
		good++;
	if (rc == 0 && good == n)
		return true;
	qc_run_path(path, run->id);
	if (rc == ENOENT)
		*status = qc_error_at(err, QC_MISSING, path, UINT64_MAX, "file of dedup ids does not exist");
	else if (rc != 0)
		*status = qc_error_sys(err, rc, path, "could not read dedup ids");
	else
		*status = qc_error_at(err, QC_DAMAGED, path, (first + good) * sizeof(*pages), "page of dedup ids is damaged");
	return false;
}

QcStatus
qc_run_read(QcDedupFiles *files, const QcDedupRun *run, uint64_t from, uint64_t end, QcDedupCells *cells, QcError *err)
{
	QcRunPage	pages[IO_PAGES];
	uint32_t	last_home = qc_run_sieves(run) + qc_dedup_spread(end - 1, run->homes);
	uint32_t	next = qc_run_sieves(run) + qc_dedup_spread(from, run->homes);

	qc_assert(from < end && end <= QC_PREFIX_END);
	while (next < run->pages)
	{
		uint32_t	n = next >= last_home ? 1 : last_home - next < IO_PAGES ? last_home - next + 1 : IO_PAGES;
		QcStatus	status;

		if (!run_read_pages(files, run, next, n, pages, &status, err))
			return status;
		for (uint32_t p = 0; p < n; p++)
		{
			for (const QcDedupCell *cell = pages[p].cells; cell < pages[p].cells + pages[p].count; cell++)
			{
				if (qc_dedup_prefix(cell->key) >= end)
					return QC_OK;
				if (qc_dedup_prefix(cell->key) < from)
					continue;
				if (cells->count == cells->cap &&
					(status = qc_array_grow(&cells->at, &cells->cap, cells->count + 1, sizeof(*cell), err)) != QC_OK)
					return status;
				cells->at[cells->count++] = *cell;
			}
		}
		next += n;
		if (next > last_home && pages[n - 1].count < QC_RUN_PAGE_CELLS)
			break;
	}
	return QC_OK;
}

/* The i-th bit of a key in its page of the sieve. The low half of the first word serves no other filter. */
static uint32_t
run_sieve_bit(const QcRunPage *page, QcDedupKey key, uint32_t i)
{
	return qc_dedup_spread((uint32_t) (key.word[0] + i * (key.word[1] >> 32)), sizeof(page->bits) * 8);
}

QcStatus
qc_run_search(QcDedupFiles *files, const QcDedupRun *run, QcDedupKey key, QcDedupCells *cells, QcError *err)
{
	uint64_t	prefix = qc_dedup_prefix(key);
	QcRunPage	page;
	QcStatus	status;

	if (!run_read_pages(files, run, qc_dedup_spread(prefix, qc_run_sieves(run)), 1, &page, &status, err))
		return status;
	for (uint32_t i = 0; i < SIEVE_PROBES; i++)
	{
		uint32_t	bit = run_sieve_bit(&page, key, i);

		if ((page.bits[bit / 8] >> bit % 8 & 1) == 0)
			return QC_OK;
	}
	return qc_run_read(files, run, prefix, prefix + 1, cells, err);
}

QcStatus
qc_run_begin(QcDedupFiles *files, QcRunWriter *writer, uint64_t cells, QcError *err)
{
	const QcIo *io = files->io;
	char		path[QC_PATH_MAX];
	QcHandle	handle;
	int			rc = io->make_directory(io->context, QC_DEDUP_NAME);

	*writer = (QcRunWriter) {.run = writer->run};
	writer->run.cells = writer->run.damaged = 0;
	writer->run.homes = (uint32_t) (cells / QC_RUN_FILL + 1);
	writer->run.pages = qc_run_sieves(&writer->run);
	qc_run_path(path, writer->run.id);
	if (rc == 0 || rc == EEXIST)
		rc = io->open(io->context, path, QC_OPEN_WRITE | QC_OPEN_CREATE, &handle);
	if (rc != 0)
		return qc_error_sys(err, rc, path, "could not create a file of dedup ids");
	io->close(io->context, handle);
	return QC_OK;
}

/* Finished pages on their way into a file. `rc` is the first error. */
typedef struct RunOutput
{
	const QcIo *io;
	QcHandle	handle;
	int			rc;
	uint32_t	count;
	QcRunPage	pages[IO_PAGES];
} RunOutput;

static void
run_flush(RunOutput *out, const QcDedupRun *run)
{
	QcIoSlice	slice = {out->pages, out->count * sizeof(QcRunPage)};

	if (out->rc == 0 && out->count > 0)
		out->rc = out->io->write(out->io->context, out->handle, &slice, 1, (run->pages - out->count) * sizeof(QcRunPage));
	out->count = 0;
}

static void
run_finish_page(RunOutput *out, QcRunWriter *writer)
{
	writer->page.checksum = run_checksum(&writer->run, writer->run.pages++, &writer->page);
	out->pages[out->count++] = writer->page;
	memset(&writer->page, 0, sizeof(writer->page));
	if (out->count == IO_PAGES)
		run_flush(out, &writer->run);
}

/* Write the pages of the sieve below number `end`. */
static void
run_finish_sieves(RunOutput *out, QcRunWriter *writer, uint32_t end)
{
	QcIoSlice	slice = {&writer->sieve, sizeof(QcRunPage)};

	for (; writer->sieves < end; writer->sieves++)
	{
		writer->sieve.checksum = run_checksum(&writer->run, writer->sieves, &writer->sieve);
		if (out->rc == 0)
			out->rc = out->io->write(out->io->context, out->handle, &slice, 1, writer->sieves * sizeof(QcRunPage));
		memset(&writer->sieve, 0, sizeof(writer->sieve));
	}
}

QcStatus
qc_run_write(QcDedupFiles *files, QcRunWriter *writer, const QcDedupCells *cells, bool last, QcError *err)
{
	QcDedupRun *run = &writer->run;
	uint32_t	sieves = qc_run_sieves(run);
	char		path[QC_PATH_MAX];
	RunOutput	out = {.io = files->io};

	qc_run_path(path, run->id);
	out.rc = out.io->open(out.io->context, path, QC_OPEN_WRITE, &out.handle);
	if (out.rc != 0)
		return qc_error_sys(err, out.rc, path, "could not open a file of dedup ids");
	for (uint32_t i = 0; i < cells->count; i++)
	{
		QcDedupKey	key = cells->at[i].key;

		run_finish_sieves(&out, writer, qc_dedup_spread(qc_dedup_prefix(key), sieves));
		for (uint32_t probe = 0; probe < SIEVE_PROBES; probe++)
		{
			uint32_t	bit = run_sieve_bit(&writer->sieve, key, probe);

			writer->sieve.bits[bit / 8] |= (uint8_t) (1u << bit % 8);
		}
		while (writer->page.count == QC_RUN_PAGE_CELLS || run->pages < sieves + qc_dedup_spread(qc_dedup_prefix(key), run->homes))
			run_finish_page(&out, writer);
		writer->page.cells[writer->page.count++] = cells->at[i];
	}
	run->cells += cells->count;
	if (last)
		run_finish_sieves(&out, writer, sieves);
	while (last && (writer->page.count > 0 || run->pages < sieves + run->homes))
		run_finish_page(&out, writer);
	run_flush(&out, run);
	if (out.rc == 0)
		out.rc = out.io->sync(out.io->context, out.handle);
	out.io->close(out.io->context, out.handle);
	return out.rc == 0 ? QC_OK : qc_error_sys(err, out.rc, path, "could not write dedup ids");
}
