/* SPDX-License-Identifier: Apache-2.0 */
/*
 * GET ?sha256: the file is read here, and its checksum answered. That takes as long as reading, so a line break is sent now and then:
 * JSON allows it, proxies see that something moves, and we notice when the client has left.
 *
 *   open ──► read ──► 200 ──► hash, on another thread ──► ... ──► facts once more ──► JSON
 */
#include <inttypes.h>
#include <sodium.h>
#include <string.h>

#include "common/base/json_any.h"
#include "gateway/files/operation.h"

#define PIECE (1u << 20)
#define SIGN_NS NS_PER_S

struct sum {
    struct operation op;
    struct facts facts; /* referred to */
    struct tc_file *file;
    uint64_t off, sign_at;
    struct env_queue queue;
    struct env_job job; /* hashes the piece */
    bool answered;
    char *piece;
    size_t piece_len;
    crypto_hash_sha256_state state;
    char *text; /* the answer */
    size_t text_at;
    int status;
};

static void sum_fini(void *state)
{
    struct sum *s = state;

    if (s->file)
        tc_release(s->op.f->client, s->file);
    tc_forget(s->op.f->client, s->facts.ino, 1);
    free(s->piece);
    free(s->text);
}

static void write_answer(struct sum *s, bool same, const char *etag)
{
    uint8_t hash[crypto_hash_sha256_BYTES];
    char hex[2 * sizeof hash + 1], *path = path_text(&s->op.path);
    json_t *doc;

    (void)crypto_hash_sha256_final(&s->state, hash);
    sodium_bin2hex(hex, sizeof hex, hash, sizeof hash);
    doc = json_pack("{s:o, s:I, s:s, s:o}", "path", json_name(path), "size", (json_int_t)s->off, "sha256", hex, "etag",
                    same ? json_string(etag) : json_null());
    s->text = json_dumps(doc, JSON_INDENT(2));
    ASSERT(s->text);
    json_decref(doc);
    free(path);
    exchange_go_on(s->op.x);
}

/* If it was written meanwhile the sum is of no state that it ever had, perhaps: then it bears no tag. */
static void on_facts(void *arg, int status, const struct tc_entry *entry)
{
    struct sum *s = arg;
    char before[ETAG_SIZE], after[ETAG_SIZE] = "";
    struct facts now;

    if (status == 0) {
        now = facts_of(&entry->attr);
        facts_etag(&now, after);
    }
    if (!operation_resume(&s->op, 0))
        return;
    facts_etag(&s->facts, before);
    write_answer(s, strcmp(before, after) == 0, before);
}

static void on_read(void *arg, int status, const struct iovec *iov, int n_iov, size_t len);

static void read_more(struct sum *s)
{
    s->op.call = tc_read(s->op.f->client, s->file, s->off, PIECE, on_read, s);
}

static void hash(struct env_job *j)
{
    struct sum *s = container_of(j, struct sum, job);

    (void)crypto_hash_sha256_update(&s->state, (const uint8_t *)s->piece, s->piece_len);
}

static void on_hashed(struct env_job *j)
{
    struct sum *s = container_of(j, struct sum, job);

    if (!operation_resume(&s->op, 0))
        return;
    if (env_now(s->op.f->env) >= s->sign_at)
        exchange_go_on(s->op.x);
    read_more(s);
}

/* The headers, when something could be read: until then a failure has a status of its own. */
static void answer(struct sum *s)
{
    if (s->answered)
        return;
    s->answered = true;
    exchange_add(s->op.x, "Content-Type", "application/json");
    exchange_add(s->op.x, "Cache-Control", "no-store");
    exchange_stream(s->op.x, 200, EXCHANGE_ANY);
}

static void on_read(void *arg, int status, const struct iovec *iov, int n_iov, size_t len)
{
    struct sum *s = arg;

    s->piece_len = read_gather(s->piece, status, iov, n_iov);
    s->off += len;
    if (!operation_resume(&s->op, s->answered ? 0 : status))
        return;
    answer(s);
    if (status < 0) {
        s->status = status;
        exchange_go_on(s->op.x);
    } else if (len == 0) {
        s->op.call = tc_getattr(s->op.f->client, s->facts.ino, on_facts, s);
    } else {
        s->op.busy = true;
        env_job_submit(s->op.f->env, &s->queue, &s->job);
    }
}

static ssize_t send_answer(void *op, char *buf, size_t max)
{
    struct sum *s = op;
    uint64_t now = env_now(s->op.f->env);
    size_t n;

    if (s->status < 0)
        return -1;
    if (s->text) {
        n = MIN(max, strlen(s->text) - s->text_at);
        memcpy(buf, s->text + s->text_at, n);
        s->text_at += n;
        return n > 0 ? (ssize_t)n : EXCHANGE_END;
    }
    if (now < s->sign_at)
        return 0;
    s->sign_at = now + SIGN_NS;
    buf[0] = '\n';
    return 1;
}

static void on_open(void *arg, int status, const struct tc_entry *entry)
{
    struct sum *s = arg;

    if (!operation_resume(&s->op, status))
        return;
    s->facts = facts_of(&entry->attr);
    if (read_verdict(s->op.x, &s->facts) == FAILED)
        return;
    s->sign_at = env_now(s->op.f->env) + SIGN_NS;
    s->piece = tc_malloc(PIECE);
    (void)crypto_hash_sha256_init(&s->state);
    read_more(s);
}

void sum_start(struct files *f, struct exchange *x, struct path *p, const struct facts *file)
{
    static const struct operation_ops ops = {.exchange = {.read = send_answer, .over = operation_over}, .fini = sum_fini};
    struct sum *s = operation_new(sizeof *s, &ops, f, x, p);

    s->facts = *file;
    s->job = (struct env_job){.run = hash, .done = on_hashed};
    env_queue_init(f->env, &s->queue, true);
    s->op.call = tc_open(f->client, file->ino, TC_OPEN_READ, &s->file, on_open, s);
}
