/*
 * tree.h
 *		Search trees over state objects.
 *
 * The objects stay in their list, and the tree only finds them by a key. It is a treap whose
 * priorities are hashes of the refs, so a node needs just two refs. Finding, inserting and
 * removing take about 2 log2(n) steps, in whatever order the keys arrive, without recursion or
 * allocation. The caller holds the state lock.
 */
#ifndef QC_STATE_TREE_H
#define QC_STATE_TREE_H

#include "core/state/state.h"

/* How the objects of a kind of trees are ordered. */
typedef struct QcTreeKind
{
	size_t		offset;			/* of the QcTreeLink in the objects */

	/* Compare like strcmp. The result may be zero only if a == b. */
	int			(*compare) (const QcState *st, QcRef a, QcRef b);

	/* Does the object sort before the key? */
	bool		(*before) (const QcState *st, QcRef a, uint64_t key);
} QcTreeKind;

/* Insert an object and return its predecessor, or 0 if it is the first. */
extern QcRef qc_tree_insert(QcState *st, const QcTreeKind *kind, QcRef *root, QcRef ref);

/*
 * Insert an object that probably sorts last; it then takes a few steps. The function keeps a node of the
 * tree's right edge in *finger. After any other change of the tree, the caller must set that to 0.
 */
extern void qc_tree_append(QcState *st, const QcTreeKind *kind, QcRef *root, QcRef *finger, QcRef ref);

/* Remove an object that is in the tree. */
extern void qc_tree_remove(QcState *st, const QcTreeKind *kind, QcRef *root, QcRef ref);

/*
 * Return the first object that does not sort before the key, or 0. Unless `previous` is NULL, it
 * receives the last object that does.
 */
extern QcRef qc_tree_seek(const QcState *st, const QcTreeKind *kind, QcRef root, uint64_t key,
						  QcRef *previous);

#endif							/* QC_STATE_TREE_H */
