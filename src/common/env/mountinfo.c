/* SPDX-License-Identifier: Apache-2.0 */
/* Implements mountinfo.h. Lines that cannot be parsed are skipped. */
#include "common/env/mountinfo.h"

#include <stdlib.h>
#include <string.h>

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

bool mountinfo_next(FILE *f, struct mountinfo *ret)
{
    char *text = NULL;
    bool found = false;
    size_t size = 0;

    while (!found && getline(&text, &size, f) > 0) {
        const char *type = strstr(text, " - "), *owner = type ? strrchr(type, ' ') : NULL;
        char mode[3] = "";

        owner = owner ? strstr(owner, ",user_id=") : NULL;
        ret->owner = owner ? (unsigned)strtoul(owner + strlen(",user_id="), NULL, 10) : 0;
        ret->source[0] = '\0';
        found = type && sscanf(type, " - %63s %2047s", ret->type, ret->source) >= 1 &&
                sscanf(text, "%*s %*s %31s %*s %4095s %2s", ret->dev, ret->dir, mode) == 3;
        ret->read_only = strcmp(mode, "ro") == 0;
    }
    free(text);
    if (found) {
        unescape(ret->dir);
        unescape(ret->source);
    }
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
