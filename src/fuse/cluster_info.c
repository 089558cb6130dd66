/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Answers getxattr(2) for TERCET_XATTR_CLUSTER (control.h), through which commands learn the metadata servers, configuration file and key
 * file of a mount. The value also says if the mount has never been connected. The servers are the client's current ones, or else those
 * recorded at the start. No server is involved, so this works without a session.
 */
#include <stdio.h>

#include "client/unsaved.h"
#include "common/auth/own_key.h"
#include "common/config/config.h"
#include "control/control.h"
#include "fuse/takeover/requests.h"
#include "fuse/takeover/mount_record.h"

bool cluster_info_is_asked(const struct pending_request *t)
{
    size_t at = sizeof(struct fuse_in_header) + sizeof(struct fuse_getxattr_in);

    return t->id && t->q->opcode == FUSE_GETXATTR && t->b->len == at + sizeof(TERCET_XATTR_CLUSTER) &&
           memcmp(t->b->data + at, TERCET_XATTR_CLUSTER, sizeof(TERCET_XATTR_CLUSTER)) == 0;
}

static const char *config_path(const struct tc_mount *m)
{
    for (const char *const *arg = m->argv; *arg; arg++) {
        if (strncmp(*arg, "--config=/", 10) == 0)
            return *arg + 9;
    }
    return "";
}

static const char *state_of(const struct tc_mount *m)
{
    if (!m->root && m->kept->generation <= 1 && m->client && !tc_client_root(m->client))
        return TERCET_NEVER_CONNECTED;
    if (m->client && tc_client_fence(m->client) != TC_FENCE_NONE)
        return tc_client_fence(m->client) == TC_FENCE_CLOSED ? TERCET_FENCED : TERCET_FENCE_MOUNT;
    return "";
}

void cluster_info_reply(fuse_req_t req, size_t size)
{
    const struct tc_mount *m = mount_of(req);
    const char *servers[CONFIG_METAS_MAX];
    unsigned n = m->client ? tc_client_members(m->client, servers, CONFIG_METAS_MAX) : 0;
    char *value = NULL;
    size_t len = 0;
    FILE *out = open_memstream(&value, &len);

    ASSERT(out);
    for (unsigned i = 0; i < n; i++)
        fprintf(out, "%s%s", i ? "," : "", servers[i]);
    fprintf(out, "%s%c%s%c%s", n ? "" : m->kept->members, '\0', config_path(m), '\0', own_key_watched() ? own_key_path() : KEYFILE_NONE);
    fprintf(out, "%c%s%c%s", '\0', state_of(m), '\0', m->root && !m->early && !unsaved_exists(m->client) ? TERCET_CLEAN : "");
    fprintf(out, "%c%s", '\0', m->client && unsaved_has_untold_loss(m->client) ? TERCET_LOST : "");
    (void)fclose(out);
    if (size == 0)
        fuse_reply_xattr(req, len);
    else if (size < len)
        fuse_reply_err(req, ERANGE);
    else
        fuse_reply_buf(req, value, len);
    free(value);
}
