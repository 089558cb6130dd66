/* SPDX-License-Identifier: Apache-2.0 */
/* Implements users_file.h. A job reads the whole file at each check, and its content is compared with the previous one. */
#include "gateway/auth/users_file.h"

#include <inttypes.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/log.h"

#define LOOK_NS NS_PER_S
#define SETTLE_NS (100 * NS_PER_MS) /* A change counts once two reads this far apart agree, as the file may be half written. */

struct content {
    char *text; /* NULL: it could not be read */
    size_t len;
    bool open; /* the file is world-readable */
    int status;
};

struct users_file {
    struct env *env;
    char *path;
    void (*changed)(void *arg);
    void *arg;
    struct env_queue queue;
    struct env_job job;
    struct env_timer look;
    bool missing;
    struct content now, next, new; /* `next` belongs to the job, and `new` has been seen only once. */
    uint8_t salt[USER_KEY_SIZE];
    struct users *users;
};

static struct content read_all(struct vfs *vfs, const char *path)
{
    struct content c = {0};
    struct vfs_file *file;
    struct stat st;
    uint64_t size = 0;

    c.status = vfs_open(vfs, path, VFS_RDONLY, &file);
    if (c.status < 0)
        return c;
    c.status = vfs_size(file, &size);
    if (c.status == 0 && size > USERS_FILE_MAX)
        c.status = -TC_E_FBIG;
    if (c.status == 0) {
        int64_t n;

        c.text = tc_malloc(size + 1);
        n = vfs_pread(file, c.text, size, 0);
        c.len = n < 0 ? 0 : (size_t)n;
        c.status = n < 0 ? (int)n : 0;
        c.open = stat(path, &st) < 0 || (st.st_mode & S_IROTH);
    }
    vfs_close(file);
    if (c.status < 0) {
        free(c.text);
        c.text = NULL;
    }
    return c;
}

static void on_problem(void *arg, uint32_t line, const char *what, bool ignored)
{
    const struct users_file *f = arg;

    if (ignored)
        LOG_ERR("gateway", "ignoring an invalid line of the users file", "file=\"%s\" line=%" PRIu32 " why=\"%s\"", f->path, line, what);
    else
        LOG_WARN("gateway", "a line of the users file may not mean what was intended", "file=\"%s\" line=%" PRIu32 " why=\"%s\"", f->path,
                 line, what);
}

/* Makes @c the current content. Session keys are derived from it, so a world-readable file needs a secret salt against forgery. */
static void take(struct users_file *f, struct content *c)
{
    free(f->now.text);
    f->now = *c;
    *c = (struct content){0};
    if (f->now.open)
        LOG_WARN("gateway",
                 "the users file is world-readable, so sessions end when this gateway restarts and are not valid at other gateways",
                 "file=\"%s\" cure=\"chmod o= FILE\"", f->path);
    users_free(f->users);
    f->users = users_parse(f->now.text, f->now.len, f->now.open ? f->salt : NULL, on_problem, f);
    LOG_INFO("gateway", "loaded the users file", "file=\"%s\" users=%u", f->path, f->users->n);
}

static void run_look(struct env_job *j)
{
    struct users_file *f = container_of(j, struct users_file, job);

    f->next = read_all(env_vfs(f->env), f->path);
}

static bool same(const struct content *a, const struct content *b)
{
    return a->text && b->text && a->open == b->open && a->len == b->len && memcmp(a->text, b->text, a->len) == 0;
}

static void look_done(struct env_job *j)
{
    struct users_file *f = container_of(j, struct users_file, job);
    struct content *c = &f->next;

    env_timer_set(f->env, &f->look, env_now(f->env) + LOOK_NS);
    if (c->status < 0) {
        if (!f->missing)
            LOG_WARN("gateway", "the users file cannot be read; keeping the current users", "file=\"%s\" error=%s", f->path,
                     tc_error_name(c->status));
        f->missing = true;
        return;
    }
    f->missing = false;
    if (same(c, &f->now)) {
        free(TAKE(c->text));
    } else if (same(c, &f->new)) {
        take(f, c);
        f->changed(f->arg);
    } else {
        free(f->new.text);
        f->new = *c;
        *c = (struct content){0};
        env_timer_set(f->env, &f->look, env_now(f->env) + SETTLE_NS);
    }
}

static void on_look(struct env_timer *t)
{
    struct users_file *f = container_of(t, struct users_file, look);

    f->job = (struct env_job){.run = run_look, .done = look_done};
    env_job_submit(f->env, &f->queue, &f->job);
}

bool users_file_is_public(const struct users_file *f)
{
    return f->now.open;
}

const struct users *users_file_now(const struct users_file *f)
{
    return f->users;
}

int users_file_open(struct env *env, const char *path, void (*changed)(void *arg), void *arg, struct users_file **ret)
{
    struct content c = read_all(env_vfs(env), path);
    struct users_file *f;

    if (c.status < 0)
        return c.status;
    f = tc_calloc(1, sizeof *f);
    *f = (struct users_file){.env = env, .path = tc_strdup(path), .changed = changed, .arg = arg, .look.fn = on_look};
    env_queue_init(env, &f->queue, true);
    for (unsigned i = 0; i < sizeof f->salt; i += 8)
        memcpy(f->salt + i, &(uint64_t){env_random(env)}, 8);
    take(f, &c);
    env_timer_set(env, &f->look, env_now(env) + LOOK_NS);
    *ret = f;
    return 0;
}

void users_file_close(struct users_file *f)
{
    if (!f)
        return;
    users_free(f->users);
    free(f->now.text);
    free(f->next.text);
    free(f->new.text);
    free(f->path);
    free(f);
}
