/*
 * utf8.h
 *		Well-formed UTF-8, character by character.
 */
#ifndef QC_BASE_UTF8_H
#define QC_BASE_UTF8_H

#include <stddef.h>
#include <stdint.h>

/*
 * Decode the character at s into *code and return its length. `left` bytes are readable, at least
 * one. Return 0 if the character is malformed, which includes overlong forms, surrogates and code
 * points above 0x10FFFF.
 */
extern size_t qc_utf8_char(const uint8_t *s, size_t left, uint32_t *code);

#endif							/* QC_BASE_UTF8_H */
