/*
 * qlog_dump.c
 *		Entry point of qlog_dump, which decodes and verifies qlog's files without a server.
 *
 * main stands alone so that tests can link all the other files and call dump_main.
 */
#include "bin/qlog_dump.h"

int
main(int argc, char **argv)
{
	return dump_main(argc, argv, stdout, stderr);
}
