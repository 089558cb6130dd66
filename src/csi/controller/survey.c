/* SPDX-License-Identifier: Apache-2.0 */
/* Implements survey.h. */
#include "csi/controller/survey.h"

#include <fcntl.h>
#include <string.h>

#include "common/host/tree_walk.h"

struct survey survey_tree(const char *path)
{
    struct tree_walk w = {.streams = true};
    struct survey s = {.partial = walk_begin(&w, open(path, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC), path) < 0};
    struct walk_entry e;

    for (enum walk_step step; (step = walk_step(&w, &e)) != WALK_END;) {
        struct stat st;

        ASSERT(e.name || step == WALK_FAILED);
        s.has_snapdir = s.has_snapdir || (e.name && strcmp(e.name, ".snapshots") == 0);
        if (step == WALK_ENTERED)
            continue;
        if (step == WALK_FAILED || fstatat(walk_here(&w)->fd[LIVE], e.name, &st, AT_SYMLINK_NOFOLLOW) < 0 || S_ISDIR(st.st_mode)) {
            s.partial = true;
            continue;
        }
        s.files++;
        if (S_ISREG(st.st_mode) && st.st_size == 0)
            s.newest_empty = MAX(s.newest_empty, st.st_ctime);
    }
    s.partial = s.partial || w.read_error < 0;
    walk_fini(&w);
    return s;
}
