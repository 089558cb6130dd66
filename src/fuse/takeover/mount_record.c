/* SPDX-License-Identifier: Apache-2.0 */
/* Stores the mount's key and its INIT exchange in the takeover state, and checks a new daemon's INIT reply against it (mount_record.h). */
#include "fuse/takeover/mount_record.h"

#include "common/auth/own_key.h"
#include "common/base/log.h"
#include "common/host/takeover_memory.h"

int mount_key_open(struct tc_mount *m)
{
    struct own_key_shared *k = takeover_mem_first(m->keep, RECORD_KEY);

    if (k)
        own_key_inherit(k);
    else
        k = takeover_mem_alloc(m->keep, sizeof(*k));
    if (!k)
        return -TC_E_NOMEM;
    own_key_share(k);
    takeover_mem_add_kind(k, RECORD_KEY);
    return 0;
}

int mount_record_open(struct tc_mount *m)
{
    void *previous = m->kept = takeover_mem_first(m->keep, RECORD_MOUNT);

    if (previous && takeover_mem_size(previous) >= sizeof(*m->kept))
        return 0;
    m->kept = takeover_mem_alloc(m->keep, sizeof(*m->kept));
    if (!m->kept)
        return -TC_E_NOMEM;
    *m->kept = (struct mount_record){0};
    if (previous)
        memcpy(m->kept, previous, takeover_mem_size(previous));
    takeover_mem_add_kind(m->kept, RECORD_MOUNT);
    if (previous)
        takeover_mem_drop(m->keep, previous);
    return 0;
}

void mount_record_init(struct tc_mount *m, const struct buf *b)
{
    m->kept->init_len = MIN(b->len, (uint32_t)sizeof(m->kept->init));
    memcpy(m->kept->init, b->data, m->kept->init_len);
}

void mount_record_reply(struct tc_mount *m, const struct iovec *iov, int count)
{
    m->kept->reply_len = (uint32_t)iov_gather(m->kept->reply, sizeof(m->kept->reply), iov, count);
    m->kept->generation = 1;
}

/* A reply is shorter for an older protocol; what it lacks is zero. */
static struct fuse_init_out init_of(const uint8_t *reply, uint32_t len)
{
    const size_t skip = sizeof(struct fuse_out_header);
    struct fuse_init_out init = {0};

    if (len > skip)
        memcpy(&init, reply + skip, MIN(len - skip, sizeof(init)));
    if (!(init.flags & FUSE_INIT_EXT))
        init.flags2 = 0;
    init.flags &= ~(uint32_t)FUSE_INIT_EXT; /* This flag only says that flags2 is valid. */
    return init;
}

uint32_t mount_record_flags2(const struct tc_mount *m)
{
    return init_of(m->kept->reply, m->kept->reply_len).flags2;
}

/* The minor version is libfuse's own, and the remaining fields are tuning: neither changes what the kernel sends. */
bool mount_record_compatible(const struct tc_mount *m, const struct iovec *iov, int count)
{
    uint8_t reply[sizeof(m->kept->reply)];
    uint32_t len = (uint32_t)iov_gather(reply, sizeof(reply), iov, count);
    struct fuse_init_out then = init_of(m->kept->reply, m->kept->reply_len), now = init_of(reply, len);

    if (now.major == then.major && now.flags == then.flags && now.flags2 == then.flags2 && now.max_write >= then.max_write &&
        now.max_pages >= then.max_pages)
        return true;
    LOG_ERR("fuse", "this version or its libfuse needs different FUSE features than the mount has; remount to upgrade",
            "flags=%x:%x max_write=%u max_pages=%u mount_flags=%x:%x mount_max_write=%u mount_max_pages=%u", now.flags2, now.flags,
            now.max_write, now.max_pages, then.flags2, then.flags, then.max_write, then.max_pages);
    return false;
}
