/*
 * array.c
 *		Arrays that grow (contract in array.h).
 */
#include "core/base/array.h"

#include <stdlib.h>
#include <string.h>

#include "core/base/assertion.h"

QcStatus
qc_array_grow(void *array, uint32_t *cap, uint32_t need, size_t item, QcError *err)
{
	uint32_t	more = *cap;
	void	   *old;
	void	   *new;

	qc_assert(item > 0);
	if (need <= *cap)
		return QC_OK;
	while (more < need)
		more = more > UINT32_MAX / 2 - 16 ? UINT32_MAX : more * 2 + 16;

	/* The caller's pointer has a type of its own. */
	memcpy(&old, array, sizeof(old));
	new = realloc(old, more * item);
	if (new == NULL)
		return qc_error_no_memory(err);
	memcpy(array, &new, sizeof(new));
	*cap = more;
	return QC_OK;
}
