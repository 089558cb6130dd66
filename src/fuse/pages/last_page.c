/* SPDX-License-Identifier: Apache-2.0 */
/* Implements last_page.h. */
#include "fuse/pages/last_page.h"

#include <unistd.h>

#include "fuse/caller/proc.h"

#define REMEMBER_NS (2 * NS_PER_S)
#define WAIT_NS (150 * NS_PER_MS) /* as for a thread that has yet to take a dentry's timeout */
#define UNSEEN_NS (2 * NS_PER_MS) /* after its READ, for a thread that /proc does not show */

static struct page_reader *slot_of(struct tc_mount *m, int tid, uint64_t ino)
{
    return &m->page_readers[(tid ? (unsigned)tid : ino) % PAGE_READERS_MAX];
}

void last_page_read(const struct fop *op, size_t len)
{
    if (op->paged && len < op->len && op->len <= (size_t)sysconf(_SC_PAGESIZE))
        *slot_of(op->m, op->tid, op->ino) = (struct page_reader){.tid = op->tid, .ino = op->ino, .read_at = env_now(op->m->env)};
}

void last_page_passed(struct tc_mount *m, int tid)
{
    if (tid && slot_of(m, tid, 0)->tid == tid)
        slot_of(m, tid, 0)->ino = 0;
}

/* It has passed once it sleeps, or has used the CPU since the page was removed. */
static bool has_passed(struct page_reader *r, uint64_t now)
{
    uint64_t before = r->cpu_ns, blocked = proc_blocked_count();
    char state = proc_state(r->tid);

    if (state == '?')
        return blocked == proc_blocked_count() && now >= r->read_at + UNSEEN_NS;
    if (state != 'R') /* Nothing holds the page's lock any more, so a thread that still waited for it would have been woken. */
        return true;
    r->cpu_ns = proc_cpu_time(r->tid);
    return before && r->cpu_ns > before;
}

bool last_page_in_use(struct tc_mount *m, uint64_t ino, uint64_t removed_at)
{
    uint64_t now = env_now(m->env);
    bool used = false;

    for (struct page_reader *r = m->page_readers; r < m->page_readers + PAGE_READERS_MAX; r++) {
        if (r->ino != ino || r->read_at > removed_at)
            continue;
        if (now >= r->read_at + REMEMBER_NS || now >= removed_at + WAIT_NS || has_passed(r, now))
            r->ino = 0;
        else
            used = true;
    }
    return used;
}
