/* SPDX-License-Identifier: Apache-2.0 */
/* Implements identity.h. A node that has never had a fast device still writes the short format of earlier releases. */
#include "datadir/identity.h"

#include "common/base/le.h"

/* Releases that know only version 1 would take a journal on another device for a lost one. They ignore additional bytes. */
enum { VERSION_PLAIN = 1, VERSION_FAST = 2 };
enum { AT_CLUSTER = 8, AT_STORE = 24, AT_START = 32, AT_COUNTER = 40, AT_TOKEN = 48, AT_NODE = 56, AT_HAS_LEFTOVER = 60, AT_HOME = 64 };
enum { AT_LEFTOVER = AT_HOME + PLACE_BYTES, BYTES = AT_LEFTOVER + PLACE_BYTES };

int identity_decode(const struct buf *b, struct identity *ret)
{
    const uint8_t *p = b->data;

    if (b->len < AT_COUNTER)
        return -TC_E_DAMAGED;
    if (get64(p) > VERSION_FAST)
        return -TC_E_VERSION;
    if (b->len < BYTES ? get64(p) == VERSION_FAST : p[AT_LEFTOVER - 1] || p[BYTES - 1])
        return -TC_E_DAMAGED;
    *ret = (struct identity){.store = get64(p + AT_STORE), .start = get64(p + AT_START)};
    memcpy(ret->cluster, p + AT_CLUSTER, sizeof ret->cluster);
    if (b->len < BYTES)
        return 0;
    ret->counter = get64(p + AT_COUNTER);
    ret->token = get64(p + AT_TOKEN);
    ret->node = get32(p + AT_NODE);
    ret->has_leftover = get32(p + AT_HAS_LEFTOVER) != 0;
    memcpy(ret->home.dir, p + AT_HOME, PLACE_BYTES);
    memcpy(ret->leftover.dir, p + AT_LEFTOVER, PLACE_BYTES);
    return 0;
}

int identity_peek(struct vfs *vfs, const char *dir, struct identity *ret)
{
    struct durable file;
    struct buf *b = NULL;
    int r;

    durable_init(&file, vfs, dir, "identity");
    r = durable_peek(&file, &b);
    if (r == 0)
        r = identity_decode(b, ret);
    buf_unref(b);
    durable_fini(&file);
    return r;
}

int identity_save(struct durable *file, const struct identity *id)
{
    uint8_t p[BYTES];

    put64(p, id->home.dir[0] || id->has_leftover ? VERSION_FAST : VERSION_PLAIN);
    memcpy(p + AT_CLUSTER, id->cluster, sizeof id->cluster);
    put64(p + AT_STORE, id->store);
    put64(p + AT_START, id->start);
    put64(p + AT_COUNTER, id->counter);
    put64(p + AT_TOKEN, id->token);
    put32(p + AT_NODE, id->node);
    put32(p + AT_HAS_LEFTOVER, id->has_leftover);
    memcpy(p + AT_HOME, id->home.dir, PLACE_BYTES);
    memcpy(p + AT_LEFTOVER, id->leftover.dir, PLACE_BYTES);
    return durable_save(file, slice_of(p, id->counter ? BYTES : AT_COUNTER));
}

/* An identity that cannot be read is no evidence of another disk. */
static bool is_home(const struct durable *file)
{
    struct identity id;
    int r = identity_peek(file->vfs, file->dir, &id);

    return r == 0 ? id.store == file->owner : r != -TC_E_NOENT;
}

void identity_guard(struct durable *file, uint64_t store)
{
    file->is_home = is_home;
    file->owner = store;
}
