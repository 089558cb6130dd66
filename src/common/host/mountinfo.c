/* SPDX-License-Identifier: Apache-2.0 */
/* Implements mountinfo.h. Lines that cannot be parsed are skipped. */
#include "common/host/mountinfo.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

/* Decodes the octal escapes, such as \040 for a space, that the kernel uses in paths. */
static void unescape(char *s)
{
    char *to = s;

    for (; *s; s++) {
        if (s[0] == '\\' && s[1] >= '0' && s[1] <= '3' && s[2] >= '0' && s[2] <= '7' && s[3] >= '0' && s[3] <= '7') {
            *to++ = (char)((s[1] - '0') << 6 | (s[2] - '0') << 3 | (s[3] - '0'));
            s += 3;
        } else {
            *to++ = *s;
        }
    }
    *to = '\0';
}

/* Decodes the next field of *@rest into @out, where it is cut off at @size. */
static bool next_field(char **rest, char *out, size_t size)
{
    char *field = strsep(rest, " \n");

    if (field)
        unescape(field);
    (void)snprintf(out, size, "%s", field ? field : "");
    return field != NULL;
}

static bool parse(char *line, struct mountinfo *out)
{
    char word[32];
    const char *owner;

    out->id = (unsigned)strtoul(line, NULL, 10);
    (void)next_field(&line, word, sizeof(word));
    (void)next_field(&line, word, sizeof(word)); /* the parent's ID */
    (void)next_field(&line, out->dev, sizeof(out->dev));
    (void)next_field(&line, out->root, sizeof(out->root));
    (void)next_field(&line, out->dir, sizeof(out->dir));
    (void)next_field(&line, out->options, sizeof(out->options));
    out->read_only = strncmp(out->options, "ro", 2) == 0;
    out->shared = false;
    while (next_field(&line, word, sizeof(word)) && strcmp(word, "-") != 0)
        out->shared |= strncmp(word, "shared:", 7) == 0;
    if (!next_field(&line, out->type, sizeof(out->type)))
        return false;
    (void)next_field(&line, out->source, sizeof(out->source));
    owner = line ? strstr(line, ",user_id=") : NULL;
    out->owner = owner ? (unsigned)strtoul(owner + strlen(",user_id="), NULL, 10) : 0;
    return true;
}

bool mountinfo_next(FILE *f, struct mountinfo *ret)
{
    char *text = NULL;
    bool found = false;
    size_t size = 0;

    while (!found && getline(&text, &size, f) > 0)
        found = parse(text, ret);
    free(text);
    return found;
}

bool mountinfo_find(const char *dir, struct mountinfo *ret)
{
    FILE *f = fopen("/proc/self/mountinfo", "re");
    struct mountinfo m;
    bool found = false;

    while (f && mountinfo_next(f, &m)) {
        if (strcmp(m.dir, dir) != 0)
            continue;
        *ret = m;
        found = true;
    }
    if (f)
        (void)fclose(f);
    return found;
}

bool mountinfo_of_fd(int fd, struct mountinfo *ret)
{
    struct statx st;
    bool found = false;
    FILE *f;

    if (statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_MNT_ID, &st) < 0 || !(st.stx_mask & STATX_MNT_ID))
        return false;
    f = fopen("/proc/self/mountinfo", "re");
    while (f && !found && mountinfo_next(f, ret))
        found = ret->id == st.stx_mnt_id;
    if (f)
        (void)fclose(f);
    return found;
}

/* Each FUSE superblock has a directory here, which is removed before its device number is freed. A successor's has a new inode. */
uint64_t mountinfo_instance(const char *dev)
{
    struct stat st;
    char path[64];

    (void)snprintf(path, sizeof(path), "/sys/class/bdi/%s", dev);
    return stat(path, &st) == 0 ? st.st_ino : 0;
}
