/* SPDX-License-Identifier: Apache-2.0 */
/* Implements discards.h. */
#include "client/inodes/discards.h"

#include "common/host/takeover_memory.h"

#define DISCARDS_MAX 4096u /* Each sync of the whole mount visits all entries. */
#define NO_FILE 0          /* The files beyond that limit, and the disowned ones, share this entry, which never ends. */

/* Another release may read this from the takeover state, so its layout must not change. */
struct discard_record {
    uint64_t ino;
    uint32_t error; /* as on the wire */
    uint32_t synced;
};

struct discard {
    struct discard_record rec;
    struct discard_record *kept; /* its copy in the takeover state, or NULL */
    UT_hash_handle hh;
};

static struct discard *find(const struct tc_client *c, uint64_t ino)
{
    struct discard *d;

    HASH_FIND(hh, c->loss.discards, &ino, sizeof ino, d);
    return d;
}

static struct discard *get(struct tc_client *c, uint64_t ino)
{
    struct discard *d = find(c, ino);

    if (!d) {
        d = tc_calloc(1, sizeof *d);
        d->rec.ino = ino;
        HASH_ADD(hh, c->loss.discards, rec.ino, sizeof ino, d);
    }
    return d;
}

static void save(struct tc_client *c, struct discard *d)
{
    if (!c->link.keep)
        return;
    if (!d->kept)
        d->kept = takeover_mem_alloc(c->link.keep, sizeof d->rec);
    if (d->kept) {
        *d->kept = d->rec;
        takeover_mem_add_kind(d->kept, RECORD_DISCARD);
    }
}

static void add(struct tc_client *c, uint64_t ino, uint32_t error)
{
    struct discard *d = get(c, ino);

    d->rec.error = error;
    d->rec.synced = false;
    save(c, d);
}

void discards_add(struct inode *i, int error)
{
    ASSERT(error < 0);
    add(i->c, discards_has(i) || discards_count(i->c) < DISCARDS_MAX ? i->ino : NO_FILE, tc_error_to_wire(error));
}

uint64_t discards_count(const struct tc_client *c)
{
    return HASH_COUNT(c->loss.discards);
}

bool discards_has(const struct inode *i)
{
    return find(i->c, i->ino) != NULL;
}

void discards_told(struct inode *i)
{
    struct tc_client *c = i->c;
    struct discard *d = find(c, i->ino);

    if (!d)
        return;
    if (d->kept && c->link.keep)
        takeover_mem_drop(c->link.keep, d->kept);
    HASH_DELETE(hh, c->loss.discards, d);
    free(d);
}

void discards_disown(struct inode *i)
{
    const struct discard *d = find(i->c, i->ino);

    if (d && !(d->rec.synced && find(i->c, NO_FILE)))
        add(i->c, NO_FILE, d->rec.error);
    discards_told(i);
}

int discards_unsynced(const struct tc_client *c)
{
    const struct discard *d = c->loss.discards;

    while (d && d->rec.synced)
        d = d->hh.next;
    return d ? tc_error_from_wire(d->rec.error) : 0;
}

void discards_mark_synced(struct tc_client *c)
{
    for (struct discard *d = c->loss.discards; d; d = d->hh.next) {
        d->rec.synced = true;
        save(c, d);
    }
}

void discards_restore(struct tc_client *c)
{
    void **list = takeover_mem_list(c->link.keep, RECORD_DISCARD);

    for (void **r = list; *r; r++) {
        struct discard_record *kept = *r;
        struct discard *d = get(c, kept->ino);

        d->rec = *kept;
        d->kept = kept;
        if (kept->ino != NO_FILE)
            inode_get(c, kept->ino)->unheard = tc_error_from_wire(kept->error);
    }
    free(list);
}

void discards_fini(struct tc_client *c)
{
    struct discard *d = c->loss.discards, *next;

    HASH_CLEAR(hh, c->loss.discards); /* This leaves the items linked. */
    for (; d; d = next) {
        next = d->hh.next;
        free(d);
    }
}
