/*
 * release.h
 *		The number of this release.
 */
#ifndef QC_BASE_RELEASE_H
#define QC_BASE_RELEASE_H

/*
 * Unlike the extension's version, this includes the number of the patch release. The Makefile
 * copies it into the scripts, and "make begin-version" raises it.
 */
#define QC_THIS_RELEASE "4.0.0"

#endif							/* QC_BASE_RELEASE_H */
