/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The gateway routes that show where the replicas of one file are (/api/v1/explain), and that check that they are equal (/api/v1/verify,
 * and the older POST /repair/verify with the path in a JSON body). The path is resolved as for /files, below the user's home directory.
 *
 * Each request runs as a background job that reports progress and can be cancelled (jobs.h). At most VERIFIES_MAX files are verified at a
 * time, and the others wait. An explanation covers at most EXPLAIN_CHUNKS_MAX chunks, and ?from= continues it.
 */
#include <string.h>
#include <sys/stat.h>

#include "admin/inspect/replica_walk.h"
#include "common/base/json_any.h"
#include "common/config/failure.h"
#include "gateway/administration/cluster.h"
#include "gateway/files/handlers.h"
#include "gateway/home.h"
#include "gateway/http/json_body.h"

#define VERIFY_HINT "send {\"file_path\": \"directory/name\"}"
#define VERIFIES_MAX 4          /* at a time, because each reads as fast as it can; the others wait */
#define TURN_MS 100
#define EXPLAIN_CHUNKS_MAX 1024 /* in one response, at about 1 KiB each */

/* One request. */
struct look {
    struct path *path; /* These two are valid only until the job first waits. */
    struct user *user;
    bool verifies;
    uint32_t from;
};

/* ---- the replicas ---- */

/* Returns 0, or the status of the job if that has failed. */
static int walk(struct job *job, struct replica_walk *c)
{
    if (storage_query_open(job->f, status_cache_servers(job->g->watch), &c->d)) {
        storage_query_probe(&c->d, true);
        do
            job_progress(job, json_pack("{s:I, s:I}", "done", (json_int_t)c->at, "of", (json_int_t)c->file.chunks));
        while (replica_walk_next(c));
    }
    if (job->stopped)
        return job_interrupted(job);
    return c->d.why ? job_failed(job, 503, "no_leader", "try again; /api/v1/status lists the cluster's problems", "%s", c->d.why) : 0;
}

/* A large file has more chunks than fit into one response, so "next" says where to continue. */
static int explain(struct job *job, const struct data_file *file, const char *name, uint32_t from)
{
    struct explain *e = fiber_alloc(job->f, sizeof *e, NULL);
    int status;

    explain_init(e, file);
    e->c.max = EXPLAIN_CHUNKS_MAX;
    e->c.at = from;
    status = walk(job, &e->c);
    if (status == 0) {
        json_t *doc = explain_json(e, name);

        json_object_set_new(doc, "next", e->c.at < file->chunks ? json_integer((json_int_t)e->c.at) : json_null());
        status = job_result(job, 200, doc);
    }
    replica_walk_fini(&e->c);
    return status;
}

/*
 * Adds the keys with which `tercet verify` names what it has left out (PROTOCOL 13.24). A path's history can have other users' files, and
 * the leader lists it without regard to permissions, so the gateway does not check it.
 */
static json_t *add_left_out(json_t *doc, const struct replica_walk *c, const char *name)
{
    json_t *list = json_array();

    if (!ino_is_view(c->file.ino))
        json_array_append_new(list, json_pack("{s:o, s:s, s:s}", "path", json_name(name), "code", failure_name(FAIL_REFUSED), "reason",
                                              "its snapshots, trash and versions, which only tercet verify on a mount checks"));
    if (storage_query_checks_partly(&c->d))
        json_array_append_new(list, json_pack("{s:o, s:s, s:s}", "path", json_name(name), "code", failure_name(FAIL_TOO_OLD), "reason",
                                              PARTLY_CHECKED_TEXT));
    json_object_set_new(doc, "left_out_count", json_integer((json_int_t)json_array_size(list)));
    json_object_set_new(doc, "left_out", list);
    return doc;
}

static int verify(struct job *job, const struct data_file *file, const char *name)
{
    struct verify v;
    int status;

    while (job->g->verifying >= VERIFIES_MAX) {
        if (fiber_sleep_ms(job->f, TURN_MS) < 0)
            return job_interrupted(job);
    }
    verify_init(&v, file);
    job->g->verifying++;
    status = walk(job, &v.c);
    job->g->verifying--;
    if (status == 0)
        status = job_result(job, 200, add_left_out(verify_json(&v, name), &v.c, name));
    replica_walk_fini(&v.c);
    return status;
}

/* ---- the file ---- */

static void on_layers(void *f, int status, const struct base *layers, unsigned n)
{
    fiber_complete(f, status, (struct fiber_reply){.data = layers, .len = n});
}

static int report_failure(struct job *job, const char *name, int err)
{
    const struct http_failure *f = http_failure_of(err == -TC_E_NOTDIR ? -TC_E_NOENT : err == -TC_E_ACCES ? -TC_E_PERM : err);

    if (job->stopped)
        return job_interrupted(job);
    if (err == 0)
        return job_failed(job, 409, "no_file", "give the path of a regular file", "%s is not a regular file, so it has no replicas", name);
    if (f)
        return job_failed(job, (int)f->status, f->name, f->cure, "%s: %s", name, f->message);
    return job_failed(job, 503, "unavailable", "try again; /api/v1/status lists the cluster's problems", "%s: %s", name, tc_strerror(err));
}

static int look_at_file(struct job *job)
{
    struct fiber *f = job->f;
    const struct look l = *(const struct look *)job->arg;
    const char *name = fiber_own(f, path_text(l.path));
    const size_t mark = fiber_mark(f);
    struct data_file file;
    struct pathfs_path p;
    int r;

    job->interruptible = true;
    r = home_resolve(f, user_ref(l.user), files_own_path(f, path_copy(l.path)), (struct pathfs_how){.flags = PATHFS_FOLLOW}, &p);
    user_unref(l.user);
    if (r == 0 && S_ISREG(p.node.mode))
        r = PATHFS_CALL(f, tc_layers, p.node.ino, on_layers);
    if (r < 0 || !S_ISREG(p.node.mode))
        return report_failure(job, name, r);
    file = data_file_of(p.node.ino, p.node.size);
    for (unsigned k = 0; k < f->reply.len; k++) {
        file.layers[k] = data_layer_of((const struct base *)f->reply.data + k);
        file.n_layers = k + 1;
    }
    fiber_release(f, mark);
    return l.verifies ? verify(job, &file, name) : explain(job, &file, name, l.from);
}

/* Takes @p. */
static void begin(struct gateway *g, struct exchange *x, struct path *p, bool verifies, uint32_t from)
{
    char *name = path_text(p);

    if (files_ready(&g->files, x))
        job_start(g, x, look_at_file, &(struct look){p, exchange_user(x), verifies, from}, "%s %s", verifies ? "verify" : "explain", name);
    free(name);
    path_fini(p);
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
