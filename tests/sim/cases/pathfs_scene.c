/* SPDX-License-Identifier: Apache-2.0 */
/* A copy of the world is a child process. Its exit status tells the parent which outcome it has found. */
#include "sim/cases/pathfs_scene.h"

#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "pathfs/publish.h"
#include "pathfs/walk.h"
#include "sim/checks/check_client.h"

#define TAG "user.tag"
#define EXIT_OUTCOME 100          /* plus the index of the outcome */
#define LAG_NS (20 * NS_PER_MS)   /* of the first client's requests in a race, so that the rival can finish between two of them */
#define SETTLE_MS 50              /* A cancelled call may still be waiting for its reply inside the client. */
#define TASK_NS (30 * NS_PER_S)

enum { CLIENTS = 2, PATHS_MAX = 64, TEXT_SIZE = 1024 };

static struct scene scene;
static struct pathfs layers[CLIENTS];

/* Unlike ck_assert(), this costs no system call when the condition holds. */
#define REQUIRE(condition, ...)        \
    do {                               \
        if (!(condition))              \
            ck_abort_msg(__VA_ARGS__); \
    } while (0)

/* ---- Tasks ---- */

struct task {
    fiber_fn *fn;
    void *arg;
    struct fiber *f; /* NULL once it has ended */
    uint64_t deadline;
    int status;
};

static void task_ended(struct fiber *f TC_UNUSED, void *task)
{
    ((struct task *)task)->f = NULL;
}

static int task_main(struct fiber *f, void *arg)
{
    struct task *t = arg;

    t->f = f;
    fiber_defer(f, task_ended, t);
    fiber_wait(f);
    t->status = t->fn(f, t->arg);
    return 0;
}

/* The task begins when its fiber is woken or cancelled. */
static void task_init(struct task *t, unsigned client, fiber_fn *fn, void *arg)
{
    *t = (struct task){.fn = fn, .arg = arg, .deadline = sim_now(scene.c->s) + TASK_NS};
    pathfs_start(&layers[client], task_main, t);
}

static void task_step(const struct task *t)
{
    REQUIRE(sim_now(scene.c->s) < t->deadline && sim_step(scene.c->s), "a fiber does not end");
    REQUIRE(!scene.c->failed, "%s", scene.c->why);
}

static int task_finish(const struct task *t)
{
    while (t->f)
        task_step(t);
    return t->status;
}

static int run_on(unsigned client, fiber_fn *fn, void *arg)
{
    struct task t;

    task_init(&t, client, fn, arg);
    fiber_wake(t.f);
    return task_finish(&t);
}

static void check_nothing_is_held(void)
{
    for (unsigned i = 0; i < CLIENTS; i++)
        REQUIRE(layers[i].fibers.n == 0 && layers[i].buffered == 0, "client %u has %u fibers and %llu buffered bytes left", i,
                layers[i].fibers.n, (unsigned long long)layers[i].buffered);
    scene_run(&scene, SETTLE_MS);
    for (unsigned i = 0; i < CLIENTS; i++)
        check_client_holds_nothing(&scene.c->clients[i]);
    REQUIRE(!scene.c->failed, "%s", scene.c->why);
}

int pathfs_scene_run(fiber_fn *fn, void *arg)
{
    int r = run_on(0, fn, arg);

    check_nothing_is_held();
    return r;
}

struct sim_node *pathfs_scene_node(void)
{
    return scene.c->clients[0].node;
}

/* ---- Paths and content ---- */

int scene_find(struct fiber *f, const char *path, unsigned flags, struct pathfs_path *out)
{
    const struct node root = {.ino = tc_client_root(pathfs_of(f)->client), .mode = S_IFDIR | 0755};

    return pathfs_resolve(f, &root, path, &(struct pathfs_how){.flags = flags}, out);
}

/* These lookups only prepare the operation that is being tested, so they are not cancelled. */
static struct pathfs_path find_surely(struct fiber *f, const char *path, unsigned flags)
{
    bool shielded = f->shielded;
    struct pathfs_path p;
    int r;

    f->shielded = true;
    r = scene_find(f, path, flags, &p);
    f->shielded = shielded;
    REQUIRE(r == 0, "%s: %s", path, tc_error_name(r));
    return p;
}

struct node scene_node(struct fiber *f, const char *path)
{
    return find_surely(f, path, 0).node;
}

struct pathfs_name scene_name(struct fiber *f, const char *path)
{
    struct pathfs_path p = find_surely(f, path, PATHFS_PARENT);

    return pathfs_last(&p);
}

char *scene_pattern(struct fiber *f, char letter, size_t len)
{
    char *data = fiber_alloc(f, len, NULL);

    for (size_t i = 0; i < len; i++)
        data[i] = (char)(letter + (int)(i % 251));
    return data;
}

/* ---- Building a tree ---- */

static int build_file(struct fiber *f, struct pathfs_name at, const char *content)
{
    char *tag;
    size_t len = strtoul(content + 1, &tag, 10);
    struct buf *data = buf_new((uint32_t)len);
    struct tc_file *file;
    struct node made;
    int r = pathfs_create(f, at.dir, at.name, 0644, (struct tc_cred){0}, &file, &made);

    memcpy(data->data, scene_pattern(f, content[0], len), len);
    data->len = (uint32_t)len;
    r = r < 0 ? r : PATHFS_CALL(f, tc_write, file, data, 0, len, 0, false, false, pathfs_on_write);
    buf_unref(data);
    r = r < 0 ? r : PATHFS_CALL(f, tc_fsync, file, pathfs_on_status);
    return r < 0 || !*tag ? r : pathfs_setxattr(f, made.ino, TAG, wire_str_of("x"), 0);
}

static int build_entry(struct fiber *f, char *word)
{
    size_t len = strcspn(word, "=>:");
    const char *rest = word + len + 1;
    char kind = word[len];
    struct pathfs_name at;
    uint64_t original;

    word[len] = '\0';
    at = scene_name(f, word);
    if (kind == '=')
        return build_file(f, at, rest);
    if (kind != ':')
        return pathfs_make(f, at.dir, at.name, kind ? S_IFLNK | 0777 : S_IFDIR | 0755, kind ? rest : NULL, (struct tc_cred){0}, NULL);
    original = scene_node(f, rest).ino;
    return PATHFS_CHANGE(f, tc_link, original, at.dir, at.name, pathfs_on_entry);
}

static int build(struct fiber *f, void *tree)
{
    int r = 0;

    for (char *rest = fiber_own(f, tc_strdup(tree)); r == 0 && rest;)
        r = build_entry(f, strsep(&rest, " "));
    return r;
}

void pathfs_scene_start(const char *tree)
{
    pathfs_scene_start_at(0, tree);
}

void pathfs_scene_start_at(uint32_t level, const char *tree)
{
    scene = (struct scene){.snapshots = true, .level = level, .pgs = 4};
    ck_assert(scene_start(&scene, CLIENTS, NULL));
    for (unsigned i = 0; i < CLIENTS; i++)
        layers[i] = (struct pathfs){.env = sim_node_env(scene.c->clients[i].node), .client = scene.c->clients[i].tc};
    ck_assert_int_eq(run_on(1, build, (void *)tree), 0);
}

void pathfs_scene_lose_writer(void)
{
    store_kill(&scene.c->stores[0]);
    scene_cut(&scene, 1, true, true, true);
    scene_run(&scene, 6000);
    scene_cut(&scene, 1, true, true, false);
}

/* ---- Reading a tree back ---- */

struct listing {
    char *paths[PATHS_MAX];
    unsigned n;
};

/* Returns what follows the path of a file in the notation. */
static const char *describe_file(struct fiber *f, const struct node *node)
{
    char *data = fiber_alloc(f, node->size + 1, NULL);
    struct wire_str value;
    struct tc_file *file = NULL;
    int r = pathfs_open(f, node->ino, TC_OPEN_READ, &file, NULL);

    if (r < 0 || pathfs_pread(f, file, data, node->size + 1, 0) != (ssize_t)node->size)
        return "=unreadable";
    if (node->size == 0)
        return "=empty";
    if (memcmp(data, scene_pattern(f, data[0], node->size), node->size) != 0)
        return "=corrupt";
    r = pathfs_getxattr(f, node->ino, TAG, &value);
    return fiber_own(f, tc_asprintf("=%c%llu%s", data[0], (unsigned long long)node->size, r == 0 ? "+" : ""));
}

static int list_entry(struct pathfs_walk *w, struct listing *l)
{
    const char *target = "", *name = w->entry->name, *suffix = "/";
    struct node node;
    int r = pathfs_lookup(w->f, 0, w->level->dir.ino, name, &node);

    if (S_ISREG(node.mode))
        suffix = describe_file(w->f, &node);
    if (S_ISLNK(node.mode)) {
        suffix = ">";
        r = pathfs_readlink(w->f, node.ino, &target);
    }
    ASSERT(l->n < PATHS_MAX);
    l->paths[l->n++] = tc_asprintf("%s%s%s%s", w->level->name, name, suffix, target);
    if (S_ISDIR(node.mode))
        (void)pathfs_walk_enter(w, &node, l->paths[l->n - 1], NULL);
    return r;
}

static int list_tree(struct fiber *f, const struct node *top, const char *prefix, struct listing *l)
{
    struct pathfs_walk w = {.f = f};
    int r = 0;

    (void)pathfs_walk_enter(&w, top, prefix, NULL);
    while (r == 0 && (r = pathfs_walk_next(&w)) > 0)
        r = r == PATHFS_ENTRY ? list_entry(&w, l) : 0;
    return r;
}

static int compare_paths(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

/* Temporary files are listed too, so a tree that has any matches no outcome. */
static int describe(struct fiber *f, void *text)
{
    struct node root = scene_node(f, "/"), temp;
    struct listing l = {0};
    int r = pathfs_private_dir(f, PATHFS_TEMP_DIR, false, &temp);
    char *end = text;

    r = r == 0 ? list_tree(f, &temp, "temporary:", &l) : r == -TC_E_NOENT ? 0 : r;
    r = r < 0 ? r : list_tree(f, &root, "", &l);
    qsort(l.paths, l.n, sizeof *l.paths, compare_paths);
    for (unsigned i = 0; i < l.n; i++) {
        ASSERT((size_t)(end - (char *)text) + strlen(l.paths[i]) + 2 <= TEXT_SIZE);
        end = stpcpy(stpcpy(end, i ? " " : ""), l.paths[i]);
        free(l.paths[i]);
    }
    return r;
}

/* ---- Sweeps ---- */

static int without_stale(int status)
{
    return pathfs_is_gone(status) ? -TC_E_NOENT : status;
}

/* Returns the index of the outcome. */
static int interfere(struct task *t, fiber_fn *rival, const struct outcome *outcomes, unsigned step)
{
    char tree[TEXT_SIZE] = "";
    struct outcome is = {0};

    if (rival) {
        fiber_wake(t->f);
        is.rival = without_stale(run_on(1, rival, NULL));
    } else {
        fiber_cancel(t->f);
    }
    is.status = without_stale(task_finish(t));
    check_nothing_is_held();
    REQUIRE(run_on(1, describe, tree) == 0, "step %u: the tree cannot be read", step);
    for (int i = 0; outcomes[i].tree; i++) {
        if (outcomes[i].status == is.status && outcomes[i].rival == is.rival && strcmp(outcomes[i].tree, tree) == 0)
            return i;
    }
    ck_abort_msg("step %u: status %d (%s), rival %d (%s), tree \"%s\"", step, is.status, tc_error_name(MIN(is.status, 0)), is.rival,
                 tc_error_name(MIN(is.rival, 0)), tree);
    return 0;
}

static unsigned interfere_in_copy(struct task *t, fiber_fn *rival, const struct outcome *outcomes, unsigned step)
{
    int status = 0;
    pid_t pid = fork();

    if (pid == 0)
        _exit(EXIT_OUTCOME + interfere(t, rival, outcomes, step));
    REQUIRE(pid > 0 && waitpid(pid, &status, 0) == pid && WIFEXITED(status), "step %u: the process ended with status %#x", step, status);
    if (WEXITSTATUS(status) < EXIT_OUTCOME) {
        fprintf(stderr, "step %u failed\n", step);
        _exit(1); /* Check reports the message of the child. */
    }
    return (unsigned)WEXITSTATUS(status) - EXIT_OUTCOME;
}

void pathfs_scene_sweep(fiber_fn *fn, fiber_fn *rival, const struct outcome *outcomes)
{
    struct sim_node *node = scene.c->clients[0].node;
    unsigned seen = 0;
    struct task t;

    for (unsigned i = 0; rival && i < scene.c->opt.n_meta + scene.c->opt.n_store; i++)
        sim_net_lag(scene.c->s, node, cluster_node(scene.c, i), LAG_NS);
    task_init(&t, 0, fn, NULL);
    for (unsigned step = 0; t.f; step++) {
        uint64_t events = sim_node_events(node);

        if (step % SWEEP_STRIDE == 0)
            seen |= 1u << interfere_in_copy(&t, rival, outcomes, step);
        if (step == 0)
            fiber_wake(t.f);
        else
            while (t.f && sim_node_events(node) == events)
                task_step(&t);
    }
    for (unsigned i = 0; SWEEP_STRIDE == 1 && outcomes[i].tree; i++)
        ck_assert_msg(seen & 1u << i, "outcome %u never occurred", i);
}
