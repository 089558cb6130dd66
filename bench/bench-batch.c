/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Measures the CPU time that the metadata state machine needs for single operations, compared with batched ones (PROTOCOL 11).
 *
 *   bench-batch [CHANGES]
 *
 * It creates, renames and deletes files, with 1000 in each directory: first with one log entry for each operation, and then with 128
 * operations in each entry. There is no Raft log, and only RocksDB uses the disk. The output is in microseconds per operation.
 */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "meta/fsm/fsm.h"
#include "unit/op-batch.h"

enum kind { CREATE, RENAME, UNLINK, KINDS };
static const char *const names[KINDS] = {"create", "rename", "unlink"};
enum { DIRECTORY = 1000 };

static struct kv *kv;
static struct fsm *fsm;
static uint64_t applied, now, seq, dirs[1000];
static struct wire_arena arena;

static void check(int status)
{
    if (status == 0)
        return;
    fprintf(stderr, "bench-batch: %s\n", tc_strerror(status));
    exit(1);
}

/* Applies the request as a log entry, and decodes the reply into @res unless that is NULL. */
static void apply(uint32_t type, const struct wire_schema *schema, const void *req, const struct wire_schema *res_schema, void *res)
{
    struct buf *body = wire_encode(schema, req), *entry;
    struct command cmd = {.type = type, .time = now += 1000, .body = {body->data, body->len}, .term = 1, .expected = type == MSG_STREAM};
    struct fsm_result result = {0};

    entry = wire_encode(&command_schema, &cmd);
    check(fsm_apply(fsm, ++applied, 1, slice_of(entry->data, entry->len), &result));
    check(result.status);
    wire_arena_reset(&arena);
    if (res)
        check(wire_decode(slice_of(result.body->data, result.body->len), res_schema, &arena, res));
    fsm_result_fini(&result);
    buf_unref(body);
    buf_unref(entry);
}

static double cpu_us(void)
{
    struct timespec t;

    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
    return (double)t.tv_sec * 1e6 + (double)t.tv_nsec / 1e3;
}

static struct req_ctx next_ctx(void)
{
    seq++;
    return (struct req_ctx){.session = 1, .incarnation = 1, .seq = seq, .watermark = seq - 1};
}

static void batch_send(struct op_batch *p)
{
    struct stream_req req = op_batch_request(p, ++p->batch);

    req.ctx = (struct req_ctx){.session = 1, .incarnation = 1};
    apply(MSG_STREAM, &stream_req_schema, &req, &stream_res_schema, &p->res);
    check(tc_error_from_wire(p->res.status));
    p->first += p->n;
    if (p->res.ino_to) /* The rest of the previous range of inode numbers is not used. */
        p->ino = p->res.ino_from;
    op_batch_clear(p);
}

static void change(struct op_batch *p, enum kind kind, unsigned i)
{
    char name[32], to[32];
    uint64_t dir = dirs[i / DIRECTORY];
    struct make_req make = {.parent = dir, .mode = S_IFREG | 0644, .excl = true, .want = LEASE_X};
    struct rename_req move = {.parent = dir, .new_parent = dir};
    struct unlink_req unlink = {.parent = dir};
    const struct wire_schema *const schemas[KINDS] = {&make_req_schema, &rename_req_schema, &unlink_req_schema};
    const uint32_t types[KINDS] = {MSG_MAKE, MSG_RENAME, MSG_UNLINK};
    void *const reqs[KINDS] = {&make, &move, &unlink};

    snprintf(name, sizeof(name), "file-%u%s", i, kind == UNLINK ? "x" : "");
    snprintf(to, sizeof(to), "file-%ux", i);
    make.name = move.name = unlink.name = wire_str_of(name);
    move.new_name = wire_str_of(to);
    make.has_ctx = move.has_ctx = unlink.has_ctx = true;
    if (!p) {
        *(struct req_ctx *)reqs[kind] = next_ctx();
        apply(types[kind], schemas[kind], reqs[kind], NULL, NULL);
        return;
    }
    op_batch_add(p, types[kind], schemas[kind], reqs[kind], kind == CREATE ? p->ino++ : 0);
    if (p->n == STREAM_OPS_MAX)
        batch_send(p);
}

static void format(void)
{
    static const uint8_t sixteen[16] = {1, 2, 3};
    struct member_info member = {.id = 1, .endpoint = wire_str_of("tcp://m1:1")};
    struct genesis g = {.cluster = {sixteen, 16}, .n = 3, .w = 2, .r = 2, .pg_count = 8, .siphash_key = {sixteen, 16}, .time = 1,
                        .members = {&member, 1}, .root_mode = 0755};
    struct session_open_req open = {.has_ctx = true, .nonce = 1};
    struct cmd_level level = {.level = LEVEL_STREAM};

    applied = now = seq = 0;
    apply(CMD_GENESIS, &genesis_schema, &g, NULL, NULL);
    apply(CMD_LEVEL, &cmd_level_schema, &level, NULL, NULL);
    apply(MSG_SESSION_OPEN, &session_open_req_schema, &open, NULL, NULL);
}

static void run(unsigned n, bool batches, double us[KINDS])
{
    char dir[] = "/tmp/tercet-batch-XXXXXX", path[64];
    struct op_batch p = {.first = 1};

    if (!mkdtemp(dir))
        check(-TC_E_IO);
    snprintf(path, sizeof(path), "%s/kv", dir);
    check(kv_open_rocks(path, &(struct kv_options){0}, &kv));
    check(fsm_open(kv, &fsm));
    format();
    for (unsigned i = 0; i <= n / DIRECTORY; i++) {
        char name[32];
        struct make_req req = {.ctx = next_ctx(), .has_ctx = true, .parent = INO_ROOT, .mode = S_IFDIR | 0755, .want = LEASE_X};
        struct entry_res res;

        snprintf(name, sizeof(name), "dir-%u", i);
        req.name = wire_str_of(name);
        apply(MSG_MAKE, &make_req_schema, &req, &entry_res_schema, &res);
        dirs[i] = res.attr.ino;
    }
    batch_send(&p);
    for (enum kind kind = 0; kind < KINDS; kind++) {
        double began = cpu_us();

        for (unsigned i = 0; i < n; i++)
            change(batches ? &p : NULL, kind, i);
        if (p.n)
            batch_send(&p);
        us[kind] = (cpu_us() - began) / n;
    }
    fsm = fsm_close(fsm);
    kv_close(kv);
    check(kv_destroy_rocks(path));
    rmdir(path);
    rmdir(dir);
}

int main(int argc, char **argv)
{
    unsigned n = argc > 1 ? (unsigned)strtoul(argv[1], NULL, 10) : 50000;
    double alone[KINDS], batch[KINDS];

    if (n == 0 || n / DIRECTORY >= sizeof(dirs) / sizeof(dirs[0])) {
        fprintf(stderr, "usage: bench-batch [CHANGES], fewer than a million\n");
        return 2;
    }
    run(n, false, alone);
    run(n, true, batch);
    printf("%-8s %12s %12s\n", "us each", "alone", "of 128");
    for (enum kind kind = 0; kind < KINDS; kind++)
        printf("%-8s %12.1f %12.1f\n", names[kind], alone[kind], batch[kind]);
    return 0;
}
