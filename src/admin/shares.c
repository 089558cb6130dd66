/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds or creates a share (see keys.h) in the way that a client would: it opens a session on the path, and if the path does not exist,
 * opens one on the parent and sends MAKE. Because this is an ordinary operation, clients that cache the parent directory are notified.
 */
#include "admin/keys.h"

#include <stdio.h>
#include <sys/stat.h>

#include "admin/query/leader.h"
#include "common/wire/messages/clients.h"
#include "namespace/rules.h"

struct share {
    struct fiber *f;
    struct tool_members *m;
    uint64_t session, seq;
    uint32_t incarnation;
    uint64_t root;
};

static bool may_pass(int status)
{
    return status == -TC_E_BACKPRESSURE || status == -TC_E_CROSSED;
}

/* The session makes each of these requests take effect once, however often it is sent. Only the numbers in @res stay valid. */
static int ask(struct share *s, uint16_t type, const void *body, const struct wire_schema *schema, void *res)
{
    struct leader_request req = {.type = type, .body = body, .transient = may_pass};
    struct leader_reply reply;
    int r = leader_ask(s->f, s->m, &req, &reply);

    if (r == 0 && schema)
        r = rpc_decode(&reply.answer, schema, res);
    leader_reply_fini(&reply);
    return r;
}

static struct req_ctx ctx_of(struct share *s)
{
    return (struct req_ctx){.session = s->session, .incarnation = s->incarnation, .seq = ++s->seq, .watermark = s->seq - 1};
}

/* Opens a session that is rooted at @path, and stores that directory's inode number in s->root. */
static int session_open(struct share *s, struct wire_str path)
{
    struct session_open_req req = {.has_ctx = true, .nonce = env_random(s->f->env) | 1, .client = wire_str_of("tercet key"), .root = path,
                                   .level = LEVEL_NOW};
    struct session_open_res res = {0};
    int r = ask(s, MSG_SESSION_OPEN, &req, &session_open_res_schema, &res);

    if (r < 0)
        return r;
    s->session = res.session;
    s->incarnation = res.incarnation;
    s->root = res.root;
    s->seq = 0;
    return 0;
}

static void session_close(struct share *s)
{
    struct session_close_req req = {.ctx = ctx_of(s), .has_ctx = true};

    (void)ask(s, MSG_SESSION_CLOSE, &req, NULL, NULL); /* If this fails, the session expires. */
}

static int make(struct share *s, struct wire_str name)
{
    struct make_req req = {.ctx = ctx_of(s), .has_ctx = true, .parent = s->root, .name = name, .mode = S_IFDIR | 0755, .excl = true,
                           .share = true};
    struct entry_res res;
    int r = ask(s, MSG_MAKE, &req, &entry_res_schema, &res);

    if (r == 0)
        s->root = res.attr.ino;
    return r;
}

static int failed(int status, char *text, size_t size, const char *path, const char *above)
{
    if (status == -TC_E_NOENT || status == -TC_E_NOTDIR)
        snprintf(text, size, "directory %s does not exist in the cluster; create it first", above);
    else if (status == -TC_E_EXIST)
        snprintf(text, size, "%s was just created by another process", path);
    else if (status == -TC_E_INVAL)
        snprintf(text, size, "%s is inside a directory that already has its own keys; such directories cannot be nested", path);
    else if (status == -TC_E_LIMIT)
        snprintf(text, size, "the limit of %u directories with their own keys has been reached", SHARES_MAX);
    else if (status == -TC_E_VERSION)
        snprintf(text, size, "a metadata server runs an older version that does not support directory keys; upgrade it first");
    else
        snprintf(text, size, "%s: %s", path, tc_strerror(status));
    return status;
}

int share_get(struct fiber *f, struct tool_members *m, const char *path, uint64_t *ret_root, char *text, size_t size)
{
    struct share s = {.f = f, .m = m};
    const char *name = strrchr(path, '/');
    char *above = tc_asprintf("%.*s", name == path ? 1 : (int)(name - path), path);
    int r = session_open(&s, wire_str_of(path));

    if (r == 0) {
        session_close(&s);
        if (!ino_share(s.root)) {
            snprintf(text, size, "%s is an ordinary directory, which cannot be given its own key; choose a new directory and move the "
                     "files into it (mv will copy them)", path);
            r = -TC_E_EXIST;
        }
    } else if (r == -TC_E_NOENT) {
        r = session_open(&s, wire_str_of(above));
        if (r == 0) {
            r = make(&s, wire_str_of(name + 1));
            session_close(&s);
        }
        if (r < 0)
            r = failed(r, text, size, path, above);
    } else if (r == -TC_E_LIMIT) {
        snprintf(text, size, "the cluster already has %u clients, and this command needs a session too", CLIENT_SESSIONS_MAX);
    } else {
        r = failed(r, text, size, path, path);
    }
    *ret_root = s.root;
    free(above);
    return r;
}
