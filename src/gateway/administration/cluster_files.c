/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The gateway routes that show where the replicas of one file are (/api/v1/explain), and that check that they are equal (/api/v1/verify,
 * and the older POST /repair/verify with the path in a JSON body). The path is resolved as for /files, below the user's home directory.
 *
 * Each request runs as a background job that reports progress and can be cancelled (jobs.h). At most VERIFIES_MAX files are verified at a
 * time, and the others wait. An explanation covers at most EXPLAIN_CHUNKS_MAX chunks, and ?from= continues it. struct look is one request.
 */
#include <string.h>
#include <sys/stat.h>

#include "admin/replica_walk.h"
#include "common/base/json_any.h"
#include "gateway/administration/cluster.h"
#include "gateway/home.h"
#include "gateway/http/json_body.h"

#define VERIFY_HINT "send {\"file_path\": \"directory/name\"}"
#define VERIFIES_MAX 4          /* at a time, because each reads as fast as it can; the others wait */
#define TURN_NS (100 * NS_PER_MS)
#define EXPLAIN_CHUNKS_MAX 1024 /* in one response, at about 1 KiB each */

struct look {
    struct gateway *g;
    struct job *job;
    struct path path;
    char *name; /* the file's path, for messages */
    struct user *user;
    union {
        struct explain explain;
        struct verify verify;
    };
    struct replica_walk *walk; /* of one of the two, once it has started */
    uint32_t from;
    bool verifies, stopped;
    struct data_file file;
    struct env_timer turn, progress;
};

static void look_free(struct look *l)
{
    env_timer_cancel(l->g->env, &l->progress);
    if (l->walk)
        replica_walk_fini(l->walk);
    path_fini(&l->path);
    user_unref(l->user);
    free(l->name);
    free(l);
}

/* ---- the end ---- */

/* A large file has more chunks than fit into one response, so "next" says where to continue. */
static json_t *explain_doc(const struct look *l)
{
    const struct replica_walk *c = &l->explain.c;
    json_t *o = explain_json(&l->explain, l->name);

    json_object_set_new(o, "next", c->at < c->file.chunks ? json_integer((json_int_t)c->at) : json_null());
    return o;
}

static void on_done(void *arg)
{
    struct look *l = arg;
    const char *why = l->walk->d.why;

    l->g->verifying -= l->verifies;
    if (why)
        job_failed(l->job, 503, "no_leader", "try again; /api/v1/status lists the cluster's problems", "%s", why);
    else if (l->stopped)
        job_failed(l->job, 409, "stopped", "repeat the request", "the job was cancelled before it finished");
    else
        job_end(l->job, 200, l->verifies ? verify_json(&l->verify, l->name) : explain_doc(l));
    look_free(l);
}

static void on_progress(struct env_timer *t)
{
    struct look *l = container_of(t, struct look, progress);
    const struct replica_walk *c = l->walk;

    job_progress(l->job, json_pack("{s:I, s:I}", "done", (json_int_t)c->at, "of", (json_int_t)c->file.chunks));
    env_timer_set(l->g->env, t, env_now(l->g->env) + NS_PER_S);
}

static void on_stop(void *arg)
{
    struct look *l = arg;

    l->stopped = true;
    if (l->walk)
        l->walk->stop = true;
}

static void on_turn(struct env_timer *t)
{
    struct look *l = container_of(t, struct look, turn);
    struct gateway *g = l->g;

    if (l->stopped) {
        job_failed(l->job, 409, "stopped", "repeat the request", "the job was cancelled before it finished");
        look_free(l);
        return;
    }
    if (l->verifies && g->verifying >= VERIFIES_MAX) {
        env_timer_set(g->env, t, env_now(g->env) + TURN_NS);
        return;
    }
    if (l->verifies) {
        verify_init(&l->verify, &l->file);
        g->verifying++;
    } else {
        explain_init(&l->explain, &l->file);
        l->explain.c.max = EXPLAIN_CHUNKS_MAX;
        l->explain.c.at = l->from;
    }
    l->walk = l->verifies ? &l->verify.c : &l->explain.c;
    replica_walk_start(g->env, status_cache_servers(g->watch), l->walk, on_done, l);
    env_timer_set(g->env, &l->progress, env_now(g->env) + NS_PER_S);
}

/* ---- the file ---- */

static void on_layers(void *f, int status, const struct base *layers, unsigned n)
{
    fiber_complete(f, status, (struct fiber_reply){.data = layers, .len = n});
}

static void report_failure(struct look *l, int status)
{
    const struct http_failure *f = http_failure_of(status == -TC_E_NOTDIR ? -TC_E_NOENT : status == -TC_E_ACCES ? -TC_E_PERM : status);

    if (status == 0)
        job_failed(l->job, 409, "no_file", "give the path of a regular file", "%s is not a regular file, so it has no replicas", l->name);
    else if (f)
        job_failed(l->job, f->status, f->name, f->cure, "%s: %s", l->name, f->message);
    else
        job_failed(l->job, 503, "unavailable", "try again; /api/v1/status lists the cluster's problems", "%s: %s", l->name,
                   tc_strerror(status));
}

static int find_file(struct fiber *f, void *arg)
{
    struct look *l = arg;
    struct pathfs_path p;
    int r = home_resolve(f, l->user, &l->path, (struct pathfs_how){.flags = PATHFS_FOLLOW}, &p);

    if (r == 0 && S_ISREG(p.node.mode))
        r = PATHFS_CALL(f, tc_layers, p.node.ino, on_layers);
    if (r < 0 || !S_ISREG(p.node.mode)) {
        report_failure(l, r);
        look_free(l);
        return 0;
    }
    l->file = data_file_of(p.node.ino, p.node.size);
    for (unsigned k = 0; k < f->reply.len; k++) {
        l->file.layers[k] = data_layer_of((const struct base *)f->reply.data + k);
        l->file.n_layers = k + 1;
    }
    on_turn(&l->turn);
    return 0;
}

/* Takes @p. */
static void begin(struct gateway *g, struct exchange *x, struct path *p, bool verifies, uint32_t from)
{
    struct look *l;

    if (!files_ready(&g->files, x)) {
        path_fini(p);
        return;
    }
    l = tc_calloc(1, sizeof *l);
    *l = (struct look){.g = g, .path = *p, .name = path_text(p), .verifies = verifies, .from = from, .turn.fn = on_turn,
                       .progress.fn = on_progress};
    l->job = job_begin(g->jobs, x, on_stop, l, "%s %s", verifies ? "verify" : "explain", l->name);
    if (!l->job) {
        look_free(l);
        return;
    }
    l->user = user_ref(exchange_user(x));
    if (pathfs_start(&g->files.fs, find_file, l) < 0) {
        report_failure(l, -TC_E_NOMEM);
        look_free(l);
    }
}

/* @raw is a percent-encoded path that begins with a slash. */
static void begin_raw(struct gateway *g, struct exchange *x, const char *raw, bool verifies, uint32_t from)
{
    struct path p;

    if (files_path(x, raw, &p))
        begin(g, x, &p, verifies, from);
}

void cluster_explain(struct gateway *g, struct exchange *x, const struct exchange_request *req)
{
    const char *from = exchange_argument(x, "from");
    char *end = NULL;
    unsigned long at = from ? strtoul(from, &end, 10) : 0;

    if (from && (*from < '0' || *from > '9' || *end || at > UINT32_MAX))
        exchange_error(x, 400, "bad_from", "use the value of next from the previous response",
                       "the parameter ?from must be a chunk number");
    else
        begin_raw(g, x, req->path + strlen("/api/v1/explain"), false, (uint32_t)at);
}

void cluster_verify(struct gateway *g, struct exchange *x, const struct exchange_request *req)
{
    begin_raw(g, x, req->path + strlen("/api/v1/verify"), true, 0);
}

/* ---- POST /repair/verify {"file_path": "a/b"} ---- */

/* Parses a path from a JSON document, in which nothing is percent-encoded. */
static bool path_of_text(const char *text, struct path *ret, const char **ret_why)
{
    char *raw = tc_malloc(3 * strlen(text) + 2), *to = raw;
    bool ok;

    *to++ = '/';
    for (const char *c = text + (*text == '/'); *c; c++) {
        if (*c == '%')
            to = stpcpy(to, "%25");
        else
            *to++ = *c;
    }
    *to = '\0';
    ok = path_parse(raw, ret, ret_why);
    free(raw);
    return ok;
}

static void on_verify_body(struct gateway *g, struct exchange *x, const json_t *doc)
{
    const char *text = json_text(doc, "file_path", NULL), *why;
    struct path p;

    if (!text)
        exchange_error(x, 400, "bad_json", VERIFY_HINT, "the request body has no string named file_path");
    else if (!path_of_text(text, &p, &why))
        exchange_error(x, 400, "bad_name", "give the file's path as it appears below /files", "invalid file_path: %s", why);
    else
        begin(g, x, &p, true, 0);
}

void cluster_post_verify(struct gateway *g, struct exchange *x, const struct exchange_request *req TC_UNUSED)
{
    json_body_read(g, x, VERIFY_HINT, on_verify_body);
}
