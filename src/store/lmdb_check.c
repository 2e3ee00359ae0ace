/*
 * lmdb_check.c
 *		A check of the structure of an LMDB data file, version 1 (LMDB 0.9), without LMDB.
 *
 * Each of the two meta pages describes two trees: the free pages and our rows. As in LMDB, the
 * meta page with the larger transaction number applies. Every page must carry its own number and
 * be of the kind that its depth requires. Its nodes must lie inside it, in key order, and its
 * children must exist. No page may be used twice, whether by trees or by the lists of free pages.
 *
 * Integers have this machine's byte order and size. Called by qs_open.
 */
#define _GNU_SOURCE
#include "store/lmdb_check.h"

#include <errno.h>
#include <fcntl.h>
#include <stdckdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "core/base/assertion.h"

#define PAGE_HEADER		16
#define PAGE_SIZE_MIN	512
#define PAGE_SIZE_MAX	32768
#define KIND_BRANCH		0x01
#define KIND_LEAF		0x02
#define KIND_OVERFLOW	0x04
#define KIND_META		0x08
#define KIND_MASK		0x6f	/* with LEAF2 and SUBP; without marks that only matter in memory */

#define META_MAGIC		0xBEEFC0DEu
#define META_VERSION	1
#define META_SIZE		136		/* after the page header */
#define META_TREES		24
#define META_LAST_PAGE	120
#define META_TXN		128
#define TREE_SIZE		48
#define TREE_FLAGS		4
#define TREE_DEPTH		6
#define TREE_LEAVES		16
#define TREE_ROOT		40
#define FLAGS_OF_TREE	0x7f	/* higher bits are flags of the environment */
#define FLAGS_FREE		0x08	/* integers as keys */
#define FLAGS_ROWS		0x00
#define DEPTH_MAX		32

#define NODE_HEADER		8
#define NODE_BIG		0x01	/* the value lies in overflow pages */
#define KEY_MAX			511

#define NO_PAGE			UINT64_MAX

#define RUN_BYTES		(128 * 1024)
#define DROP_BYTES		(2 * 1024 * 1024)	/* the kernel drops only whole folios, which may be
											 * this large */
#define PREFETCH_BYTES	(128 * 1024)	/* the kernel may ignore the rest of a longer request */

typedef enum TreeKind
{
	TREE_FREE,
	TREE_ROWS
} TreeKind;

/* Neighboring pages that were read with one call. */
typedef struct LmdbRun
{
	uint64_t	position;
	size_t		len;
	uint8_t    *bytes;			/* RUN_BYTES of them, or NULL */
} LmdbRun;

/* The check of one file in progress. */
typedef struct LmdbCheck
{
	int			fd;
	const char *file;
	QcError    *err;
	uint64_t	file_size;
	uint32_t	page_size;
	uint64_t	last_page;
	uint8_t    *used;			/* a bit per page */
	uint8_t    *pages;			/* a page per level of a tree */
	LmdbRun    *run;
} LmdbCheck;

/* A decoded node of a branch or leaf page. It points into the page. */
typedef struct LmdbNode
{
	uint16_t	flags;
	uint64_t	child;			/* of a branch */
	uint32_t	value_len;		/* of a leaf */
	uint16_t	key_len;
	const uint8_t *key;
	const uint8_t *value;		/* of a leaf; with NODE_BIG, a page number */
} LmdbNode;

_Static_assert(sizeof(size_t) == 8, "LMDB's page numbers are 64 bits wide here");

static uint16_t
lmdb_native_u16(const uint8_t *at)
{
	uint16_t	value;

	memcpy(&value, at, sizeof(value));
	return value;
}

static uint32_t
lmdb_native_u32(const uint8_t *at)
{
	uint32_t	value;

	memcpy(&value, at, sizeof(value));
	return value;
}

static uint64_t
lmdb_native_u64(const uint8_t *at)
{
	uint64_t	value;

	memcpy(&value, at, sizeof(value));
	return value;
}

static QcStatus
check_failed(const LmdbCheck *check, uint64_t page, const char *what)
{
	return qc_error_at(check->err, QC_DAMAGED, check->file, page * check->page_size,
					   "the store is damaged: %s", what);
}

static bool
check_run_has(const LmdbRun *run, uint64_t position, size_t len)
{
	return position >= run->position && len <= run->len && position - run->position <= run->len - len;
}

/* Read exactly len bytes. A file that ends before them is damaged. */
static QcStatus
check_read(const LmdbCheck *check, uint64_t position, uint8_t *buf, size_t len)
{
	size_t		done = 0;

	while (done < len)
	{
		ssize_t		got = pread(check->fd, buf + done, len - done, (off_t) (position + done));

		if (got < 0 && errno == EINTR)
			continue;
		if (got < 0)
			return qc_error_sys(check->err, errno, check->file, "could not read the store");
		if (got == 0)
			return qc_error_at(check->err, QC_DAMAGED, check->file, position,
							   "the store is damaged: the file ends early");
		done += (size_t) got;
	}
	return QC_OK;
}

/*
 * Mark the pages [page, page + count) as used. The file is damaged if one of them is a meta page,
 * is out of range or is marked already.
 */
static QcStatus
check_mark_used(const LmdbCheck *check, uint64_t page, uint64_t count)
{
	qc_assert(count > 0);
	if (page < 2 || page > check->last_page || count > check->last_page - page + 1)
		return check_failed(check, page > check->last_page ? 0 : page,
							"a page number out of range");
	for (; count > 0; page++, count--)
	{
		uint8_t		bit = (uint8_t) (1 << (page % 8));

		if (check->used[page / 8] & bit)
			return check_failed(check, page, "a page is used twice");
		check->used[page / 8] |= bit;
	}
	return QC_OK;
}

/*
 * Decode one node of a page whose bounds have been checked. Return false if the node overruns the
 * page, its key is too long, or it has flags that we never use.
 */
static inline bool
lmdb_get_node(const LmdbCheck *check, const uint8_t *page, uint32_t index, bool branch, LmdbNode *node)
{
	uint32_t	offset = lmdb_native_u16(page + PAGE_HEADER + 2 * index);
	uint32_t	upper = lmdb_native_u16(page + 14);
	uint32_t	size = check->page_size;
	const uint8_t *at = page + offset;
	uint64_t	held;

	if (offset < upper || offset > size - NODE_HEADER)
		return false;
	node->flags = lmdb_native_u16(at + 4);
	node->key_len = lmdb_native_u16(at + 6);
	node->key = at + NODE_HEADER;
	node->value_len = (uint32_t) lmdb_native_u16(at) | (uint32_t) lmdb_native_u16(at + 2) << 16;
	node->child = node->value_len | (uint64_t) node->flags << 32;
	node->value = node->key + node->key_len;
	held = branch ? 0 : node->flags & NODE_BIG ? sizeof(uint64_t) : node->value_len;
	if (!branch && (node->flags & ~NODE_BIG) != 0)
		return false;
	return node->key_len <= KEY_MAX && NODE_HEADER + node->key_len + held <= size - offset;
}

/* Compare two keys as LMDB does: as integers in the tree of free pages, otherwise as bytes. */
static int
lmdb_compare_keys(TreeKind kind, const LmdbNode *a, const LmdbNode *b)
{
	size_t		shorter = a->key_len < b->key_len ? a->key_len : b->key_len;
	int			order;

	qc_assert(kind != TREE_FREE || (a->key_len == sizeof(uint64_t) && b->key_len == a->key_len));
	if (kind == TREE_FREE)
	{
		uint64_t	left = lmdb_native_u64(a->key);
		uint64_t	right = lmdb_native_u64(b->key);

		return (left > right) - (left < right);
	}
	order = memcmp(a->key, b->key, shorter);
	return order != 0 ? order : (a->key_len > b->key_len) - (a->key_len < b->key_len);
}

/*
 * Check that the nodes lie inside their page, and that their keys have valid lengths and ascend.
 * *refers tells whether the nodes refer to other pages.
 */
static QcStatus
lmdb_check_nodes(const LmdbCheck *check, TreeKind kind, uint64_t number, const uint8_t *page,
				 uint32_t count, bool branch, bool *refers)
{
	LmdbNode	before = {0};

	qc_assert(count > 0 && PAGE_HEADER + 2 * count <= check->page_size);
	for (uint32_t i = 0; i < count; i++)
	{
		LmdbNode	node;
		bool		lowest = branch && i == 0;	/* its key counts as less than all */

		if (!lmdb_get_node(check, page, i, branch, &node))
			return check_failed(check, number, "a node sticks out of its page");
		if (!lowest && (kind == TREE_FREE ? node.key_len != sizeof(uint64_t) : node.key_len == 0))
			return check_failed(check, number, "a key has a wrong length");
		if (i > (branch ? 1u : 0u) && lmdb_compare_keys(kind, &before, &node) >= 0)
			return check_failed(check, number, "keys are out of order");
		*refers |= branch || kind == TREE_FREE || (node.flags & NODE_BIG);
		before = node;
	}
	return QC_OK;
}

/*
 * Read a tree page into *page, mark it as used, and check its header. It has *count nodes. For a leaf
 * of the current run, *page is pointed there instead.
 */
static QcStatus
check_load_page(const LmdbCheck *check, TreeKind kind, uint64_t number, bool branch, uint8_t **page,
				uint32_t *count)
{
	uint64_t	position = number * check->page_size;
	uint8_t    *buf = *page;
	uint32_t	lower;
	uint32_t	upper;
	QcStatus	status = check_mark_used(check, number, 1);

	if (!branch && check_run_has(check->run, position, check->page_size))
		*page = buf = check->run->bytes + (position - check->run->position);
	else if (status == QC_OK)
		status = check_read(check, position, buf, check->page_size);
	if (status != QC_OK)
		return status;
	if (lmdb_native_u64(buf) != number)
		return check_failed(check, number, "a page has the number of another one");
	if ((lmdb_native_u16(buf + 10) & KIND_MASK) != (branch ? KIND_BRANCH : KIND_LEAF))
		return check_failed(check, number, "a page is of the wrong kind");
	lower = lmdb_native_u16(buf + 12);
	upper = lmdb_native_u16(buf + 14);
	if (lower < PAGE_HEADER || lower > upper || upper > check->page_size || lower % 2 != 0)
		return check_failed(check, number, "a page has wrong bounds");
	*count = (lower - PAGE_HEADER) / 2;
	if (*count < (branch && kind == TREE_ROWS ? 2u : 1u))
		return check_failed(check, number, "a page has too few nodes");
	return QC_OK;
}

/*
 * Check the overflow pages of a long value and mark them as used. There may be more than the value
 * needs, because it can take over the pages of a longer predecessor.
 */
static QcStatus
lmdb_check_overflow(const LmdbCheck *check, uint64_t number, uint32_t value_len)
{
	uint64_t	needed = (PAGE_HEADER - 1 + (uint64_t) value_len) / check->page_size + 1;
	uint8_t		head[PAGE_HEADER];
	QcStatus	status = check_mark_used(check, number, 1);

	if (status == QC_OK)
		status = check_read(check, number * check->page_size, head, sizeof(head));
	if (status != QC_OK)
		return status;
	if (lmdb_native_u64(head) != number || (lmdb_native_u16(head + 10) & KIND_MASK) != KIND_OVERFLOW ||
		lmdb_native_u32(head + 12) < needed)
		return check_failed(check, number, "the first page of a long value is wrong");
	if (number * check->page_size + PAGE_HEADER + value_len > check->file_size)
		return check_failed(check, number, "the file ends early");
	return lmdb_native_u32(head + 12) == 1 ? QC_OK :
		check_mark_used(check, number + 1, lmdb_native_u32(head + 12) - 1);
}

/*
 * Check a list of free pages, which is a count followed by descending page numbers. The pages are
 * marked, so any other use of them is detected.
 */
static QcStatus
lmdb_check_free_list(const LmdbCheck *check, uint64_t number, const uint8_t *list, uint64_t len)
{
	uint64_t	count;
	uint64_t	before = NO_PAGE;

	if (len < sizeof(uint64_t))
		return check_failed(check, number, "a list of free pages is too short");
	count = lmdb_native_u64(list);
	if (count > len / sizeof(uint64_t) - 1)
		return check_failed(check, number, "a list of free pages is too short");
	for (uint64_t i = 1; i <= count; i++)
	{
		uint64_t	page = lmdb_native_u64(list + i * sizeof(uint64_t));
		QcStatus	status = check_mark_used(check, page, 1);

		if (status != QC_OK)
			return status;
		if (page >= before)
			return check_failed(check, number, "a list of free pages is out of order");
		before = page;
	}
	return QC_OK;
}

/*
 * Check the value of a leaf node, which is inline or in overflow pages. A list of free pages is
 * read and checked. A row's contents are not, because the row has its own checksum.
 */
static QcStatus
lmdb_check_value(const LmdbCheck *check, TreeKind kind, uint64_t number, const LmdbNode *node)
{
	uint8_t    *list;
	uint64_t	start;
	QcStatus	status;

	if (!(node->flags & NODE_BIG))
		return kind == TREE_ROWS ? QC_OK :
			lmdb_check_free_list(check, number, node->value, node->value_len);

	start = lmdb_native_u64(node->value);
	status = lmdb_check_overflow(check, start, node->value_len);
	if (status != QC_OK || kind == TREE_ROWS)
		return status;
	list = malloc(node->value_len);
	if (list == NULL)
		return qc_error_sys(check->err, ENOMEM, check->file, "could not check the store");
	status = check_read(check, start * check->page_size + PAGE_HEADER, list, node->value_len);
	if (status == QC_OK)
		status = lmdb_check_free_list(check, start, list, node->value_len);
	free(list);
	return status;
}

/*
 * Read the children [from, count) of a branch with one call, as far as they lie close together.
 * Returns the first child that is left out. A failure is ignored, and shows when the page is read
 * by itself.
 */
static uint32_t
lmdb_read_run(const LmdbCheck *check, const uint8_t *page, uint32_t from, uint32_t count)
{
	uint64_t	low = NO_PAGE;
	uint64_t	high = 0;
	uint32_t	n = 0;
	LmdbNode	node;
	ssize_t		got;

	for (; from + n < count && lmdb_get_node(check, page, from + n, true, &node); n++)
	{
		uint64_t	first = node.child < low ? node.child : low;
		uint64_t	last = node.child > high ? node.child : high;

		if (last - first > 2 * n || last - first >= RUN_BYTES / check->page_size)
			break;
		low = first;
		high = last;
	}
	if (n > 1 && check->run->bytes != NULL)
	{
		check->run->position = low * check->page_size;
		got = pread(check->fd, check->run->bytes, (high - low + 1) * check->page_size, (off_t) check->run->position);
		check->run->len = got < 0 ? 0 : (size_t) got;
	}
	return from + n;
}

/* Check a page and, recursively, everything below it. A leaf has depth 1. */
static QcStatus
lmdb_check_subtree(const LmdbCheck *check, TreeKind kind, uint64_t number, uint32_t depth)
{
	uint8_t    *page = check->pages + (size_t) (depth - 1) * check->page_size;
	bool		branch = depth > 1;
	bool		refers = false;
	uint32_t	count = 0;
	QcStatus	status = check_load_page(check, kind, number, branch, &page, &count);

	qc_assert(depth >= 1 && depth <= DEPTH_MAX);
	if (status == QC_OK)
		status = lmdb_check_nodes(check, kind, number, page, count, branch, &refers);
	for (uint32_t i = 0, unread = 0; status == QC_OK && refers && i < count; i++)
	{
		LmdbNode	node = {0};

		if (depth == 2 && i == unread)
			unread = lmdb_read_run(check, page, i, count);
		if (!lmdb_get_node(check, page, i, branch, &node))
			return check_failed(check, number, "a node sticks out of its page");
		status = branch ? lmdb_check_subtree(check, kind, node.child, depth - 1) :
			lmdb_check_value(check, kind, number, &node);
	}
	return status;
}

/* Check the tree that a meta page describes at `tree`. An empty tree has no root and depth 0. */
static QcStatus
lmdb_check_tree(LmdbCheck *check, TreeKind kind, uint64_t meta_page, const uint8_t *tree)
{
	uint32_t	depth = lmdb_native_u16(tree + TREE_DEPTH);
	uint64_t	root = lmdb_native_u64(tree + TREE_ROOT);
	uint32_t	flags = lmdb_native_u16(tree + TREE_FLAGS) & FLAGS_OF_TREE;
	QcStatus	status;

	if (flags != (kind == TREE_FREE ? FLAGS_FREE : FLAGS_ROWS))
		return check_failed(check, meta_page, "a tree of the wrong kind");
	if (root == NO_PAGE)
		return depth == 0 ? QC_OK : check_failed(check, meta_page, "a tree without a root");
	if (depth == 0 || depth > DEPTH_MAX)
		return check_failed(check, meta_page, "a tree of impossible depth");
	check->pages = malloc((size_t) depth * check->page_size);
	if (check->pages == NULL)
		return qc_error_sys(check->err, ENOMEM, check->file, "could not check the store");
	status = lmdb_check_subtree(check, kind, root, depth);
	free(check->pages);
	return status;
}

/* Read meta page 0 or 1, without its page header, and check its magic and version. */
static QcStatus
lmdb_read_meta(LmdbCheck *check, uint64_t number, uint8_t buf[META_SIZE])
{
	uint8_t		raw[PAGE_HEADER + META_SIZE];
	QcStatus	status = check_read(check, number * check->page_size, raw, sizeof(raw));

	qc_assert(number == 0 || (number == 1 && check->page_size >= PAGE_SIZE_MIN));
	if (status != QC_OK)
		return status;
	memcpy(buf, raw + PAGE_HEADER, META_SIZE);
	if ((lmdb_native_u16(raw + 10) & KIND_META) == 0 || lmdb_native_u32(buf) != META_MAGIC)
		return check_failed(check, number, "a meta page is wrong");
	if (lmdb_native_u32(buf + 4) != META_VERSION)
		return qc_error_at(check->err, QC_VERSION, check->file, number * check->page_size,
						   "the store has version %u of LMDB's format", lmdb_native_u32(buf + 4));
	return QC_OK;
}

/* Read both meta pages and set check->page_size. Return the newer one in meta and *number. */
static QcStatus
lmdb_pick_meta(LmdbCheck *check, uint8_t meta[META_SIZE], uint64_t *number)
{
	uint8_t		second[META_SIZE];
	QcStatus	status = lmdb_read_meta(check, 0, meta);

	if (status != QC_OK)
		return status;
	/* LMDB keeps the page size in an unused field of the tree of free pages. */
	check->page_size = lmdb_native_u32(meta + META_TREES);
	if (check->page_size < PAGE_SIZE_MIN || check->page_size > PAGE_SIZE_MAX ||
		(check->page_size & (check->page_size - 1)) != 0)
		return check_failed(check, 0, "an impossible page size");
	status = lmdb_read_meta(check, 1, second);
	if (status != QC_OK)
		return status;
	if (lmdb_native_u32(second + META_TREES) != check->page_size)
		return check_failed(check, 1, "the meta pages disagree about the page size");
	*number = lmdb_native_u64(second + META_TXN) > lmdb_native_u64(meta + META_TXN);
	if (*number == 1)
		memcpy(meta, second, META_SIZE);
	return QC_OK;
}

/*
 * Have the meta pages read from the disk, because after a failed sync the cache may hold a newer
 * one. The cache is right about all other pages: LMDB syncs them before a meta page names them.
 */
static void
lmdb_drop_cached_meta(const LmdbCheck *check)
{
#ifdef POSIX_FADV_DONTNEED
	(void) posix_fadvise(check->fd, 0, DROP_BYTES, POSIX_FADV_DONTNEED);
#endif
}

/*
 * Have the kernel read the file from front to back, unless most of it is free. The walk over the
 * tree jumps about, and would wait for the disk once for each page.
 */
static void
lmdb_prefetch_file(const LmdbCheck *check, uint64_t leaves)
{
#ifdef POSIX_FADV_WILLNEED
	if (leaves < check->last_page / 8)
		return;
	for (uint64_t at = 0; at < check->file_size; at += PREFETCH_BYTES)
		(void) posix_fadvise(check->fd, (off_t) at, PREFETCH_BYTES, POSIX_FADV_WILLNEED);
#endif
}

/* Check the meta pages, and then both trees against one bitmap of used pages. */
static QcStatus
lmdb_check_file(LmdbCheck *check)
{
	uint8_t		meta[META_SIZE];
	uint64_t	number = 0;
	int64_t		last_position;
	QcStatus	status = lmdb_pick_meta(check, meta, &number);

	if (status != QC_OK)
		return status;
	/* Free pages at the end may never have been written, so the file can end before last_page. */
	check->last_page = lmdb_native_u64(meta + META_LAST_PAGE);
	if (check->last_page < 1 || ckd_mul(&last_position, check->last_page, check->page_size) ||
		check->last_page / 8 > check->file_size)
		return check_failed(check, number, "an impossible number of pages");
	check->used = calloc(1, (size_t) (check->last_page / 8 + 1));
	if (check->used == NULL)
		return qc_error_sys(check->err, ENOMEM, check->file, "could not check the store");
	check->run->bytes = malloc(RUN_BYTES);
	lmdb_prefetch_file(check, lmdb_native_u64(meta + META_TREES + TREE_SIZE + TREE_LEAVES));
	status = lmdb_check_tree(check, TREE_ROWS, number, meta + META_TREES + TREE_SIZE);
	if (status == QC_OK)
		status = lmdb_check_tree(check, TREE_FREE, number, meta + META_TREES);
	free(check->run->bytes);
	free(check->used);
	return status;
}

QcStatus
qs_lmdb_check(const char *path, const char *file, QcError *err)
{
	LmdbRun		run = {0};
	LmdbCheck	check = {.file = file, .err = err, .run = &run};
	struct stat st;
	QcStatus	status;

	check.fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	if (check.fd < 0)
		return qc_error_sys(err, errno, file, "could not open the store");
	if (fstat(check.fd, &st) != 0)
		status = qc_error_sys(err, errno, file, "could not open the store");
	else
	{
		check.file_size = (uint64_t) st.st_size;
		lmdb_drop_cached_meta(&check);
		status = lmdb_check_file(&check);
	}
	close(check.fd);
	return status;
}
