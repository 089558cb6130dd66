/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Serves GET of a file with ?sha256: the gateway reads the file and responds with its SHA-256, size and ETag as JSON. The ETag is null if
 * the file changed meanwhile. Hashing runs on a worker thread.
 *
 * This takes as long as reading the file, so the response starts early, and a line break is sent about every second. JSON allows that,
 * proxies do not time out, and the gateway notices when the client has left.
 */
#include <sodium.h>
#include <string.h>

#include "gateway/files/handlers.h"
#include "pathfs/reader.h"

#define KEEPALIVE_NS NS_PER_S

struct hashing {
    crypto_hash_sha256_state state;
    const char *data;
    ssize_t len; /* of the piece, or the error that ended the reading */
    uint64_t size;
};

static void hash_piece(void *arg)
{
    struct hashing *h = arg;

    (void)crypto_hash_sha256_update(&h->state, (const uint8_t *)h->data, (size_t)h->len);
}

/* If the file was written meanwhile, it may never have had this checksum, so the response then has no ETag. */
static int send_result(struct request *rq, const struct path *path, const struct node *opened, struct hashing *h)
{
    uint8_t hash[crypto_hash_sha256_BYTES];
    char hex[2 * sizeof hash + 1], before[ETAG_SIZE], after[ETAG_SIZE], *text;
    struct node now;
    json_t *doc;

    (void)pathfs_getattr(rq->f, opened->ino, &now);
    node_etag(opened, before);
    node_etag(&now, after);
    (void)crypto_hash_sha256_final(&h->state, hash);
    sodium_bin2hex(hex, sizeof hex, hash, sizeof hash);
    doc = json_pack("{s:o, s:I, s:s, s:o}", "path", files_path_json(path), "size", (json_int_t)h->size, "sha256", hex, "etag",
                    strcmp(before, after) == 0 ? json_string(before) : json_null());
    text = fiber_own(rq->f, json_dumps(request_own_json(rq, doc), JSON_INDENT(2)));
    ASSERT(text);
    return request_write(rq, text, strlen(text));
}

int files_checksum(struct request *rq, const struct path *path, const struct node *file)
{
    struct env *env = rq->files->fs.env;
    struct env_queue *queue = fiber_alloc(rq->f, sizeof *queue, NULL);
    uint64_t keepalive_at = env_now(env) + KEEPALIVE_NS;
    struct pathfs_reader *reader;
    struct hashing h = {0};
    int r = pathfs_reader_open(rq->f, file->ino, &reader);

    if (r < 0 || read_verdict(rq->x, &reader->node) == FAILED)
        return r;
    pathfs_reader_select(reader, 0, INT64_MAX); /* up to its end, even if it grows */
    reader->ahead = true;
    h.len = pathfs_reader_next(reader, &h.data);
    if (h.len < 0 && h.len != -TC_E_NODATA) /* Until the headers are sent, a failure can have its own status. */
        return (int)h.len;
    exchange_add(rq->x, "Content-Type", "application/json");
    exchange_add(rq->x, "Cache-Control", "no-store");
    exchange_stream(rq->x, 200, EXCHANGE_ANY);
    env_queue_init(env, queue, true);
    (void)crypto_hash_sha256_init(&h.state);
    for (; h.len > 0; h.len = pathfs_reader_next(reader, &h.data)) {
        fiber_run_job(rq->f, queue, hash_piece, &h);
        h.size += (uint64_t)h.len;
        if (env_now(env) >= keepalive_at) {
            keepalive_at = env_now(env) + KEEPALIVE_NS;
            request_offer(rq, "\n");
        }
    }
    return h.len == -TC_E_NODATA ? send_result(rq, path, &reader->node, &h) : (int)h.len;
}
