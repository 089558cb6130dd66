/* SPDX-License-Identifier: Apache-2.0 */
/* Locks the snapshots that the receiver of a mirror takes on Tercet, and refuses a destination where that or a run cannot work. */
#include "common/wire/messages/retention.h"
#include "control/snapshot_lock.h"
#include "mirror/receive/destination.h"

static struct snapshot_lock lock_of(const struct destination *d, const char *name)
{
    return (struct snapshot_lock){.name = wire_str_of(name), .mode = d->options.compliance ? RETAIN_COMPLIANCE : RETAIN_GOVERNANCE,
                                  .keep_s = d->options.lock_s, .check_only = !*name};
}

static int refused(const struct destination *d, int r)
{
    enum failure code;
    const char *why = snapshot_lock_error(r, &code);

    return mirror_fail_as(code, "cannot lock the snapshots of %s: %s", cli_quote(d->options.path), why);
}

/* Names the kind of protected tree that contains the directory @fd, or returns NULL. */
static const char *protected_kind(int fd)
{
    const struct retention_get_req req = {.has_ctx = true};
    struct retention_res res;

    if (mount_is_versioned(fd))
        return "versioned bucket";
    return mount_request(fd, MSG_RETENTION_GET, &req, &res) == 0 && res.tree ? "write-once directory" : NULL;
}

int destination_check_protection(const struct destination *d)
{
    const struct snapshot_lock lock = lock_of(d, "");
    const char *path = cli_quote(d->options.path), *kind = d->sync == SYNC_TERCET ? protected_kind(d->root) : NULL;
    int r;

    if (kind)
        return mirror_fail_as(FAIL_REFUSED, "%s is in a %s, where directories cannot be renamed; choose another directory, "
                              "and protect its earlier copies with --lock", path, kind);
    if (!lock.keep_s)
        return 0;
    if (d->sync != SYNC_TERCET)
        return mirror_fail_as(FAIL_NOT_TERCET, "%s is not on a Tercet mount, so it cannot have locked snapshots; leave out --lock, and "
                              "protect its earlier copies with --after", path);
    r = snapshot_lock_request(d->root, &lock, NULL);
    return r ? refused(d, r) : 0;
}

int destination_lock_snapshot(const struct destination *d, const char *name)
{
    const struct snapshot_lock lock = lock_of(d, name);
    int r = lock.keep_s ? snapshot_lock_request(d->root, &lock, NULL) : 0;

    return r && r != -TC_E_PERM ? refused(d, r) : 0; /* PERM: It already has a longer lock, or one in the other mode. */
}
