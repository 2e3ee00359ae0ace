/*
 * tree.c
 *		Treaps over refs.
 *
 * Invariants: in order of the keys from left to right; no node has a higher priority than its
 * parent.
 */
#include "core/state/tree.h"

#include <assert.h>

#include "core/state/steps.h"

#define FINGER_PRIORITY	(UINT32_MAX / 16 * 15)

static QcTreeLink *
tree_link(const QcState *st, const QcTreeKind *kind, QcRef ref)
{
	return (QcTreeLink *) ((uint8_t *) qc_mem_at(&st->mem, ref) + kind->offset);
}

/* Hash a ref. Refs are evenly spaced, so all their bits must be mixed. */
static uint32_t
tree_priority(QcRef ref)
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
	QcTreeLink *own = tree_link(st, kind, ref);
	uint32_t	mine = tree_priority(ref);
	QcRef	   *at = root;
	QcRef	   *left = &own->left;
	QcRef	   *right = &own->right;
	QcRef		previous = 0;

	qc_assert_exclusive(st);

	/* Down to the first node that has to be below this one. */
	while (*at != 0 && tree_priority(*at) > mine)
	{
		qc_step(st);
		if (kind->compare(st, *at, ref) < 0)
		{
			previous = *at;
			at = &tree_link(st, kind, *at)->right;
		}
		else
			at = &tree_link(st, kind, *at)->left;
	}

	/* Split that subtree into the new node's two children. */
	for (QcRef node = *at; node != 0;)
	{
		qc_step(st);
		if (kind->compare(st, node, ref) < 0)
		{
			previous = node;
			*left = node;
			left = &tree_link(st, kind, node)->right;
			node = *left;
		}
		else
		{
			*right = node;
			right = &tree_link(st, kind, node)->left;
			node = *right;
		}
	}
	*left = *right = 0;
	*at = ref;
	return previous;
}

/*
 * The last object belongs on the right edge of the tree, and finding its place there needs no keys.
 * One object in sixteen becomes the finger, so the others pass only the few nodes below it.
 */
void
qc_tree_append(QcState *st, const QcTreeKind *kind, QcRef *root, QcRef *finger, QcRef ref)
{
	uint32_t	mine = tree_priority(ref);
	QcRef		last = *finger != 0 && tree_priority(*finger) > mine ? *finger : 0;
	QcRef	   *at = last != 0 ? &tree_link(st, kind, last)->right : root;

	qc_assert_exclusive(st);
	if (last == 0 || mine >= FINGER_PRIORITY)
		*finger = ref;
	for (; *at != 0 && tree_priority(*at) > mine; at = &tree_link(st, kind, last)->right)
	{
		qc_step(st);
		last = *at;
	}
	for (QcRef node = *at; node != 0; node = tree_link(st, kind, node)->right)
	{
		qc_step(st);
		last = node;
	}
	if (last != 0 && kind->compare(st, last, ref) > 0)
	{
		*finger = 0;
		(void) qc_tree_insert(st, kind, root, ref);
		return;
	}
	*tree_link(st, kind, ref) = (QcTreeLink) {.left = *at};
	*at = ref;
}

void
qc_tree_remove(QcState *st, const QcTreeKind *kind, QcRef *root, QcRef ref)
{
	QcRef	   *at = root;
	QcRef		left;
	QcRef		right;

	qc_assert_exclusive(st);
	while (*at != ref)
	{
		assert(*at != 0);
		qc_step(st);
		at = kind->compare(st, *at, ref) < 0 ? &tree_link(st, kind, *at)->right :
			&tree_link(st, kind, *at)->left;
	}
	left = tree_link(st, kind, ref)->left;
	right = tree_link(st, kind, ref)->right;
	while (left != 0 && right != 0)
	{
		qc_step(st);
		if (tree_priority(left) > tree_priority(right))
		{
			*at = left;
			at = &tree_link(st, kind, left)->right;
			left = *at;
		}
		else
		{
			*at = right;
			at = &tree_link(st, kind, right)->left;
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

	qc_assert_locked(st);
	while (root != 0)
	{
		qc_step(st);
		if (kind->before(st, root, key))
		{
			last = root;
			root = tree_link(st, kind, root)->right;
		}
		else
		{
			found = root;
			root = tree_link(st, kind, root)->left;
		}
	}
	if (previous != NULL)
		*previous = last;
	return found;
}
