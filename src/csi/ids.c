/* SPDX-License-Identifier: Apache-2.0 */
/* Validates the IDs of volumes and snapshots. */
#include "csi/ids.h"

#include <string.h>

#define ALPHANUMERIC "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"

bool id_is_valid(const char *id)
{
    size_t len = strspn(id, ALPHANUMERIC "._-");

    return strspn(id, ALPHANUMERIC) > 0 && len <= CSI_ID_MAX && id[len] == '\0';
}

bool id_is_static(const char *id)
{
    return id[0] == '/' && id[1] != '\0';
}

bool id_is_plain_path(const char *id)
{
    if (*id != '/')
        return false;
    while (*id) {
        size_t len = strcspn(++id, "/");

        if (len <= 2 && strspn(id, ".") == len)
            return false;
        id += len;
    }
    return true;
}
