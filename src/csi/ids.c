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
