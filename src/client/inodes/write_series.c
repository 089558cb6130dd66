/* SPDX-License-Identifier: Apache-2.0 */
/* Implements write_series.h, and the questions about truncations in client.h. */
#include "client/inodes/kernel_size.h"

bool series_request(struct tc_file *f, uint64_t off, size_t len, bool append)
{
    struct write_series *s = &f->series;
    const struct inode *i = f->ino;
    struct size_range kernel = size_bounds_for_writer(&i->kernel.size), now = size_bounds_now(&i->kernel.size);
    bool failed = f->flags & FILE_WRITE_FAILED;
    /* A call that appends begins at the kernel's size, which another client may have moved to the end of a failed call. */
    bool restarts = failed && (append || s->refused) && (off == now.min || off == now.max);
    bool continues = s->next && off == s->next && !restarts;

    if (!continues && (s->next || !failed)) { /* After a takeover, this may be any part of the call that failed. */
        s->size_min = append ? off : kernel.min;
        s->size = 0;
        series_set_error(f, 0);
    }
    s->may_append = (continues && s->may_append) || (off >= kernel.min && off <= kernel.max);
    s->next = off + len;
    return continues;
}

struct series_position series_position(const struct inode *i, uint64_t position)
{
    struct size_range kernel = size_bounds_recent(&i->kernel.size);

    return (struct series_position){.is_kernel_size = kernel.max != UINT64_MAX && (position == kernel.min || position == kernel.max),
                                    .exact = kernel.min == kernel.max, .kernel_max = kernel.max};
}

/* A local truncation can leave the upper bound above the true size, without any other client having changed the file. */
bool series_position_outdated(const struct inode *i, struct series_position p, uint64_t position)
{
    uint64_t size = i->x->rec->size;

    return p.is_kernel_size && (p.exact ? position != size : size > p.kernel_max || (size < p.kernel_max && position < size));
}

static bool owns_end(const struct tc_file *f)
{
    const struct lease_record *now = f->ino->x->rec;

    return f->series.size && f->series.size == now->size && f->series.mtime == now->mtime;
}

void series_writing(struct tc_file *f)
{
    if (!owns_end(f))
        f->series.own_from = f->ino->x->rec->size;
}

void series_written(struct tc_file *f, bool displaced)
{
    /* The kernel's size does not cover a displaced write, so it does not tell whether that belonged to an earlier, successful call. */
    f->series.size = displaced ? 0 : f->ino->x->rec->size;
    f->series.mtime = f->ino->x->rec->mtime;
}

void series_set_error(struct tc_file *f, int error)
{
    f->series.error = error;
    f->series.refused = f->series.refused && error;
    f->flags = error ? f->flags | FILE_WRITE_FAILED : f->flags & ~FILE_WRITE_FAILED;
    takeover_save_errors(f);
    if (error && !f->series.refused) /* The kernel may not count the parts that succeeded. */
        size_bounds_may_fall(&f->ino->kernel.size, f->series.size_min);
}

uint64_t series_undo_size(const struct tc_file *f, uint64_t size)
{
    uint64_t now = f->ino->x->rec->size;

    return owns_end(f) && size < now ? MAX(size, f->series.own_from) : now;
}

bool tc_may_undo_write(const struct tc_file *f, uint64_t size)
{
    struct size_range kernel = size_bounds_for_writer(&f->ino->kernel.size);

    return (f->flags & FILE_WRITE_FAILED) && size >= MIN(f->series.size_min, kernel.min) && size <= MAX(f->series.next, kernel.max);
}

bool tc_may_be_kernel_size(const struct tc_file *f, uint64_t size)
{
    struct size_range kernel = size_bounds_for_writer(&f->ino->kernel.size);

    return size >= kernel.min && size <= kernel.max;
}
