/*
 * store_room.h
 *		Disk space that is allocated ahead for the next checkpoint.
 *
 * No file is deleted before a checkpoint says that it is not needed. So a full disk can free itself only
 * if that checkpoint fits, and the reserve (disk.h) is enough only for a small one. A checkpoint needs room
 * for its new rows, and for a copy of each page that it changes, which can be the whole store.
 *
 * That room is allocated beyond the end of the store's file. Other programs cannot take it, and backups do not
 * copy it. A commit claims the room for the rows that it adds, and fails if there is none. The checkpointer keeps
 * room for the copies, as far as the disk can spare it. A small store needs neither, and takes no extra space.
 *
 * Nothing is allocated if qlog.disk_reserve is 0, or on a file system where allocated blocks are no promise.
 * The functions may take the disk lock, and never raise.
 */
#ifndef QLOG_FILES_STORE_ROOM_H
#define QLOG_FILES_STORE_ROOM_H

#include "postgres.h"

#include "core/commit/plan.h"

/* Claim room for the rows that this plan adds. Returns false if the disk has none. */
extern bool qlog_store_room_claim(const QcPlan *plan);

/* Return the bytes of this room that lie on the file system of a directory. Takes no lock. */
extern uint64 qlog_store_room_on(const char *directory);

/* The rest is for the checkpointer. Return the bytes that are claimed. It asks before it dumps the rows. */
extern uint64 qlog_store_room_claimed(void);

/*
 * A checkpoint has fulfilled so many claimed bytes, and the store now uses `used` bytes. Keep room for the next one.
 * Without `may_grow`, the file takes no further blocks.
 */
extern void qlog_store_room_keep(uint64 used, uint64 fulfilled, bool may_grow);

/* Give up all room beyond the end of the file. */
extern void qlog_store_room_release(void);

/* The store has another file from now on, which has no room yet. */
extern void qlog_store_room_forget(void);

#endif							/* QLOG_FILES_STORE_ROOM_H */
