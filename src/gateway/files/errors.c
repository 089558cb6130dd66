/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Translates the errors of the filesystem into HTTP responses with a message and a suggested action, and tells which errors are temporary
 * (503). It also has the two checks with which a file request begins: that the gateway is connected to the cluster, and that the path in
 * the URL is valid. The declarations are in files.h.
 */
#include "gateway/files/files.h"
#include "pathfs/remove.h"
#include "pathfs/resolve.h"

bool files_ready(const struct files *files, struct exchange *x)
{
    if (!files->fs.client && files->key_refused)
        exchange_error(x, 503, "unavailable", GATEWAY_KEY_HINT, "the gateway has no valid key for this cluster");
    else if (!files->fs.client)
        exchange_error(x, 503, "unavailable", "try again; tercet status shows the state of the cluster",
                       "the gateway is not connected to the metadata cluster yet");
    return files->fs.client != NULL;
}

bool files_path(struct exchange *x, const char *raw, struct path *ret)
{
    const char *why;

    if (path_parse(raw, ret, &why))
        return true;
    exchange_error(x, 400, "bad_name", "percent-encode each name in the path separately", "invalid path: %s", why);
    return false;
}

int files_overwritten(struct exchange *x)
{
    return exchange_error(x, 503, "overwritten", "try again, or read the file from a snapshot",
                          "another client overwrote the file while it was being read");
}

int files_partly_deleted(struct exchange *x, const char *what, int status)
{
    const struct http_failure *f = http_failure_of(status);

    return exchange_error(x, 409, "partly_deleted", "repeat the request, or find what was deleted with ?removed and ?deleted",
                          "%s may have been partly deleted before the request failed: %s", what, f ? f->message : tc_strerror(status));
}

const struct http_failure *http_failure_of(int status)
{
    static const struct http_failure known[] = {
        {TC_E_NOENT, 404, "not_found", "no such file or directory", "check the path, or list the parent directory"},
        {TC_E_NXIO, 404, "no_directory", "your home directory does not exist", "ask the gateway's administrator to create it"},
        {TC_E_STALE, 404, "not_found", "the file or directory was deleted during the request", "list the parent directory again"},
        {PATHFS_OUTSIDE, 404, "link_outside", "a symbolic link in the path is absolute or points outside the served directory",
         "use a mount, or make the link relative"},
        {PATHFS_TOO_DEEP, 400, "too_deep", "the request would create more than 256 nested directories", "use a shorter path"},
        {TC_E_XDEV, 409, "other_tree",
         "the operation crosses the boundary of a directory that has its own keys, or moves a directory in a versioned or write-once one",
         "use a mount, transfer the files one by one, or use a gateway that serves the directory with its own keys"},
        {TC_E_LOOP, 404, "link_loop", "too many levels of symbolic links", "check the links in the path for a loop"},
        {TC_E_ACCES, 403, "reserved", "the name /" PATHFS_PRIVATE " is reserved", "choose another name"},
        {TC_E_PERM, 403, "forbidden",
         "the file is locked, the directory contains a locked file, or the gateway's key does not allow this",
         "check the file's retention with tercet lock, and the permissions of the gateway's key with tercet key list"},
        {TC_E_NOTDIR, 409, "not_directory", "a component of the path is not a directory", "check the path"},
        {TC_E_ISDIR, 409, "is_directory", "this is a directory", "add a file name to the path"},
        {TC_E_NOTEMPTY, 409, "not_empty", "the directory is not empty, or is a bucket that has S3 versions",
         "delete its contents first, or add ?recursive; only an S3 client can delete versions"},
        {PATHFS_HAS_SNAPSHOTS, 409, "has_snapshots", "the directory contains snapshots, or a versioned bucket that is not empty",
         "delete the snapshots, which tercet snapshot list --all shows, and delete all versions with an S3 client"},
        {TC_E_ROFS, 403, "read_only", "snapshots are read-only", "copy the file out of the snapshot, or restore it from Versions"},
        {TC_E_EXIST, 412, "exists", "a file with this name already exists", "choose another name, or omit If-None-Match"},
        {TC_E_CHANGED, 412, "changed", "the file was changed while the request was in progress", "fetch its current version and try again"},
        {TC_E_MLINK, 409, "too_many", "the directory has too many subdirectories, or the file has too many hard links",
         "use another directory or file"},
        {TC_E_NAMETOOLONG, 400, "bad_name", "a name is longer than 255 bytes", "choose a shorter name"},
        {TC_E_NOSPC, 507, "full", "the cluster is out of space", "delete files, or add storage capacity"},
        {TC_E_DQUOT, 507, "quota", "the quota of this directory or of a parent directory is exceeded",
         "delete files, or ask an administrator to raise the quota"},
        {TC_E_DAMAGED, 500, "failed", "stored data is corrupt", "run `tercet damaged` to list the files that have lost data"},
        {TC_E_FBIG, 413, "too_large", "the file exceeds the maximum file size", "split it into smaller files"},
    };

    for (size_t i = 0; i < ARRAY_SIZE(known); i++) {
        if (status == -known[i].error)
            return &known[i];
    }
    return NULL;
}

bool failure_is_temporary(int status)
{
    static const int waits[] = {TC_E_DEADLINE, TC_E_NO_QUORUM, TC_E_QUORUM_LOST, TC_E_UNREACHABLE, TC_E_TIMEDOUT, TC_E_AGAIN,
                                TC_E_SHUTDOWN, TC_E_CANCELLED, TC_E_NO_MAP, TC_E_BACKPRESSURE, TC_E_BUSY, TC_E_SESSION_EXPIRED,
                                TC_E_SESSION_UNKNOWN, TC_E_LEASE_LOST, TC_E_FENCED, TC_E_NOT_LEADER,
                                TC_E_LIMIT};

    for (size_t i = 0; i < ARRAY_SIZE(waits); i++) {
        if (status == -waits[i])
            return true;
    }
    return false;
}

void exchange_failed(struct exchange *x, int status)
{
    const struct http_failure *f = http_failure_of(status);

    if (f) {
        exchange_error(x, f->status, f->name, f->cure, "%s", f->message);
        return;
    }
    if (failure_is_temporary(status)) {
        exchange_error(x, 503, "unavailable", "try again; tercet status shows which servers are down",
                       "the cluster did not respond in time: %s", tc_strerror(status));
        return;
    }
    exchange_error(x, 500, "failed", "check tercet status, and the file's replicas with tercet verify FILE", "%s", tc_strerror(status));
}
