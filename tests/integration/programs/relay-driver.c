/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A client that misuses relayed writes (PROTOCOL 4.11), for test-relay.py.
 *
 *   relay-driver KEY ENDPOINT             prints the status of the storage node
 *   relay-driver KEY ENDPOINT INODE N     writes N chunks through it, and never claims the data at the recipients
 *
 * As recipients it names every node twice, and one that does not exist. It prints the result of the last WRITE, and then that of a RELAY
 * of its own.
 */
#include <stdio.h>

#include "admin/query/ask.h"
#include "common/auth/own_key.h"
#include "common/base/le.h"
#include "common/base/block_checksum.h"
#include "common/wire/map.h"

static struct fiber *self;
static struct rpc_link *node;
static uint64_t timeout = NS_PER_S;

static int ask(uint16_t type, const void *msg, struct buf *payload, void *ret)
{
    const struct rpc_query q = {.type = type, .body = msg, .payload = payload, .deadline = env_now(self->env) + timeout};

    return rpc(self, node, &q, ret);
}

/* A request is lost if the connection takes long to be made. */
static void await_connection(void)
{
    for (unsigned i = 0; i < 100 && ask(MSG_MAP_GET, &(struct map_get_req){0}, NULL, NULL) < 0; i++)
        (void)fiber_sleep_ms(self, 200);
    timeout = 60 * NS_PER_S;
}

static int write_chunks(const struct map *m, uint64_t ino, unsigned long n, struct buf *data)
{
    uint64_t recipients[2 * PG_VOTERS_MAX] = {1}, sums[BLOCKS_PER_CHUNK];
    struct write_item it = {.ino = ino, .count = BLOCKS_PER_CHUNK, .vepoch = 1, .vseq = 1, .sums = {(const uint8_t *)sums, sizeof sums}};
    struct write_req req = {.session = UINT32_MAX, .incarnation = 1, .items = {&it, 1}, .recipients = {recipients, 1}};
    struct write_res res = {0};
    int r = 0;

    ASSERT(m->pgs && m->n_stores < PG_VOTERS_MAX);
    for (uint32_t i = 0; i < 2 * m->n_stores; i++) {
        recipients[req.recipients.n++] = m->stores[i / 2].store;
        if (strcmp(m->stores[i / 2].endpoint, node->endpoint) == 0)
            req.store = m->stores[i / 2].store;
    }
    for (uint32_t i = 0; i < BLOCKS_PER_CHUNK; i++)
        sums[i] = htole64(block_sum(data->data));
    for (; n > 0 && r == 0; it.index++) {
        it.pg = map_pg_of(m, ino, it.index);
        it.pg_epoch = m->pgs[it.pg].epoch;
        if (!map_is_voter(&m->pgs[it.pg], req.store))
            continue;
        r = ask(MSG_WRITE, &req, data, &res);
        if (r == 0)
            r = res.items.n == 1 ? tc_error_from_wire(res.items.items[0].status) : -TC_E_BAD_MESSAGE;
        n--;
    }
    return r;
}

static int misuse(uint64_t ino, unsigned long n)
{
    struct relay_req relay = {.ino = ino, .count = BLOCKS_PER_CHUNK, .vepoch = 1, .vseq = 1};
    struct buf *data = buf_new(CHUNK_SIZE);
    struct map *m = map_new();
    struct cluster_map msg;
    int r = ask(MSG_MAP_GET, &(struct map_get_req){0}, NULL, &msg);

    memset(data->data, 'x', CHUNK_SIZE);
    data->len = CHUNK_SIZE;
    if (r == 0)
        r = map_apply(m, &msg);
    if (r == 0) {
        printf("%s\n", tc_error_name(write_chunks(m, ino, n, data)));
        printf("%s\n", tc_error_name(ask(MSG_RELAY, &relay, data, NULL)));
    }
    map_free(m);
    buf_unref(data);
    return r;
}

static int print_status(void)
{
    struct status_res res;
    int r = ask(MSG_STORE_STATUS, &(struct status_req){.what = STATUS_STATS}, NULL, &res);

    if (r == 0)
        printf("%.*s\n", (int)res.json.n, res.json.p);
    return r;
}

int main(int argc, char **argv)
{
    static const uint64_t any_cluster;
    char err[512];
    int r;

    if ((argc != 3 && argc != 5) || own_key_open(argv[1], false, false, err, sizeof err) < 0 ||
        !(self = tool_loop_open()) || rpc_link_open(self->env, argv[2], &any_cluster, &node) < 0)
        return 2;
    await_connection();
    r = argc == 3 ? print_status() : misuse(strtoull(argv[3], NULL, 10), strtoul(argv[4], NULL, 10));
    if (r < 0)
        fprintf(stderr, "relay-driver: %s\n", tc_strerror(r));
    rpc_link_close(node);
    tool_loop_close(self);
    return r < 0;
}
