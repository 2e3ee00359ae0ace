/*
 * json.h
 *		Validation and splitting of JSON text, in one pass that builds nothing.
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

/* Receives the place of an array element in the text, without the white space around it. */
typedef void (*QcJsonVisit) (void *arg, size_t offset, size_t len);

/*
 * Check a JSON array and visit its elements in order. Return false if the text is not an array
 * whose elements qc_json_valid would accept; some may have been visited by then. If a full parser
 * has accepted the text, set known_valid, which permits any depth. `visit` may leave by longjmp.
 */
extern bool qc_json_split(const void *text, size_t len, bool known_valid, QcJsonVisit visit, void *arg);

/*
 * Likewise for an object that is known to be valid JSON. Each key, with its quotes, is visited
 * before its value. Returns false if the text is not an object.
 */
extern bool qc_json_split_object(const void *text, size_t len, QcJsonVisit visit, void *arg);

/*
 * Return the address of the first quote, backslash or byte below 0x20, or `end` if there is none.
 * The first form uses SSE2 or NEON if the target has them. It leaves the last bytes to the second.
 */
extern const uint8_t *qc_json_special(const uint8_t *at, const uint8_t *end);
extern const uint8_t *qc_json_special_portable(const uint8_t *at, const uint8_t *end);

#endif							/* QC_BASE_JSON_H */
