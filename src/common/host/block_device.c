/* SPDX-License-Identifier: Apache-2.0 */
/* Implements block_device.h by following partitions to their disks, and stacked devices through their `slaves` directories. */
#include "common/host/block_device.h"

#include <fcntl.h>
#include <glob.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/base/base.h"

#define STACK_DEPTH_MAX 16 /* bounds the recursion */

/* The base that all devices directly below @device share, or NULL. */
static char *common_base(const char *device)
{
    char *pattern = tc_asprintf("%s/slaves/*", device), *common = NULL;
    glob_t below;

    if (glob(pattern, 0, NULL, &below) == 0) {
        common = block_device_base(below.gl_pathv[0]);
        for (size_t i = 1; common && i < below.gl_pathc; i++) {
            char *base = block_device_base(below.gl_pathv[i]);

            if (!base || strcmp(base, common) != 0)
                free(TAKE(common));
            free(base);
        }
        globfree(&below);
    }
    free(pattern);
    return common;
}

char *block_device_base(const char *device)
{
    char *marker = tc_asprintf("%s/partition", device);
    char *whole = tc_asprintf("%s%s", device, access(marker, F_OK) == 0 ? "/.." : "");
    char *base = common_base(whole);

    if (!base)
        base = realpath(whole, NULL);
    free(whole);
    free(marker);
    return base;
}

static const char *last_name(const char *path)
{
    const char *slash = strrchr(path, '/');

    return slash ? slash + 1 : path;
}

static void add_disks(struct block_stack *s, const char *device, unsigned depth);

/* Adds the disks of all devices that match @pattern, which it frees. Returns false if there are none. */
static bool add_matches(struct block_stack *s, char *pattern, unsigned depth)
{
    glob_t found;
    bool any = depth < STACK_DEPTH_MAX && glob(pattern, 0, NULL, &found) == 0;

    for (size_t i = 0; any && i < found.gl_pathc; i++)
        add_disks(s, found.gl_pathv[i], depth + 1);
    if (any)
        globfree(&found);
    free(pattern);
    return any;
}

static void add_disks(struct block_stack *s, const char *device, unsigned depth)
{
    char *marker = tc_asprintf("%s/partition", device);
    char *whole = tc_asprintf("%s%s", device, access(marker, F_OK) == 0 ? "/.." : ""), *real = realpath(whole, NULL);

    if (real && !add_matches(s, tc_asprintf("%s/slaves/*", real), depth)) {
        char *disk = tc_asprintf("/dev/%s", last_name(real));
        size_t i = 0;

        while (i < s->n_disks && strcmp(s->disks[i], disk) != 0)
            i++;
        if (i == s->n_disks) {
            s->disks = tc_realloc(s->disks, (s->n_disks + 1) * sizeof(char *));
            s->disks[s->n_disks++] = TAKE(disk);
        }
        free(disk);
    }
    free(real);
    free(whole);
    free(marker);
}

/* The kernel's name, such as dm-3, of the volume /dev/mapper/@volume, or NULL. The caller frees it. */
static char *mapped_name(const char *sysfs, const char *volume)
{
    char *pattern = tc_asprintf("%s/class/block/dm-*", sysfs), *name = NULL;
    glob_t found;

    if (glob(pattern, 0, NULL, &found) == 0) {
        for (size_t i = 0; !name && i < found.gl_pathc; i++) {
            char *path = tc_asprintf("%s/dm/name", found.gl_pathv[i]), line[256];
            FILE *f = fopen(path, "re");

            if (f && fgets(line, sizeof line, f)) {
                line[strcspn(line, "\n")] = '\0';
                name = strcmp(line, volume) == 0 ? tc_strdup(last_name(found.gl_pathv[i])) : NULL;
            }
            if (f)
                (void)fclose(f);
            free(path);
        }
        globfree(&found);
    }
    free(pattern);
    return name;
}

/* Btrfs has a device number of its own and may span several devices, of which the mount names one. */
static void add_btrfs(struct block_stack *s, const char *sysfs, const char *source)
{
    char *name = strncmp(source, "/dev/mapper/", 12) == 0 ? mapped_name(sysfs, last_name(source)) : tc_strdup(last_name(source));
    char *pattern = name ? tc_asprintf("%s/fs/btrfs/*/devices/%s", sysfs, name) : NULL;
    glob_t found;

    if (pattern && glob(pattern, 0, NULL, &found) == 0) {
        const char *path = found.gl_pathv[0];

        (void)add_matches(s, tc_asprintf("%.*s*", (int)(last_name(path) - path), path), 0);
        globfree(&found);
    }
    free(pattern);
    free(name);
}

void block_stack_of_mount(const char *sysfs, const struct mountinfo *mount, struct block_stack *out)
{
    char *link = tc_asprintf("%s/dev/block/%s", sysfs, mount->dev), *real = realpath(link, NULL);
    bool named = strncmp(mount->source, "/dev/", 5) == 0 && strcmp(mount->source, "/dev/root") != 0;

    *out = (struct block_stack){0};
    if (named || strcmp(mount->type, "zfs") == 0)
        out->device = tc_strdup(mount->source);
    else if (real)
        out->device = tc_asprintf("/dev/%s", last_name(real));
    if (real)
        add_disks(out, real, 0);
    else if (named && strcmp(mount->type, "btrfs") == 0)
        add_btrfs(out, sysfs, mount->source);
    free(real);
    free(link);
}

struct block_stack block_stack_of_dir(const char *dir)
{
    struct mountinfo *mount = tc_calloc(1, sizeof *mount);
    int fd = open(dir, O_PATH | O_CLOEXEC);
    struct block_stack stack = {0};

    if (fd >= 0 && mountinfo_of_fd(fd, mount))
        block_stack_of_mount("/sys", mount, &stack);
    if (fd >= 0)
        (void)close(fd);
    free(mount);
    return stack;
}

void block_stack_fini(struct block_stack *s)
{
    for (size_t i = 0; i < s->n_disks; i++)
        free(s->disks[i]);
    free((void *)s->disks);
    free(s->device);
    *s = (struct block_stack){0};
}
