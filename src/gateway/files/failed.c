/* SPDX-License-Identifier: Apache-2.0 */
/* What a client is told when a call of the client library fails. */
#include "common/log.h"
#include "gateway/files.h"
#include "gateway/http.h"
#include "gateway/path.h"

void exchange_failed(struct exchange *x, int status)
{
    static const struct {
        int error;
        unsigned status;
        const char *name, *message, *cure;
    } known[] = {
        {TC_E_NOENT, 404, "not_found", "there is no such file or directory", "GET the directory above to see its names"},
        {TC_E_NXIO, 404, "no_directory", "the directory that the users file gives you does not exist",
         "ask who looks after the gateway to make it"},
        {TC_E_STALE, 404, "not_found", "it was removed meanwhile", "GET the directory above to see its names"},
        {WALK_OUTSIDE, 404, "link_outside", "a symbolic link in this path is absolute, or leads out of what is served here",
         "use a mount, or make the link relative"},
        {TC_E_XDEV, 409, "other_tree", "this would cross the border of a directory with keys of its own",
         "use a mount, or a gateway that serves that directory"},
        {TC_E_LOOP, 404, "link_loop", "the symbolic links in this path lead in a circle, or through too many others", "correct them"},
        {TC_E_ACCES, 403, "reserved", "/" PATH_OWN " is Tercet's own", "choose another name"},
        {TC_E_PERM, 403, "forbidden", "the cluster does not let the gateway do that", "tercet key list says what the gateway's key may"},
        {TC_E_NOTDIR, 409, "not_directory", "a part of this path is no directory", "name a directory"},
        {TC_E_ISDIR, 409, "is_directory", "this is a directory", "name a file in it"},
        {TC_E_NOTEMPTY, 409, "not_empty", "the directory is not empty", "delete what is in it first, or add ?recursive"},
        {TC_E_EXIST, 412, "exists", "there is such a file already", "choose another name, or leave If-None-Match out"},
        {TC_E_CHANGED, 412, "changed", "the file was changed while the request was in progress", "fetch its current version and try again"},
        {TC_E_MLINK, 409, "too_many", "a directory has no room for more directories, or a file for more names", "use another one"},
        {TC_E_NAMETOOLONG, 400, "bad_name", "a name has more than 255 bytes", "choose a shorter one"},
        {TC_E_NOSPC, 507, "full", "the storage nodes, or the metadata members, are full", "remove files, or add storage nodes"},
        {TC_E_DQUOT, 507, "quota", "the quota of this directory, or of one above it, is full",
         "remove files there, or ask who looks after the cluster for more"},
        {TC_E_FBIG, 413, "too_large", "the file is larger than a file can be", "split it"},
    };
    static const int waits[] = {TC_E_DEADLINE, TC_E_NO_QUORUM, TC_E_QUORUM_LOST, TC_E_UNREACHABLE, TC_E_TIMEDOUT, TC_E_AGAIN,
                                TC_E_SHUTDOWN, TC_E_CANCELLED, TC_E_NO_MAP, TC_E_BACKPRESSURE, TC_E_BUSY, TC_E_SESSION_EXPIRED,
                                TC_E_SESSION_UNKNOWN, TC_E_LEASE_LOST, TC_E_FENCED, TC_E_NOT_LEADER,
                                TC_E_LIMIT};

    for (size_t i = 0; i < ARRAY_SIZE(known); i++) {
        if (status == -known[i].error) {
            exchange_error(x, known[i].status, known[i].name, known[i].cure, "%s", known[i].message);
            return;
        }
    }
    for (size_t i = 0; i < ARRAY_SIZE(waits); i++) {
        if (status == -waits[i]) {
            exchange_error(x, 503, "unavailable", "try again; tercet status says which servers are missing",
                           "the servers do not answer in time: %s", tc_strerror(status));
            return;
        }
    }
    LOG_WARN("gateway", "request failed", "error=%s", tc_error_name(status));
    exchange_error(x, 500, "failed", "see tercet status, and tercet verify FILE for its copies", "%s", tc_strerror(status));
}
