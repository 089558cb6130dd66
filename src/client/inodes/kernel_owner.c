/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements kernel_owner.h.
 *
 * The notice precedes the change, so the new owner is not known yet. The request for a lease waits at the leader behind the change, and
 * its reply has the new attributes:
 *
 *   notice ──► wait for the end of the old lease ──► take a read lease ──► update the kernel's permissions if they differ ──► done
 */
#include "client/inodes/kernel_owner.h"

#include "client/inodes/dentry_revocation.h"
#include "client/inodes/kernel_size.h"

/* If the change is withdrawn, the old lease may never end. After a longer outage, the end of the generation starts another attempt. */
#define REFRESH_NS (60 * NS_PER_S)

struct refresh_call {
    struct tc_call call;
    unsigned updates;
};

static bool is_needed(const struct tc_client *c, const struct inode *i)
{
    return c->cfg.update_size && !c->leave.asked && !ino_is_view(i->ino) && i->opens > (unsigned)i->kernel_holds;
}

static void refresh_tick(struct tc_call *call)
{
    struct inode *i = call->ino;
    bool needed = is_needed(call->c, i);

    if (needed && lease_s_ok(call->c, i) && !i->attr_cached && i->kernel.owner_changing)
        call_wait(call, &i->wq);
    else if (!needed || !kernel_permissions_wait(call, &container_of(call, struct refresh_call, call)->updates))
        call_finish(call, 0);
}

static void refresh_fini(struct tc_call *call)
{
    inode_unpin(call->c, TAKE(call->ino));
}

static void refresh_answer(struct tc_call *call TC_UNUSED, int status TC_UNUSED)
{
}

void kernel_owner_refresh(struct tc_client *c, struct inode *i)
{
    static const struct call_kind kind = {
        .size = sizeof(struct refresh_call), .tick = refresh_tick, .answer = refresh_answer, .fini = refresh_fini};
    struct tc_call *call;

    if (!is_needed(c, i))
        return;
    call = call_new(&c->calls, &kind, NULL);
    call->ino = i;
    inode_pin(i);
    call_deadline(call, env_now(c->env) + REFRESH_NS);
    call_wake(call);
}

bool kernel_owner_changes(struct tc_client *c, struct inode *i, void (*done)(void *arg), void *arg)
{
    struct inode *dir = outside_running(c, i->kernel.dentry_until) ? inode_find(c, i->kernel.dentry_dir) : NULL;

    inode_drop_attr(i);
    i->kernel.owner_changing = true;
    kernel_owner_refresh(c, i);
    return dir && outside_expire_names(dir, done, arg);
}

bool kernel_owner_unsettled(struct tc_client *c, uint64_t ino)
{
    struct inode *i = inode_find(c, ino);

    if (i && i->kernel.owner_changing && i->attr_cached && lease_s_ok(c, i))
        i->kernel.owner_changing = false;
    return i && i->kernel.owner_changing;
}

void kernel_owner_named(struct inode *dir, uint64_t ino, uint64_t until)
{
    struct inode *i = inode_find(dir->c, ino);

    if (!i)
        return;
    i->kernel.dentry_dir = dir->ino;
    i->kernel.dentry_until = until;
}
