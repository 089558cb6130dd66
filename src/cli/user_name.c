/* SPDX-License-Identifier: Apache-2.0 */
/* Translates a user ID into the name of a local account (see user_name.h). */
#include "cli/user_name.h"

#include <pwd.h>
#include <stdio.h>

/* The last answer is remembered, because a lookup may go to a directory service and most lists have few users. */
const char *user_name(uint32_t uid)
{
    static char name[64];
    static uint32_t known;
    const struct passwd *pw;

    if (*name && known == uid)
        return name;
    pw = getpwuid(uid);
    known = uid;
    if (pw)
        (void)snprintf(name, sizeof(name), "%s", pw->pw_name);
    else
        (void)snprintf(name, sizeof(name), "%u", uid);
    return name;
}
