/*
 * hash_inline.h
 *		xxHash, compiled into the file that includes this.
 *
 * A file needs this to keep a streaming state on its stack. The size of that state belongs to one
 * release of xxHash, so it must not be handed to the shared library, which may be a later one.
 */
#ifndef QC_BASE_HASH_INLINE_H
#define QC_BASE_HASH_INLINE_H

/* Inlining is left to the compiler, because forcing it fails with gcc -Og and xxHash 0.8.2 or later. */
#define XXH_INLINE_ALL
#define XXH_NO_INLINE_HINTS 1
#include <xxhash.h>

#if XXH_VERSION_NUMBER < 800
#error "qlog needs xxHash 0.8.0 or later; earlier releases compute other checksums"
#endif

#endif							/* QC_BASE_HASH_INLINE_H */
