/*
 * fields.c
 *		Checking the types of JSON values (fields.h).
 */
#include "pg/dump/fields.h"

#include "utils/builtins.h"

#include "pg/base/times.h"
#include "pg/catalog/definition.h"
#include "pg/dump/restoring.h"

#define CALL_STRINGS 3

static _Noreturn void
fields_refuse(const char *name, const char *expected)
{
	qlog_restoring_refuse(psprintf("The value of \"%s\" must be %s.", name, expected));
}

JsonbContainer *
qlog_fields_of(const TupleTableSlot *row, QlogDumpColumn column)
{
	Jsonb	   *object;

	if (row->tts_isnull[column])
		return NULL;
	object = DatumGetJsonbP(DirectFunctionCall1(jsonb_in, CStringGetDatum(TextDatumGetCString(row->tts_values[column]))));
	if (!JB_ROOT_IS_OBJECT(object))
		fields_refuse(NameStr(TupleDescAttr(row->tts_tupleDescriptor, column)->attname), "an object");
	return &object->root;
}

static JsonbValue *
fields_find(JsonbContainer *object, const char *key)
{
	JsonbValue *value = object == NULL ? NULL : getKeyJsonValueFromContainer(object, key, (int) strlen(key), NULL);

	return value == NULL || value->type == jbvNull ? NULL : value;
}

char *
qlog_field_string(JsonbContainer *object, const char *key)
{
	const JsonbValue *value = fields_find(object, key);

	if (value == NULL)
		return NULL;
	if (value->type != jbvString)
		fields_refuse(key, "a string");
	return pnstrdup(value->val.string.val, value->val.string.len);
}

int64
qlog_field_count(JsonbContainer *object, const char *key, int64 max)
{
	const JsonbValue *value = fields_find(object, key);
	int64		count = -1;

	if (value == NULL)
		return 0;
	if (value->type == jbvNumeric)
		count = DatumGetInt64(DirectFunctionCall1(numeric_int8, NumericGetDatum(value->val.numeric)));
	if (count < 0 || count > max)
		fields_refuse(key, psprintf("a number from 0 to " INT64_FORMAT, max));
	return count;
}

int64
qlog_field_time(JsonbContainer *object, const char *key)
{
	const char *string = qlog_field_string(object, key);
	Datum		time;

	if (string == NULL)
		return 0;
	time = DirectFunctionCall3(timestamptz_in, CStringGetDatum(string), ObjectIdGetDatum(InvalidOid), Int32GetDatum(-1));
	if (TIMESTAMP_NOT_FINITE(DatumGetTimestampTz(time)))
		fields_refuse(key, "a finite time");
	return Max(qlog_unix_us(DatumGetTimestampTz(time)), 1);
}

static _Noreturn void
fields_refuse_calls(void)
{
	fields_refuse("calls", "an array of arrays of three strings");
}

/* Return the array of the calls, or of one call. Neither is empty. */
static JsonbContainer *
fields_array_of_calls(const JsonbValue *value)
{
	if (value == NULL || value->type != jbvBinary || !JsonContainerIsArray(value->val.binary.data) ||
		JsonContainerSize(value->val.binary.data) == 0)
		fields_refuse_calls();
	return value->val.binary.data;
}

List *
qlog_field_calls(JsonbContainer *object)
{
	JsonbContainer *array = fields_array_of_calls(fields_find(object, "calls"));
	List	   *calls = NIL;

	for (uint32 i = 0; i < JsonContainerSize(array); i++)
	{
		JsonbContainer *call = fields_array_of_calls(getIthJsonbValueFromContainer(array, i));
		const char *strings[CALL_STRINGS];

		for (uint32 k = 0; k < CALL_STRINGS; k++)
		{
			const JsonbValue *string = getIthJsonbValueFromContainer(call, k);

			if (JsonContainerSize(call) != CALL_STRINGS || string->type != jbvString)
				fields_refuse_calls();
			strings[k] = pnstrdup(string->val.string.val, string->val.string.len);
		}
		calls = qlog_definition_add(calls, strings[0], strings[1], strings[2]);
	}
	return calls;
}
