/* SPDX-License-Identifier: Apache-2.0 */
/* Decides what may happen to a locked file (PROTOCOL 21.1), and is the only place that stores a file's lock. */
#include "meta/retention/retention_int.h"
#include "meta/versions/version_rows.h"
#include "meta/fsm/fsm_resend.h"
#include "namespace/s3_access.h"

#define XATTR_S3_RECORD_ACL "acl: "
#define S3_ACL_MAX 32U /* bytes of its value */

bool file_is_locked(const struct fsm *f, const struct inode *in)
{
    return in && S_ISREG(in->mode) && ((in->lock & RETAIN_LEGAL_HOLD) || retention_is_running(f, retention_of(in)));
}

int locked_check(const struct fsm *f, const struct inode *in)
{
    return file_is_locked(f, in) ? -TC_E_PERM : 0;
}

int locked_check_unlink(const struct fsm *f, const struct inode *in)
{
    return in && in->version ? 0 : locked_check(f, in);
}

int locked_check_drop(const struct fsm *f, const struct inode *in, const struct versioning_req *req)
{
    if (!file_is_locked(f, in))
        return 0;
    if (in->lock & RETAIN_LEGAL_HOLD)
        return -TC_E_PERM;
    return retention_check_change(f, req->ctx.session, retention_of(in), (struct retention){0}, req->bypass_governance);
}

void locked_note_drop(struct fsm *f, const struct inode *in)
{
    if (file_is_locked(f, in))
        retention_governed(f, GOVERNED_VERSION, in->ino);
}

/* Consumes and returns the next line of an S3 record, other than its ACL. The result is empty at the end. */
static struct slice fixed_line(struct slice *record)
{
    while (record->len) {
        const char *start = record->data, *end = memchr(start, '\n', record->len);
        const size_t n = end ? (size_t)(end - start) + 1 : record->len;

        *record = slice_of(start + n, record->len - n);
        if (n < strlen(XATTR_S3_RECORD_ACL) || memcmp(start, XATTR_S3_RECORD_ACL, strlen(XATTR_S3_RECORD_ACL)) != 0)
            return slice_of(start, n);
    }
    return slice_of("", 0);
}

static bool same_but_for_acl(struct slice a, struct slice b)
{
    while (a.len || b.len) {
        const struct slice x = fixed_line(&a), y = fixed_line(&b);

        if (x.len != y.len || memcmp(x.data, y.data, x.len) != 0)
            return false;
    }
    return true;
}

/* Readers ignore the whole record if one line is malformed, or if there are too many. */
static bool has_plain_acl(struct slice record)
{
    const size_t prefix = strlen(XATTR_S3_RECORD_ACL);
    unsigned lines = 0;

    for (const char *at = record.data, *end = at + record.len, *stop; at < end; at = stop + 1) {
        stop = memchr(at, '\n', (size_t)(end - at));
        if ((size_t)(end - at) >= prefix && memcmp(at, XATTR_S3_RECORD_ACL, prefix) == 0) {
            if (!stop || ++lines > 1 || (size_t)(stop - at) - prefix - 1 >= S3_ACL_MAX)
                return false;
            for (const char *c = at + prefix; c < stop; c++) {
                if ((*c < 'a' || *c > 'z') && (*c < '0' || *c > '9') && *c != '-' && *c != ' ')
                    return false;
            }
        }
        if (!stop)
            break;
    }
    return true;
}

int locked_check_xattr(struct fsm *f, const struct inode *in, struct wire_str name, struct wire_bin value)
{
    struct kv_value old = {0};
    bool same;

    if (!file_is_locked(f, in) || name.n != strlen(XATTR_S3_RECORD) || memcmp(name.p, XATTR_S3_RECORD, name.n) != 0)
        return 0;
    (void)row_get(f, key_xattr(in->ino, name), &old);
    same = same_but_for_acl(value_slice(&old), slice_of(value.p, value.n)) &&
           (fsm_level(f) < LEVEL_POSIX || !value.n || has_plain_acl(slice_of(value.p, value.n)));
    kv_value_free(&old);
    return same ? 0 : -TC_E_PERM;
}

/* ---- storing a lock ---- */

struct inode *lock_tree_of(struct fsm *f, const struct inode *in)
{
    struct version_key k;
    struct inode *root = NULL;

    if (S_ISDIR(in->mode))
        root = protected_root(f, in);
    else if (in->version)
        root = version_key_of(f, in, &k) ? k.root : NULL;
    else if (in->nlink && in->home && !ino_is_view(in->ino))
        root = protected_root(f, fsm_inode_get(f, in->home));
    return root && root->lock ? root : NULL;
}

uint64_t lock_delegation(struct fsm *f, const struct inode *root, const struct inode *in)
{
    return in->version ? 0 : protected_delegation(f, root, fsm_inode_get(f, in->home)); /* A version has passed this check. */
}

int lock_admit(struct fsm *f, const struct inode *root, const struct inode *in)
{
    if (!in->version && !file_has_one_name(in))
        return -TC_E_MLINK;
    return in->has_lease || in->unclean_from || lock_delegation(f, root, in) ? -TC_E_BUSY : 0;
}

bool tree_has_locks(const struct fsm *f, const struct inode *root)
{
    return root->held_files || (root->retained_files && root->retained_until > fsm_lock_horizon(f));
}

/* A retention that expires is not subtracted, so the count starts again once all of them have. */
static void tree_count(struct fsm *f, const struct inode *in, int sign)
{
    struct inode *root = !in->version && file_is_locked(f, in) ? lock_tree_of(f, in) : NULL;

    if (!root || !(root->lock & RETAIN_WRITE_ONCE))
        return;
    if (!root->retained_files || root->retained_until <= fsm_lock_horizon(f))
        root->retained_files = root->retained_until = 0;
    if (in->lock & RETAIN_LEGAL_HOLD)
        count_add(&root->held_files, sign, 1);
    if (retention_is_running(f, retention_of(in))) {
        count_add(&root->retained_files, sign, 1);
        root->retained_until = MAX(root->retained_until, in->retain_until);
    }
    inode_dirty(f, root);
}

void lock_store(struct fsm *f, struct inode *in, struct retention r, bool hold)
{
    ASSERT(S_ISREG(in->mode) && !r.mode == !r.until);
    tree_count(f, in, -1);
    tally_remove(f, in);
    in->lock = r.mode | (hold ? RETAIN_LEGAL_HOLD : 0);
    in->retain_until = r.until;
    ASSERT(!in->lock || (!in->has_lease && !in->unclean_from));
    retention_granted(f, r.until);
    tally_add(f, in);
    tree_count(f, in, 1);
    revoked_note_inode(f, in, 0);
    inode_touch(f, in);
}

void lock_forget(struct fsm *f, struct inode *in)
{
    if (in && in->lock && S_ISREG(in->mode))
        lock_store(f, in, (struct retention){0}, false);
}
