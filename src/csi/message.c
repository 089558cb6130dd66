/* SPDX-License-Identifier: Apache-2.0 */
/* Implements message.h. */
#include "csi/message.h"

#include <errno.h>

#include "control/mount_request.h"

int message_send(int dir, uint16_t type, const void *req, void *res)
{
    const int r = mount_request(dir, type, req, res);

    if (r != 1)
        return r;
    return errno == EINVAL || errno == ENOTTY ? -TC_E_VERSION : -errno;
}
