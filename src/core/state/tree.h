/*
 * tree.h
 *		Ordered trees of objects in the state: an index over a list, for whoever looks for one of many.
 *
 * The objects stay in a list in the same order (QcList); the tree only says where in it.  It is a treap whose priorities are
 * hashes of the refs, so a node needs two refs and nothing else, and finding, inserting and removing take about 2 log2(n)
 * steps, in whatever order the keys come.  No recursion, no memory of its own.	 State lock.
 */
#ifndef QC_STATE_TREE_H
#define QC_STATE_TREE_H

#include "core/state/state.h"

/* How the objects of a kind of trees are ordered. */
typedef struct QcTreeKind
{
	size_t		offset;			/* of the QcTreeLink in the objects */

	/* Negative, zero or positive: a stands before, at, or behind b; zero only for a == b. */
	int			(*compare) (const QcState *st, QcRef a, QcRef b);

	/* Does the object stand before the key? */
	bool		(*before) (const QcState *st, QcRef a, uint64_t key);
} QcTreeKind;

/* Insert; returns the object that stands directly before it, 0 = it is the first one. */
extern QcRef qc_tree_insert(QcState *st, const QcTreeKind *kind, QcRef *root, QcRef ref);

/* Remove an object that is in the tree. */
extern void qc_tree_remove(QcState *st, const QcTreeKind *kind, QcRef *root, QcRef ref);

/* The first object that does not stand before the key, 0 = all do; *previous (may be NULL): the one directly before. */
extern QcRef qc_tree_seek(const QcState *st, const QcTreeKind *kind, QcRef root, uint64_t key,
						  QcRef *previous);

#endif							/* QC_STATE_TREE_H */
