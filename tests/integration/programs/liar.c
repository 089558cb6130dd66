/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A client that tests the servers' authorization checks. It opens a session and then sends every type of request, with the inode INO in
 * every inode field, and prints the result of each. The requests are otherwise meaningless, so one that is admitted does no harm.
 *
 *   liar KEYFILE|none INO MEMBER STORE
 *
 * MEMBER is the endpoint of the metadata leader, and STORE that of a storage node.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "admin/query/ask.h"
#include "common/auth/own_key.h"
#include "common/wire/messages/events.h"
#include "common/wire/messages/recovery.h"

static struct fiber *self;
static struct session_open_res session;

static int ask(const char *endpoint, uint16_t type, const void *msg, struct session_open_res *ret)
{
    return rpc_ask_one(self, endpoint, &(struct rpc_request){.type = type, .body = msg, .timeout_ms = 3000}, ret);
}

/* Sets every inode field of @msg to @ino. Each list gets one item, which is stored in @room. */
static void name_all(const struct wire_schema *schema, void *msg, void *room, uint64_t ino)
{
    for (uint32_t i = 0; i < schema->n_fields; i++) {
        const struct wire_field *f = &schema->fields[i];
        void *m = (uint8_t *)msg + f->offset;

        if (f->kind == WIRE_ino) {
            memcpy(m, &ino, sizeof ino);
        } else if (f->kind == WIRE_LIST && room) {
            *(struct wire_list *)m = (struct wire_list){room, 1};
            name_all(f->sub, room, NULL, ino);
        }
    }
}

static void lie(const struct msg_desc *d, const char *endpoint, uint64_t ino)
{
    uint64_t msg[128] = {0}, item[128] = {0};
    struct req_ctx ctx = {.session = session.session, .incarnation = session.incarnation};

    name_all(d->request, msg, item, ino);
    if (d->request->n_fields && d->request->fields[0].sub == &req_ctx_schema) {
        memcpy(msg, &ctx, sizeof ctx);
    } else if (d->type == MSG_WRITE) {
        ((struct write_req *)msg)->session = session.session;
        ((struct write_req *)msg)->incarnation = session.incarnation;
    } else if (d->type == MSG_READ) {
        ((struct read_req *)msg)->session = session.session;
        ((struct read_req *)msg)->incarnation = session.incarnation;
    }
    printf("%s %s\n", d->name, tc_error_name(ask(endpoint, d->type, msg, NULL)));
}

int main(int argc, char **argv)
{
    struct session_open_req open = {.has_ctx = true, .client = {"liar", 4}, .level = LEVEL_NOW};
    char err[512];

    if (argc != 5 || own_key_open(argv[1], false, false, err, sizeof err) < 0 || !(self = tool_loop_open()))
        return 2;
    open.nonce = env_random(self->env) | 1;
    printf("session %s\n", tc_error_name(ask(argv[3], MSG_SESSION_OPEN, &open, &session)));
    printf("root %" PRIu64 "\n", session.root);
    for (uint16_t type = 1; type < (uint16_t)MSG_RAFT; type++) {
        const struct msg_desc *d = msg_find(type);
        bool to_leader = type < MSG_WRITE || type == MSG_RISK_SCAN || type == MSG_ABANDON_NODES || type == MSG_BACKUP || type == MSG_EVENTS;

        if (d && d->request && type != MSG_SESSION_OPEN)
            lie(d, argv[to_leader ? 3 : 4], strtoull(argv[2], NULL, 10));
    }
    tool_loop_close(self);
    return 0;
}
