/*
 * json.h
 *		Validation of JSON text, in one pass that builds nothing.
 */
#ifndef QC_BASE_JSON_H
#define QC_BASE_JSON_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define QC_JSON_DEPTH 64		/* deeper nesting is not judged here */

/*
 * Return true if the text is one JSON value (RFC 8259), perhaps with white space around it, nested
 * at most QC_JSON_DEPTH deep. After false, ask a full parser: the text may merely be nested more
 * deeply. Neither the encoding of strings nor the code points of \u escapes are checked.
 */
extern bool qc_json_valid(const void *text, size_t len);

#endif							/* QC_BASE_JSON_H */
