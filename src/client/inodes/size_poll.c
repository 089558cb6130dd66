/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps the kernel's cached size up to date for files that are open for reading and have lost their lease, as in `tail -f` of a file that
 * another client writes (PROTOCOL 8.1, FUSE.md 3.6). kernel_size.h has the interface.
 *
 * Taking the lease back would stall the writer each time, so the client lists such files and polls the leader for their sizes every 100 ms,
 * many in one request. A poll only ever raises the kernel's size. When nobody writes any more, the reply grants a read lease and polling
 * ends. With servers that are too old for polls, the client takes the lease back every 250 ms instead.
 *
 *                      ┌── another client writes: raise the kernel's size ──┐
 *                      ▼                                                    │
 *   lease lost ──► listed ──► timer ──► polled ─────────────────────────────┤
 *                               │                                           ▼ nobody writes, or the leader cannot tell
 *                               └── cannot be polled ──► kernel_size_refresh(), which ends with the lease held
 *
 * inode.followed is set while any of this is under way. The file may be listed again meanwhile, and then stays listed.
 */
#include "client/inodes/kernel_size.h"
#include "common/wire/messages/poll_sizes.h"

#define REFRESH_NS (250 * NS_PER_MS) /* for older servers, where each attempt takes the lease from the writer */
#define RAISING_MAX 4u               /* More updates would time out while they wait for threads, and delay invalidations. */

struct size_poll {
    unsigned n;
    struct polled_file files[POLL_FILES_MAX];
    struct inode *inodes[POLL_FILES_MAX]; /* pinned */
};

static bool servers_answer_polls(const struct tc_client *c)
{
    return c->link.level >= LEVEL_SAFEGUARDS;
}

static bool has_no_lease(const struct inode *i)
{
    return !(i->held & (LEASE_S | LEASE_X)) && !i->saved;
}

static bool lease_is_moving(const struct inode *i)
{
    return i->getting || i->phase != RECALL_IDLE;
}

/* A poll is not ordered after the write-back log, so it cannot ask about a file that has operations in it. */
static bool can_poll(struct tc_client *c, const struct inode *i)
{
    return servers_answer_polls(c) && session_caching(&c->link) && has_no_lease(i) && i->op <= c->link.settled;
}

/*
 * If this client has held a lease since the poll was sent, it knows more than the reply does.
 * While pages are still being invalidated, a larger size would expose the zeros at the end of the last one.
 */
static bool poll_applies(struct tc_client *c, struct inode *i)
{
    return i->breaks == i->follow.polled_breaks && has_no_lease(i) && !lease_is_moving(i) && !c->purges && kernel_size_doubtful(c, i);
}

static void raise_next(struct tc_client *c)
{
    while (c->follow.grown && c->follow.raising < RAISING_MAX) {
        struct inode *i = c->follow.grown;

        DL_DELETE2(c->follow.grown, i, follow.prev, follow.next);
        i->follow.updating = false;
        if (poll_applies(c, i) && kernel_size_raise(c, i))
            c->follow.raising++;
        kernel_size_follow(c, i);
        inode_unpin(c, i);
    }
}

void kernel_size_raised(struct tc_client *c)
{
    ASSERT(c->follow.raising > 0);
    c->follow.raising--;
    raise_next(c);
}

static void take_result(struct rpc *r, struct inode *i, const struct polled_size *p)
{
    struct tc_client *c = r->c;

    if (p->has_grant)
        inode_take_attr(c, i, &p->attr, lease_take_grant(c, i, &p->grant, r, &p->attr), false);
    else if (poll_applies(c, i))
        inode_take_attr(c, i, &p->attr, false, false);
    if (lease_s_ok(c, i)) {
        kernel_size_refresh(c, i);
    } else if (!p->has_grant && poll_applies(c, i) && size_bounds_now(&i->kernel.size).min < i->attr.size) {
        i->follow.updating = true;
        inode_pin(i);
        DL_APPEND2(c->follow.grown, i, follow.prev, follow.next);
    } else {
        kernel_size_follow(c, i);
    }
}

static void poll_done(struct rpc *r, int status, const void *body)
{
    const struct poll_sizes_res *res = body;
    struct size_poll *poll = r->arg;
    uint32_t next = 0;

    for (unsigned k = 0; k < poll->n; k++) {
        struct inode *i = poll->inodes[k];

        i->follow.updating = false;
        if (status == 0 && next < res->files.n && res->files.items[next].attr.ino == i->ino)
            take_result(r, i, &res->files.items[next++]);
        else
            kernel_size_refresh(r->c, i);
        inode_unpin(r->c, i);
    }
    free(poll);
    raise_next(r->c);
}

static void poll_add(struct size_poll *poll, struct inode *i)
{
    i->follow.updating = true;
    i->follow.polled_breaks = i->breaks;
    inode_pin(i);
    poll->files[poll->n].ino = i->ino;
    poll->inodes[poll->n++] = i;
}

static void poll_send(struct tc_client *c, struct size_poll *poll)
{
    struct poll_sizes_req req = {.files = {poll->files, poll->n}};

    if (poll->n)
        RPC(c, MSG_POLL_SIZES, RPC_READ | RPC_HEAP_ARG, poll_sizes_req, &req, poll_sizes_res, poll_done, poll);
    else
        free(poll);
}

static void follow_later(struct tc_client *c);

static void follow_listed(struct env_timer *t)
{
    struct tc_client *c = container_of(t, struct tc_client, follow.timer);
    struct size_poll *poll = tc_calloc(1, sizeof(*poll));
    struct tc_file *f, *tmp;
    unsigned started = 0;

    DL_FOREACH_SAFE2(c->follow.files, f, tmp, follow_next)
    {
        if (f->ino->follow.updating || lease_is_moving(f->ino)) /* What is under way may end with a size from before the lease was lost. */
            continue;
        if (started++ == POLL_FILES_MAX)
            break;
        kernel_size_unfollow(c, f);
        if (can_poll(c, f->ino) && kernel_size_doubtful(c, f->ino))
            poll_add(poll, f->ino);
        else
            kernel_size_refresh(c, f->ino);
    }
    poll_send(c, poll);
    follow_later(c);
}

static void follow_later(struct tc_client *c)
{
    c->follow.timer.fn = follow_listed;
    if (c->follow.files && !env_timer_armed(&c->follow.timer))
        env_timer_set(c->env, &c->follow.timer, env_now(c->env) + (servers_answer_polls(c) ? SIZE_POLL_NS : REFRESH_NS));
}

void kernel_size_follow(struct tc_client *c, struct inode *i)
{
    struct tc_file *f;

    if (!kernel_size_doubtful(c, i))
        return;
    DL_FOREACH(i->files, f)
    {
        if (!f->follow_prev)
            DL_APPEND2(c->follow.files, f, follow_prev, follow_next);
    }
    follow_later(c);
}

void kernel_size_unfollow(struct tc_client *c, struct tc_file *f)
{
    if (f->follow_prev)
        DL_DELETE2(c->follow.files, f, follow_prev, follow_next);
    f->follow_prev = NULL;
}
