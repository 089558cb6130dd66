/* SPDX-License-Identifier: Apache-2.0 */
/* Implements snapshot_lock.h. */
#include "control/snapshot_lock.h"

#include <errno.h>

int snapshot_lock_request(int fd, const struct snapshot_lock *lock, const struct schedule *schedule)
{
    struct snapshot_req req = {.has_ctx = true, .name = wire_str_of(""), .has_lock = true, .lock = *lock, .has_schedule = schedule != NULL};
    const struct snapshot_list_req look = {.has_ctx = true, .after = UINT32_MAX};
    struct snapshot_list_res now;
    struct entry_res none;
    int r = mount_request(fd, MSG_SNAPSHOT_LIST, &look, &now);

    if (r || !now.knows_locks)
        return r ? r : -TC_E_VERSION;
    if (schedule)
        req.schedule = *schedule;
    r = mount_request(fd, MSG_SNAPSHOT, &req, &none);
    if (r || !schedule)
        return r;
    r = mount_request(fd, MSG_SNAPSHOT_LIST, &look, &now); /* An older server may have become the leader in between. */
    return r == 0 && now.schedule.lock != lock->mode ? -TC_E_VERSION : r;
}

const char *snapshot_lock_error(int r, enum failure *ret_code)
{
    static const struct {
        int error;
        enum failure code;
        const char *text;
    } errors[] = {
        {TC_E_VERSION, FAIL_TOO_OLD, "the mount or a metadata server runs an older release without locks; tercet status shows the "
                                     "versions"},
        {TC_E_ACCES, FAIL_PERMISSION, "only root can change locks, and not from a container; weakening or removing one also needs a mount "
                                      "whose key has the governance right"},
        {TC_E_PERM, FAIL_REFUSED, "its lock can only be extended, in the same mode; --bypass-governance overrides that for a governance "
                                  "lock, and nothing does for a compliance lock"},
        {TC_E_OPNOTSUPP, FAIL_REFUSED, "compliance mode is off; enable it with tercet lock policy --max=TIME"},
        {TC_E_RANGE, FAIL_LIMIT, "that is longer than the cluster allows; see tercet lock policy"},
        {TC_E_INVAL, FAIL_REFUSED, "that time has already passed"},
        {TC_E_NOENT, FAIL_NOT_FOUND, "the directory has no such snapshot of its own; see tercet snapshot list"},
        {TC_E_BUSY, FAIL_REFUSED, "a mirror has to delete this snapshot; lock its copies with tercet mirror add --lock instead"},
        {TC_E_MLINK, FAIL_LIMIT, "more snapshots would be locked than the 4095 that a cluster can have; take fewer, or shorten the lock"},
    };

    for (size_t i = 0; i < ARRAY_SIZE(errors); i++) {
        if (r == -errors[i].error) {
            *ret_code = errors[i].code;
            return errors[i].text;
        }
    }
    *ret_code = failure_of(r == 1 ? errno : r);
    return mount_strerror(r);
}

int snapshot_item_find(int fd, const char *name, struct snapshot_item *ret)
{
    struct snapshot_cursor c = {.fd = fd};

    for (const struct snapshot_item *it; (it = snapshot_next(&c));) {
        if (it->dir == c.res.dir && it->name.n == strlen(name) && memcmp(it->name.p, name, it->name.n) == 0) {
            *ret = *it;
            return 0;
        }
    }
    return c.status ? c.status : -TC_E_NOENT;
}

const char *snapshot_lock_mode(uint32_t mode)
{
    return mode == RETAIN_COMPLIANCE ? "compliance" : "governance";
}

void snapshot_lock_print(uint32_t mode, uint64_t until)
{
    char time[TIME_TEXT];

    if (mode)
        printf(" (locked until %s in %s mode)", format_time(until, time), snapshot_lock_mode(mode));
}

json_t *snapshot_lock_json(json_t *object, uint32_t mode, uint64_t until)
{
    if (mode)
        json_object_update_new(object, json_pack("{s:s, s:f}", "lock", snapshot_lock_mode(mode), "locked_until", (double)until / 1e9));
    return object;
}
