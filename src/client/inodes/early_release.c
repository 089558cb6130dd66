/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A client keeps the write lease of a closed file for a second, along with its buffered data. Another client that goes through a set of
 * new files would recall them one by one, and wait for a flush and two log entries each time. So when readers demand two closed files in
 * quick succession, the holder flushes its other closed files together and returns their leases, which takes only a few entries.
 *
 * This is the release that would follow within a second anyway, so a wrong guess costs little. A file takes part only once while its inode
 * is cached, so files that are reopened all the time keep their leases however often another client polls some of them.
 */
#include "client/inodes/early_release.h"

#define BURST_NS (250 * NS_PER_MS) /* between two demands that belong to one pass over the files */
#define SCAN_MAX 1024u             /* leases per demand, which bounds the work and the delay for the reader that is waiting */

static bool is_candidate(const struct inode *i)
{
    return i->x && i->opens == 0 && !i->released_early && i->attr.nlink > 0;
}

void early_release_progress(struct tc_client *c, struct inode *i)
{
    /* Waiting for the last replica lets the lease end with the file marked clean. */
    if (!i->x || !i->x->release_early || i->dirty_blocks || i->n_flights || i->n_tails)
        return;
    i->x->release_early = false;
    if (i->opens == 0 && !i->writers && !i->ask && !i->making && !i->x->rec->cut && c->link.state == SESSION_VALID)
        lease_end_unasked(c, i);
}

static void release_closed_files(struct tc_client *c)
{
    struct inode *i, *next;
    unsigned n = 0;

    DL_FOREACH_SAFE2(c->x_list, i, next, x_next)
    {
        if (++n > SCAN_MAX || c->flight_bytes >= FLIGHT_BYTES_MAX)
            break;
        if (!is_candidate(i) || i->phase != RECALL_IDLE)
            continue;
        i->released_early = i->x->release_early = true;
        (void)flush_all(c, i);
        early_release_progress(c, i);
    }
}

void early_release_demanded(struct tc_client *c, uint64_t ino)
{
    struct inode *i = inode_find(c, ino);
    uint64_t now = env_now(c->env);

    if (!i || !is_candidate(i))
        return;
    i->released_early = true;
    if (now < c->demand_burst_until)
        release_closed_files(c);
    c->demand_burst_until = now + BURST_NS;
}
