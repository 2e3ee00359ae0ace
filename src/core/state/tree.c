/*
 * tree.c
 *		Treaps over refs.
 *
 * Invariants: in order of the keys from left to right; no node has a higher priority than its parent.
 */
#include "core/state/tree.h"

#include <assert.h>

#include "core/state/steps.h"

static QcTreeLink *
link_of(const QcState *st, const QcTreeKind *kind, QcRef ref)
{
	return (QcTreeLink *) ((uint8_t *) qc_mem_at(&st->mem, ref) + kind->offset);
}

/* Refs are multiples of the objects' sizes: all bits of them have to count. */
static uint32_t
priority(QcRef ref)
{
	uint32_t	h = ref;

	h ^= h >> 16;
	h *= UINT32_C(0x85ebca6b);
	h ^= h >> 13;
	h *= UINT32_C(0xc2b2ae35);
	return h ^ h >> 16;
}

QcRef
qc_tree_insert(QcState *st, const QcTreeKind *kind, QcRef *root, QcRef ref)
{
	QcTreeLink *own = link_of(st, kind, ref);
	uint32_t	mine = priority(ref);
	QcRef	   *at = root;
	QcRef	   *left = &own->left;
	QcRef	   *right = &own->right;
	QcRef		previous = 0;

	/* Down to the first node that has to be below this one. */
	while (*at != 0 && priority(*at) > mine)
	{
		qc_step(st);
		if (kind->compare(st, *at, ref) < 0)
		{
			previous = *at;
			at = &link_of(st, kind, *at)->right;
		}
		else
			at = &link_of(st, kind, *at)->left;
	}

	/* What is below it is split in two. */
	for (QcRef node = *at; node != 0;)
	{
		qc_step(st);
		if (kind->compare(st, node, ref) < 0)
		{
			previous = node;
			*left = node;
			left = &link_of(st, kind, node)->right;
			node = *left;
		}
		else
		{
			*right = node;
			right = &link_of(st, kind, node)->left;
			node = *right;
		}
	}
	*left = *right = 0;
	*at = ref;
	return previous;
}

void
qc_tree_remove(QcState *st, const QcTreeKind *kind, QcRef *root, QcRef ref)
{
	QcRef	   *at = root;
	QcRef		left;
	QcRef		right;

	while (*at != ref)
	{
		assert(*at != 0);
		qc_step(st);
		at = kind->compare(st, *at, ref) < 0 ? &link_of(st, kind, *at)->right :
			&link_of(st, kind, *at)->left;
	}
	left = link_of(st, kind, ref)->left;
	right = link_of(st, kind, ref)->right;
	while (left != 0 && right != 0)
	{
		qc_step(st);
		if (priority(left) > priority(right))
		{
			*at = left;
			at = &link_of(st, kind, left)->right;
			left = *at;
		}
		else
		{
			*at = right;
			at = &link_of(st, kind, right)->left;
			right = *at;
		}
	}
	*at = left != 0 ? left : right;
}

QcRef
qc_tree_seek(const QcState *st, const QcTreeKind *kind, QcRef root, uint64_t key, QcRef *previous)
{
	QcRef		found = 0;
	QcRef		last = 0;

	while (root != 0)
	{
		qc_step(st);
		if (kind->before(st, root, key))
		{
			last = root;
			root = link_of(st, kind, root)->right;
		}
		else
		{
			found = root;
			root = link_of(st, kind, root)->left;
		}
	}
	if (previous != NULL)
		*previous = last;
	return found;
}
