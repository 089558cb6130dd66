/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Gives a new volume the content of a snapshot or of another volume. The tree is cloned unless a file has reached a limit on clones
 * (PROTOCOL 16.5). Then cp(1) copies it from a snapshot, which no pod can change, and that starts a new chain for such a file.
 */
#include <unistd.h>

#include "csi/controller/command.h"
#include "csi/controller/handlers.h"
#include "csi/controller/survey.h"
#include "csi/controller/tree.h"

/* Returns the data directory in a new snapshot, or NULL after failing the call. The cleanup job deletes it once @volume is unlocked. */
static const char *temporary_snapshot(struct call *call, const char *volume)
{
    char *path = tree_unique(tc_asprintf("volumes/%s/.snapshots/copy", volume)), *link = tree_unique(tc_asprintf("creating/%s", volume));

    call_wake_background(call);
    if (symlink(tc_asprintf("../%s", path), link) < 0) {
        (void)tree_failed(call, "create", link);
        return NULL;
    }
    return snapshot_take_linked(call, path) < 0 ? NULL : tc_asprintf("%s/data", path);
}

int volume_copy(struct call *call, const char *volume, const char *from, const char *to)
{
    enum failure failure = FAIL_AGAIN;
    int r = command_run(call, (const char *const[]){"tercet", "clone", from, to, "--json", NULL}, &failure);

    if (r == 0 || failure != FAIL_LIMIT)
        return r;
    from = volume ? temporary_snapshot(call, volume) : from;
    if (!from)
        return -1;
    if (survey_tree(from).has_snapdir)
        return call_fail(call, GRPC_FAILED_PRECONDITION, "the source has reached the limit on clones, and cannot be copied because it "
                         "contains the name .snapshots; rename that in the source volume");
    /* Unless the attributes are named, cp ignores a failure to copy them. */
    if (command_run(call, (const char *const[]){"cp", "-aT", "--preserve=xattr", from, to, NULL}, NULL) < 0)
        return -1;
    return tree_size(from) < 0 ? tree_failed(call, "examine", from) : 0; /* The snapshot must have outlasted the copy. */
}
