/*
 * jsonb_array.c
 *		Building a long jsonb array (jsonb_array.h).
 *
 * This writes the stored form of jsonb, which pg_upgrade keeps the same in all versions.
 */
#include "pg/base/jsonb_array.h"

#include "pg/base/compat.h"

void
qlog_jsonb_array_begin(QlogJsonbArray *array)
{
	initStringInfo(&array->entries);
	initStringInfo(&array->elements);
}

/* An entry holds the length of its element with the padding before it, or now and then its end. */
void
qlog_jsonb_array_add(QlogJsonbArray *array, const Jsonb *element)
{
	int			begin = array->elements.len;
	bool		has_offset = array->entries.len / sizeof(JEntry) % JB_OFFSET_STRIDE == 0;
	JEntry		entry = JENTRY_ISCONTAINER;

	Assert(!JsonContainerIsScalar(&element->root));
	appendBinaryStringInfo(&array->elements, "\0\0\0", (int) INTALIGN(begin) - begin);
	appendBinaryStringInfo(&array->elements, (const char *) &element->root, (int) (VARSIZE(element) - VARHDRSZ));
	if (array->elements.len + array->entries.len + 2 * sizeof(JEntry) > JENTRY_OFFLENMASK)
		ereport(ERROR,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("result is too large for one jsonb array"),
				 errhint("Spread the work over several calls in one transaction.")));
	entry |= has_offset ? (JEntry) array->elements.len | JENTRY_HAS_OFF : (JEntry) (array->elements.len - begin);
	appendBinaryStringInfo(&array->entries, (const char *) &entry, sizeof(entry));
}

Jsonb *
qlog_jsonb_array_end(QlogJsonbArray *array)
{
	Size		size = offsetof(Jsonb, root.children) + array->entries.len + array->elements.len;
	Jsonb	   *result = palloc(size);

	SET_VARSIZE(result, size);
	result->root.header = JB_FARRAY | (uint32) (array->entries.len / sizeof(JEntry));
	memcpy(result->root.children, array->entries.data, array->entries.len);
	memcpy((char *) result->root.children + array->entries.len, array->elements.data, array->elements.len);
	pfree(array->entries.data);
	pfree(array->elements.data);
	return result;
}
