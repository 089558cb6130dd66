/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the changed ranges of a file by stepping through its block versions in two snapshots side by side (see blocks.h). Asking only for
 * versions newer than the old snapshot would be wrong, because a truncation followed by growth leaves zeros that have no version.
 */
#include "mirror/plan/blocks.h"

#include <sys/stat.h>
#include <unistd.h>

#include "common/wire/schema.h"
#include "control/control.h"

#define WINDOW_MAX ((uint64_t)TC_VERSIONS_CHUNKS * BLOCKS_PER_CHUNK)
#define RANGE_MAX (UINT64_C(64) << 20) /* Data starts to flow before the end of a long range is known. */

/* Reads the runs of one file in ascending order. */
struct cursor {
    int fd;
    uint64_t size, window;
    struct tercet_versions page;
    uint64_t next_run;
    struct tc_block_run run;
    uint64_t run_end; /* in blocks */
};

static int cursor_open(struct cursor *c, int fd)
{
    struct stat st;

    *c = (struct cursor){.fd = fd, .window = WINDOW_MAX};
    if (fstat(fd, &st) < 0)
        return -1;
    c->size = (uint64_t)st.st_size;
    return 0;
}

static int page_read(struct cursor *c)
{
    uint64_t covered = 0;

    c->page.first = c->run_end;
    c->page.count = c->window;
    if (ioctl(c->fd, TERCET_IOC_VERSIONS, &c->page) < 0)
        return -1;
    if (c->page.answer.n_runs == 0 || c->page.answer.n_runs > TC_VERSIONS_RUNS) {
        errno = EIO;
        return -1;
    }
    for (uint64_t i = 0; i < c->page.answer.n_runs; i++)
        covered += c->page.answer.runs[i].count;
    c->window = MIN(2 * covered, WINDOW_MAX); /* What does not fit into a page is read again, so a fragmented file gets a small window. */
    c->next_run = 0;
    return 0;
}

static int cursor_step(struct cursor *c)
{
    uint64_t offset = c->run_end * BLOCK_SIZE;

    if (c->next_run == c->page.answer.n_runs) {
        off_t data = (off_t)offset;

        if (offset < c->size && !c->run.visible && c->size - offset > CHUNK_SIZE) /* This may be a long hole. */
            data = lseek(c->fd, data, SEEK_DATA);
        if (data < 0 && errno != ENXIO)
            return -1;
        if (data < 0 || offset >= c->size || (uint64_t)data / BLOCK_SIZE > c->run_end) {
            c->run = (struct tc_block_run){0};
            c->run_end = data < 0 || offset >= c->size ? UINT64_MAX : (uint64_t)data / BLOCK_SIZE;
            return 0;
        }
        if (page_read(c) < 0)
            return -1;
    }
    c->run = c->page.answer.runs[c->next_run++];
    c->run_end += c->run.count;
    return 0;
}

int blocks_may_differ(int old_fd, int new_fd)
{
    struct cursor old, new;

    if (cursor_open(&old, old_fd) < 0 || cursor_open(&new, new_fd) < 0)
        return -1;
    if (old.size != new.size || new.size == 0)
        return old.size != new.size;
    if (ioctl(old_fd, TERCET_IOC_VERSIONS, &old.page) < 0 || ioctl(new_fd, TERCET_IOC_VERSIONS, &new.page) < 0)
        return -1;
    return old.page.answer.epoch != new.page.answer.epoch;
}

int blocks_changed(int old_fd, int new_fd, uint64_t from, range_fn *fn, void *arg)
{
    uint64_t start = 0, end = 0; /* of the range that has not been reported yet */
    struct cursor old, new;
    bool zeros = false;
    int r = 0;

    if (cursor_open(&old, old_fd) < 0 || cursor_open(&new, new_fd) < 0)
        return -1;
    old.run_end = new.run_end = from / BLOCK_SIZE;
    for (uint64_t at = from, to; at < new.size && r == 0; at = to) {
        if ((old.run_end == at / BLOCK_SIZE && cursor_step(&old) < 0) || (new.run_end == at / BLOCK_SIZE && cursor_step(&new) < 0))
            return -1;
        to = MIN(MIN(MIN(old.run_end, new.run_end), new.size / BLOCK_SIZE + 1) * BLOCK_SIZE, new.size);
        if (old.run.epoch == new.run.epoch && old.run.seq == new.run.seq && old.run.visible == new.run.visible)
            continue;
        if (end != at || zeros != !new.run.visible || end - start >= RANGE_MAX) {
            r = end > start ? fn(arg, start, end - start, zeros) : 0;
            start = at;
            zeros = !new.run.visible;
        }
        end = to;
    }
    return r == 0 && end > start ? fn(arg, start, end - start, zeros) : r;
}

int blocks_with_data(int fd, uint64_t size, uint64_t from, range_fn *fn, void *arg)
{
    int r = 0;

    /* Reading a piece is cheaper than seeking its end, and the caller drops the blocks of zeros. */
    for (uint64_t at = from, length; at < size && r == 0; at += length) {
        off_t data = size - at > CHUNK_SIZE ? lseek(fd, (off_t)at, SEEK_DATA) : (off_t)at;

        if (data < 0)
            return errno == ENXIO ? 0 : -1;
        at = (uint64_t)data;
        length = MIN(size - at, UINT64_C(4) * CHUNK_SIZE);
        r = fn(arg, at, length, false);
    }
    return r;
}
