/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements tls.h with GnuTLS. A job rereads the files, and a new pair replaces the current one only if the key matches the certificate.
 */
#include "gateway/http/tls.h"

#include <stdio.h>
#include <string.h>

#include "common/base/log.h"

#define CERTS_MAX 16
#define FILE_MAX (256u << 10)
#define LOOK_NS (5 * NS_PER_S)

/* A certificate chain and its private key. */
struct pair {
    gnutls_pcert_st certs[CERTS_MAX];
    unsigned n;
    gnutls_privkey_t key;
};

struct tls {
    struct env *env;
    char *cert_path, *key_path;
    struct env_timer look;
    struct env_queue queue;
    struct env_job job;
    char *text, *next; /* the content of both files: as it is in use, and as the job has just read it */
    int status;
    struct pair *now, *before; /* `before` is retained for handshakes that began with it. */
};

static struct tls *current; /* the library gives its callback no argument */

static struct pair *pair_free(struct pair *p)
{
    for (unsigned i = 0; p && i < p->n; i++)
        gnutls_pcert_deinit(&p->certs[i]);
    if (p && p->key)
        gnutls_privkey_deinit(p->key);
    free(p);
    return NULL;
}

/* Appends the text of @path, and a NUL. */
static int read_file(struct vfs *vfs, const char *path, char **text, size_t *len)
{
    struct vfs_file *file;
    uint64_t size = 0;
    int64_t n = 0;
    int r = vfs_open(vfs, path, VFS_RDONLY, &file);

    if (r < 0)
        return r;
    r = vfs_size(file, &size);
    if (r == 0 && size > FILE_MAX)
        r = -TC_E_FBIG;
    if (r == 0) {
        *text = tc_realloc(*text, *len + size + 1);
        n = vfs_pread(file, *text + *len, size, 0);
        r = n < 0 ? (int)n : 0;
    }
    if (r == 0) {
        (*text)[*len + (size_t)n] = '\0';
        *len += strlen(*text + *len) + 1;
    }
    vfs_close(file);
    return r;
}

/* Returns the certificate and the key in one buffer, each followed by a NUL. On an error, *@ret_path is the file that cannot be read. */
static int read_both(const struct tls *t, char **ret_text, const char **ret_path)
{
    char *text = NULL;
    size_t len = 0;
    int r;

    *ret_path = t->cert_path;
    r = read_file(env_vfs(t->env), t->cert_path, &text, &len);
    if (r == 0) {
        *ret_path = t->key_path;
        r = read_file(env_vfs(t->env), t->key_path, &text, &len);
    }
    if (r == 0)
        *ret_text = text;
    else
        free(text);
    return r;
}

/* Parses the result of read_both(). Returns NULL, with the reason in *@ret_why, if it is invalid. */
static struct pair *parse(const char *text, const char **ret_why)
{
    ASSERT(text);
    const gnutls_datum_t cert = {(unsigned char *)(uintptr_t)text, (unsigned)strlen(text)};
    const char *key_text = text + cert.size + 1;
    const gnutls_datum_t key = {(unsigned char *)(uintptr_t)key_text, (unsigned)strlen(key_text)};
    struct pair *p = tc_calloc(1, sizeof *p);
    gnutls_pubkey_t pub;
    unsigned char a[64], b[64];
    size_t n_a = sizeof a, n_b = sizeof b;

    *ret_why = NULL;
    p->n = CERTS_MAX;
    if (gnutls_pcert_list_import_x509_raw(p->certs, &p->n, &cert, GNUTLS_X509_FMT_PEM, 0) < 0 || p->n == 0) {
        p->n = 0;
        *ret_why = "tls_cert is not a certificate in PEM format";
    } else if (gnutls_privkey_init(&p->key) < 0 || gnutls_privkey_import_x509_raw(p->key, &key, GNUTLS_X509_FMT_PEM, NULL, 0) < 0) {
        *ret_why = "tls_key is not an unencrypted private key in PEM format";
    } else if (gnutls_pubkey_init(&pub) == 0) {
        if (gnutls_pubkey_import_privkey(pub, p->key, 0, 0) < 0 || gnutls_pubkey_get_key_id(pub, 0, a, &n_a) < 0 ||
            gnutls_pubkey_get_key_id(p->certs[0].pubkey, 0, b, &n_b) < 0 || n_a != n_b || memcmp(a, b, n_a) != 0)
            *ret_why = "tls_key does not match the first certificate in tls_cert";
        gnutls_pubkey_deinit(pub);
    }
    return *ret_why ? pair_free(p) : p;
}

int tls_choose(gnutls_session_t session TC_UNUSED, const gnutls_datum_t *issuers TC_UNUSED, int n_issuers TC_UNUSED,
               const gnutls_pk_algorithm_t *algorithms TC_UNUSED, int n_algorithms TC_UNUSED, gnutls_pcert_st **ret_certs, unsigned *ret_n,
               gnutls_privkey_t *ret_key)
{
    *ret_certs = current->now->certs;
    *ret_n = current->now->n;
    *ret_key = current->now->key;
    return 0;
}

/* ---- reloading ---- */

static void run_look(struct env_job *j)
{
    struct tls *t = container_of(j, struct tls, job);
    const char *path;

    t->status = read_both(t, &t->next, &path);
}

static bool same_text(const char *a, const char *b)
{
    return strcmp(a, b) == 0 && strcmp(a + strlen(a) + 1, b + strlen(b) + 1) == 0;
}

/* While only one of the two files has been renewed, the old pair stays in use. */
static void look_done(struct env_job *j)
{
    struct tls *t = container_of(j, struct tls, job);
    struct pair *p;
    const char *why;

    env_timer_set(t->env, &t->look, env_now(t->env) + LOOK_NS);
    if (t->status < 0 || same_text(t->next, t->text)) {
        if (t->status < 0)
            LOG_WARN("gateway", "cannot reload the certificate; keeping the current one", "error=%s", tc_error_name(t->status));
        free(TAKE(t->next));
        return;
    }
    p = parse(t->next, &why);
    if (!p) {
        LOG_WARN("gateway", "the new certificate is invalid; keeping the current one", "why=\"%s\"", why);
        free(TAKE(t->next));
        return;
    }
    LOG_INFO("gateway", "loaded a new certificate", "file=\"%s\"", t->cert_path);
    pair_free(t->before);
    t->before = t->now;
    t->now = p;
    free(t->text);
    t->text = TAKE(t->next);
}

static void on_look(struct env_timer *timer)
{
    struct tls *t = container_of(timer, struct tls, look);

    t->job = (struct env_job){.run = run_look, .done = look_done};
    env_job_submit(t->env, &t->queue, &t->job);
}

/* ---- setup and teardown ---- */

int tls_open(struct env *env, const char *cert, const char *key, struct tls **ret, char *err, size_t err_size)
{
    struct tls *t = tc_calloc(1, sizeof *t);
    const char *why = NULL, *path = NULL;
    int r;

    ASSERT(!current);
    *t = (struct tls){.env = env, .cert_path = tc_strdup(cert), .key_path = tc_strdup(key), .look.fn = on_look};
    r = read_both(t, &t->text, &path);
    if (r < 0)
        snprintf(err, err_size, "%s: %s", path, tc_strerror(r));
    else if (!(t->now = parse(t->text, &why)))
        snprintf(err, err_size, "%s", why);
    if (!t->now) {
        tls_close(t);
        return r < 0 ? r : -TC_E_CONFIG;
    }
    env_queue_init(env, &t->queue, true);
    env_timer_set(env, &t->look, env_now(env) + LOOK_NS);
    *ret = current = t;
    return 0;
}

void tls_close(struct tls *t)
{
    if (!t)
        return;
    if (current == t)
        current = NULL;
    pair_free(t->now);
    pair_free(t->before);
    free(t->cert_path);
    free(t->key_path);
    free(t->text);
    free(t->next);
    free(t);
}
