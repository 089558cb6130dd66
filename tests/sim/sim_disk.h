/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A simulated disk: a vfs in memory that knows what a power loss may take.
 *
 * Bytes are kept twice where they differ, as the process sees them and as they are on the platter; in a
 * power loss every unsynced 512-byte sector is kept or dropped on its own, an unsynced size likewise, and of
 * the unsynced changes of a directory any subset survives. A crash of the process alone loses nothing.
 *
 * Faults: limits on bytes and inodes, errors on chosen operations, flipped bits, and a crash in the middle of anything:
 * after a number of mutating operations the disk freezes and all that follows fails, without effect.
 *
 * The disk outlives its node's restarts. Handles opened before sim_disk_reopen() are dead (IO), but must
 * still be closed.
 */
#pragma once

#include "common/env/vfs.h"

struct sim_disk;

enum sim_disk_op { SIM_DISK_WRITE, SIM_DISK_SYNC, SIM_DISK_META, SIM_DISK_SYNC_DIR, SIM_DISK_READ, SIM_DISK_OPS };

enum sim_loss { /* what a power loss does to what was not synced */
    SIM_LOSS_RANDOM, /* each sector, size and name for itself, with a probability drawn once */
    SIM_LOSS_ALL,    /* all of it is gone */
    SIM_LOSS_NONE,   /* all of it is kept */
};

/* @seed: of the disk's own stream of decisions. */
struct sim_disk *sim_disk_new(uint64_t seed);
void sim_disk_free(struct sim_disk *d); /* accepts NULL */
struct vfs *sim_disk_vfs(struct sim_disk *d);

/* Start of a new life: what crashed is over, faults armed by count are disarmed, old handles die. */
void sim_disk_reopen(struct sim_disk *d);
void sim_disk_power_loss(struct sim_disk *d, enum sim_loss how);
/* Makes all directories durable, as a filesystem's journal commit does. A deleted file keeps its space until its directory is durable. */
void sim_disk_commit(struct sim_disk *d);
/* Everything is gone, as on a new disk. */
void sim_disk_erase(struct sim_disk *d);

/* Freeze when the (n+1)-th mutating operation from now begins; a write may be done in part. */
void sim_disk_crash_after(struct sim_disk *d, uint64_t n);
bool sim_disk_frozen(const struct sim_disk *d);
/* From now on nothing has an effect until reopen. */
void sim_disk_freeze(struct sim_disk *d);

void sim_disk_set_limit(struct sim_disk *d, uint64_t bytes); /* 0: none */
/* Others take all that is free now, to the last byte; or give back what they took. Needs a limit. */
void sim_disk_others(struct sim_disk *d, bool take);
/* Others take @bytes more. sim_disk_others() gives them back. */
void sim_disk_others_take(struct sim_disk *d, uint64_t bytes);
/* Limits the number of files and directories; 0: no limit. A deleted file keeps its inode for as long as it keeps its space. */
void sim_disk_set_inodes(struct sim_disk *d, uint64_t inodes);
uint64_t sim_disk_inodes_free(const struct sim_disk *d); /* UINT64_MAX without a limit */
/* Other programs take all inodes that are free now, or give back all that they took. */
void sim_disk_others_inodes(struct sim_disk *d, bool take);
/* The (after+1)-th operation of kind @op from now fails with @err (-TC_E_x), once. */
void sim_disk_fail(struct sim_disk *d, enum sim_disk_op op, uint64_t after, int err);
/* Every operation of kind @op from now fails with @err; 0: no longer. */
void sim_disk_break(struct sim_disk *d, enum sim_disk_op op, int err);
/* Every operation of kind @op from now takes @ns longer. */
void sim_disk_slow(struct sim_disk *d, enum sim_disk_op op, uint64_t ns);
/* The block device's statistics show that other programs' reads and writes complete. Otherwise they never change. */
void sim_disk_traffic(struct sim_disk *d, bool reads, bool writes);
/* Flip bits of one byte, on the platter and in memory. False if there is no such byte. */
bool sim_disk_flip(struct sim_disk *d, const char *path, uint64_t off, uint8_t mask);
/* Overwrite on the platter and in memory, whatever the state. For tests of damage. */
bool sim_disk_poke(struct sim_disk *d, const char *path, uint64_t off, const void *data, size_t len);
bool sim_disk_chop(struct sim_disk *d, const char *path, uint64_t size);

/* Returns the 4 KiB page with this number, or NULL if the file has none. This is not an operation, so it has no cost and cannot fail. */
const uint8_t *sim_disk_peek(struct sim_disk *d, const char *path, uint64_t page);
/* Likewise returns the name of entry number @i of a directory, or NULL. */
const char *sim_disk_peek_name(struct sim_disk *d, const char *dir, uint32_t i);
/* Whether a power loss would leave the file's name, size and contents as they are. */
bool sim_disk_is_durable(struct sim_disk *d, const char *path);
/* @fn is called before a file is written, truncated or deleted. For a rename, which may move any number of files, @path is NULL. */
typedef void sim_disk_change_fn(void *arg, const char *path);
void sim_disk_on_change(struct sim_disk *d, sim_disk_change_fn *fn, void *arg);
/* @fn is called when a test flips, pokes or chops a file, or erases the disk, for which @path is NULL. */
void sim_disk_on_damage(struct sim_disk *d, sim_disk_change_fn *fn, void *arg);
/* Reports damage that a test does through the vfs. */
void sim_disk_note_damage(struct sim_disk *d, const char *path);
/* @fn is called with the result of each read. It may alter the data, or return an error with which the read then fails. */
typedef int sim_disk_read_fn(void *arg, const char *path, uint8_t *data, size_t len);
void sim_disk_on_read(struct sim_disk *d, sim_disk_read_fn *fn, void *arg);

uint64_t sim_disk_ops(const struct sim_disk *d);  /* mutating operations so far */
uint64_t sim_disk_flushes(const struct sim_disk *d); /* syncs that followed a write, and so had to flush the drive's cache */
uint64_t sim_disk_cost(struct sim_disk *d);       /* simulated ns of work since the last call */
uint64_t sim_disk_waited(struct sim_disk *d);     /* and of sim_disk_slow() */
uint64_t sim_disk_size(const struct sim_disk *d); /* bytes, as it reports them */
uint64_t sim_disk_used(const struct sim_disk *d); /* bytes */
uint64_t sim_disk_file_used(struct sim_disk *d, const char *path); /* bytes, without its holes */
uint64_t sim_disk_file_size(struct sim_disk *d, const char *path); /* 0 if it does not exist */
uint64_t sim_disk_hash(struct sim_disk *d);       /* of everything, as the process sees it */
