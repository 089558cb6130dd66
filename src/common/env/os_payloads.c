/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Encrypts ("seals") and decrypts ("opens") the payloads of messages (PROTOCOL 12.2).
 *
 * A payload that goes to several servers is sealed once, and a relay passes on the ciphertext that it has received. That is safe because
 * servers trust each other, and a client can forge nothing but its own write. Two clients never get the same ciphertext, because anyone who
 * has a payload's key can forge another payload that passes verification.
 *
 * Each payload has a key of its own, so workers can handle them in any order. Their messages are then overtaken by others, which env.h
 * allows. Heads stay on the loop, because TLS needs them in order.
 */
#include <string.h>

#include <sodium.h>
#include <utlist.h>

#include "common/auth/gcm.h"
#include "common/env/chunk_pool.h"
#include "common/env/os_keys.h"
#include "common/wire/schema.h"

/* The attachment of a view. */
struct ciphertext {
    struct buf *sealed;
    uint8_t key[ENV_KEY_BYTES];
    bool ready;
};

enum work_kind { WORK_SEAL, WORK_SEND /* It has no job, but waits for a WORK_SEAL of the same payload. */, WORK_OPEN };

struct payload_work {
    struct env_job job;
    struct os_keys *keys;
    enum work_kind kind;
    struct payload_waiter waiter; /* A WORK_SEAL has none, because several ports may need it. */
    struct buf *head, *payload;
    uint8_t key[ENV_KEY_BYTES];
    bool intact;
    struct payload_work *prev, *next;
};

/* ---- on the loop ---- */

static void forget_last(struct os_keys *k)
{
    k->last.plain = buf_unref(k->last.plain);
    k->last.sealed = buf_unref(k->last.sealed);
    sodium_memzero(k->last.key, sizeof k->last.key);
}

static void on_forget(struct env_task *t)
{
    forget_last(container_of(t, struct os_keys, last.forget));
}

/* The references keep the buffers unchanged and their addresses unique. */
static void remember(struct os_keys *k, struct buf *plain, struct buf *sealed, const uint8_t key[ENV_KEY_BYTES])
{
    forget_last(k);
    k->last.plain = buf_ref(plain);
    k->last.sealed = buf_ref(sealed);
    memcpy(k->last.key, key, ENV_KEY_BYTES);
    k->last.forget.fn = on_forget;
    env_defer(&k->env->base, &k->last.forget);
}

static void ciphertext_end(struct buf *b)
{
    struct ciphertext *c = b->arg;

    buf_unref(c->sealed);
    sodium_memzero(c, sizeof(*c));
    free(c);
}

/* Returns NULL if @plain is no view. */
static struct ciphertext *ciphertext_of(struct buf *plain)
{
    struct buf **attachment = buf_view_attachment(plain);

    if (attachment && !*attachment)
        *attachment = buf_wrap(NULL, 0, ciphertext_end, tc_calloc(1, sizeof(struct ciphertext)));
    return attachment ? (*attachment)->arg : NULL;
}

struct buf *payload_seal(struct os_keys *k, struct buf *plain, uint8_t ret_key[ENV_KEY_BYTES])
{
    struct ciphertext *c = ciphertext_of(plain);
    struct buf *sealed;

    if (buf_is_alone(plain)) /* It cannot be sent to a second server. */
        return secure_payload_seal(k->home, plain, ret_key);
    if (c && !c->sealed) {
        c->sealed = secure_payload_seal(k->home, buf_ref(plain), c->key);
        c->ready = true;
    }
    if (c && c->ready) {
        memcpy(ret_key, c->key, ENV_KEY_BYTES);
        sealed = buf_ref(c->sealed);
    } else if (k->last.plain == plain) {
        memcpy(ret_key, k->last.key, ENV_KEY_BYTES);
        sealed = buf_ref(k->last.sealed);
    } else {
        sealed = secure_payload_seal(k->home, buf_ref(plain), ret_key);
        remember(k, plain, sealed, ret_key);
    }
    buf_unref(plain);
    return sealed;
}

/* ZeroMQ's buffers are not aligned, so decrypting elsewhere saves the copy that direct I/O would need, and keeps the ciphertext. */
static struct buf *open_for_disk(struct os_keys *k, struct buf *sealed, const uint8_t key[ENV_KEY_BYTES], bool may_be_relayed)
{
    struct buf *plain = chunk_pool_get(k->pool, sealed->len - GCM_TAG_BYTES);

    if (secure_payload_open_into(k->home, sealed, key, plain) < 0)
        return buf_unref(plain);
    if (may_be_relayed)
        remember(k, plain, sealed, key);
    return plain;
}

struct buf *payload_open(struct os_keys *k, const struct buf *head, struct buf *sealed, const uint8_t key[ENV_KEY_BYTES])
{
    struct wire_header h;

    if (k->pool && sealed->len >= BUF_ALIGNED_MIN + GCM_TAG_BYTES && sealed->len <= CHUNK_SIZE + GCM_TAG_BYTES &&
        wire_peek_header(slice_of(head->data, head->len), &h) && (h.type == MSG_WRITE || h.type == MSG_RELAY))
        return open_for_disk(k, sealed, key, h.type == MSG_WRITE);
    return secure_payload_open(k->home, sealed, key) == 0 ? buf_ref(sealed) : NULL;
}

void os_env_align_writes(struct env *e, uint64_t pool_bytes)
{
    ASSERT(!os_env_of(e)->keys->pool);
    os_env_of(e)->keys->pool = chunk_pool_new(pool_bytes);
}

/* ---- on workers ---- */

static pthread_key_t thread_cipher;

static void cipher_end(void *cipher)
{
    gcm_free(cipher);
}

static void cipher_key_create(void)
{
    if (pthread_key_create(&thread_cipher, cipher_end) != 0)
        ASSERT(!"the process has a thread-specific key left");
}

static struct gcm *own_cipher(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    struct gcm *cipher;

    pthread_once(&once, cipher_key_create);
    cipher = pthread_getspecific(thread_cipher);
    if (!cipher) {
        cipher = gcm_new(GCM_FASTEST);
        (void)pthread_setspecific(thread_cipher, cipher);
    }
    return cipher;
}

static struct payload_work *work_new(struct os_keys *k, enum work_kind kind, struct payload_waiter waiter, struct buf *head,
                                     struct buf *payload)
{
    struct payload_work *w = tc_malloc(sizeof(*w));

    *w = (struct payload_work){.keys = k, .kind = kind, .waiter = waiter, .head = head ? buf_ref(head) : NULL, .payload = buf_ref(payload)};
    DL_APPEND(k->work, w);
    return w;
}

/* With @resumes, its message continues. That may close any port, and so end other work. */
static void work_end(struct os_keys *k, struct payload_work *w, bool resumes)
{
    DL_DELETE(k->work, w); /* NOLINT(clang-analyzer-unix.Malloc): the analyzer loses track of the list's back links */
    sodium_memzero(w->key, sizeof(w->key));
    if (resumes)
        w->waiter.resume(w->waiter.port, w->waiter.conn, w->head, w->kind == WORK_SEND || w->intact ? w->payload : NULL);
    buf_unref(w->head);
    buf_unref(w->payload);
    free(w);
}

static void seal_run(struct env_job *j)
{
    struct buf *plain = container_of(j, struct payload_work, job)->payload;
    const struct ciphertext *c = ciphertext_of(plain);

    gcm_seal(own_cipher(), c->key, plain->data, c->sealed->data, plain->len);
}

static struct payload_work *next_waiting(const struct payload_work *seal)
{
    struct payload_work *w = seal->next;

    while (w && w->payload != seal->payload) /* NOLINT(clang-analyzer-unix.Malloc): work_end() unlinks what it frees */
        w = w->next;
    return w;
}

static void seal_done(struct env_job *j)
{
    struct payload_work *seal = container_of(j, struct payload_work, job), *w;

    ciphertext_of(seal->payload)->ready = true;
    while ((w = next_waiting(seal)))
        work_end(seal->keys, w, true);
    work_end(seal->keys, seal, false);
}

bool payload_seal_later(struct os_keys *k, struct payload_waiter waiter, struct buf *head, struct buf *plain)
{
    struct ciphertext *c = k->env->workers ? ciphertext_of(plain) : NULL;

    if (!c || c->ready || (!c->sealed && !env_offloads(&k->env->base, plain->len)))
        return false;
    if (!c->sealed) {
        struct payload_work *seal = work_new(k, WORK_SEAL, (struct payload_waiter){}, NULL, plain);

        c->sealed = secure_payload_prepare(k->home, plain->len, c->key);
        seal->job = (struct env_job){.run = seal_run, .done = seal_done};
        env_work_submit(&k->env->base, &seal->job);
    }
    (void)work_new(k, WORK_SEND, waiter, head, plain);
    return true;
}

static void open_run(struct env_job *j)
{
    struct payload_work *w = container_of(j, struct payload_work, job);

    w->payload->len -= GCM_TAG_BYTES;
    w->intact = gcm_open(own_cipher(), w->key, w->payload->data, w->payload->len);
}

static void open_done(struct env_job *j)
{
    struct payload_work *w = container_of(j, struct payload_work, job);

    work_end(w->keys, w, true);
}

bool payload_open_later(struct os_keys *k, struct payload_waiter waiter, struct buf *head, struct buf *sealed,
                        const uint8_t key[ENV_KEY_BYTES])
{
    struct payload_work *w;

    if (sealed->len < GCM_TAG_BYTES || !env_offloads(&k->env->base, sealed->len))
        return false;
    w = work_new(k, WORK_OPEN, waiter, head, sealed);
    memcpy(w->key, key, sizeof(w->key));
    w->job = (struct env_job){.run = open_run, .done = open_done};
    env_work_submit(&k->env->base, &w->job);
    return true;
}

void payloads_forget(struct os_keys *k, const void *port)
{
    for (struct payload_work *w = k->work, *next; w; w = next) {
        next = w->next;
        if (port && w->waiter.port != port)
            continue;
        env_work_cancel(&k->env->base, &w->job);
        work_end(k, w, false);
    }
}

void payloads_close(struct os_keys *k)
{
    payloads_forget(k, NULL);
    forget_last(k);
    chunk_pool_release(k->pool);
}
