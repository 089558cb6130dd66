/* SPDX-License-Identifier: Apache-2.0 */
/* Lists and surveys the directories of volumes (see walk.h). */
#include "csi/controller/walk.h"

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/base.h"

DIR *walk_open(int parent, const char *name)
{
    int fd = openat(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

    return fd < 0 ? NULL : fdopendir(fd);
}

const char *walk_next(DIR *dir)
{
    for (const struct dirent *entry; (entry = readdir(dir));) {
        if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0)
            return entry->d_name;
    }
    return NULL;
}

static void survey_add(struct survey *s, int parent, const char *name, unsigned depth) /* NOLINT(misc-no-recursion): WALK_DEPTH_MAX */
{
    struct stat st;
    DIR *dir;

    s->has_snapdir |= strcmp(name, ".snapshots") == 0;
    if (fstatat(parent, name, &st, AT_SYMLINK_NOFOLLOW) == 0 && !S_ISDIR(st.st_mode)) {
        s->files++;
        if (S_ISREG(st.st_mode) && st.st_size == 0)
            s->newest_empty = MAX(s->newest_empty, st.st_ctime);
        return;
    }
    dir = depth < WALK_DEPTH_MAX ? walk_open(parent, name) : NULL;
    if (!dir) {
        s->partial = true;
        return;
    }
    for (const char *child; (child = walk_next(dir));)
        survey_add(s, dirfd(dir), child, depth + 1);
    (void)closedir(dir);
}

struct survey walk_survey(const char *path)
{
    struct survey s = {0};

    survey_add(&s, AT_FDCWD, path, 0);
    return s;
}
