/* SPDX-License-Identifier: Apache-2.0 */
/* Implements write_series.h, and tc_append_missed_end() of client.h. */
#include "client/inodes/kernel_size.h"

bool series_request(struct tc_file *f, uint64_t off, size_t len, bool append)
{
    struct write_series *s = &f->series;
    const struct inode *i = f->ino;
    struct size_range kernel = size_bounds_for_writer(&i->kernel.size), now = size_bounds_now(&i->kernel.size);
    struct size_range current = size_bounds_history(&i->kernel.size).current;
    bool failed = f->flags & FILE_WRITE_FAILED;
    /* A call that appends begins at the kernel's size, which another client may have moved to the end of a failed call. */
    bool restarts = failed && (append || s->refused) && (off == now.min || off == now.max);
    bool continues = s->next && off == s->next && !restarts;

    if (!continues && (s->next || !failed)) { /* After a takeover, this may be any part of the call that failed. */
        s->size_min = append ? off : MAX(kernel.min, current.min);
        s->size = 0;
        series_set_error(f, 0);
    }
    s->may_append = (continues && s->may_append) || (off >= MIN(kernel.min, current.min) && off <= MAX(kernel.max, current.max));
    s->next = off + len;
    return continues;
}

static bool was_replaced(const struct size_history *h, uint64_t size)
{
    return h->replaced.min <= h->replaced.max && (size == h->replaced.min || size == h->replaced.max);
}

struct series_position series_position(const struct inode *i, uint64_t at, bool any_replaced)
{
    struct size_history h = size_bounds_history(&i->kernel.size);
    struct series_position p = {.at = at, .origin = POSITION_CALLER};

    if ((h.overtaken || any_replaced) && was_replaced(&h, at))
        p.origin = POSITION_KERNEL;
    else if (at >= h.current.min && at <= h.current.max)
        p.origin = h.current.min == h.current.max ? POSITION_KERNEL : POSITION_UNCERTAIN;
    return p;
}

static void size_was_read(void *arg, bool known, uint64_t size)
{
    struct series_position *p = arg;
    struct tc_call *call = p->call;
    struct size_history h = size_bounds_history(&call->ino->kernel.size);

    p->origin = !known || size == p->at || (h.overtaken && was_replaced(&h, p->at)) ? POSITION_KERNEL : POSITION_CALLER;
    call->ino->kernel.unreachable = !known;
    if (known)
        size_bounds_observed(&call->ino->kernel.size, p->current, size);
    takeover_save_size(call->ino);
    call->busy = false;
    if (call->answered)
        call_finish(call, 0);
    else
        call_wake(call);
}

bool series_position_waits(struct tc_call *call, struct series_position *p)
{
    const struct tc_client_config *cfg = &call->c->cfg;

    if (p->origin != POSITION_UNCERTAIN || !cfg->read_size)
        return false;
    p->call = call;
    p->current = size_bounds_history(&call->ino->kernel.size).current;
    call_leave(call);
    call->busy = true;
    cfg->read_size(cfg->arg, call->ino->ino, size_was_read, p);
    return true;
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

bool series_refuses_extension(const struct tc_file *f)
{
    bool direct = (f->flags & (TC_OPEN_UNCACHED | TC_OPEN_O_DIRECT)) || f->series.size;

    /* A size that cannot be lowered would make every further attempt look the same. */
    return (f->flags & FILE_WRITE_FAILED) || (direct && !f->ino->kernel.unreachable);
}

uint64_t series_undo_size(const struct tc_file *f, uint64_t size)
{
    uint64_t now = f->ino->x->rec->size;

    return owns_end(f) && size < now ? MAX(size, f->series.own_from) : now;
}

bool tc_append_missed_end(const struct tc_file *f)
{
    const struct inode *i = f->ino;

    return (f->flags & FILE_WRITE_FAILED) && lease_x_held(i->c, i) && !owns_end(f) && f->series.size_min != i->x->rec->size;
}
