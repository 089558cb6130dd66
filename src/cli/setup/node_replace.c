/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet node replace NODE DIR: puts a storage node of this host on a new disk, on which it is rebuilt from the other replicas.
 *
 *   checks ──► stop the node, and change the configuration ──► start the node ──► approve it ──► wait until it is admitted
 *
 * The second step is needed only if the disk has another path. Nothing on the old disk is changed, and if the leader refuses the new one,
 * the node returns to the old path.
 */
#include <inttypes.h>
#include <signal.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/wait.h>
#include <unistd.h>

#include "admin/node_admin.h"
#include "admin/query/leader.h"
#include "admin/status_documents.h"
#include "cli/setup/setup.h"
#include "common/base/text.h"
#include "common/base/units.h"
#include "common/config/config_value.h"
#include "common/store/space_marks.h"
#include "datadir/disk_info.h"

#define UNCHANGED "; nothing was changed"
#define AWAIT_NS (60 * NS_PER_S)
#define PATIENCE_NS (10 * NS_PER_S) /* for the leader to hear the other nodes, before its refusal is final */
#define OLD_DISK_NS (10 * NS_PER_S) /* for a disk that has to spin up */
#define PROBE_MS 2000
#define POLL_MS 200

struct swap {
    struct setup *s;
    struct tool_members *members;
    const struct config *config;
    const struct config_node *node;
    char dir[PATH_MAX];
    bool moves; /* The new disk has another path than the old one. */
    struct meta_status leader;
};

static bool is_new_dir(const struct swap *w, const char *path)
{
    char real[PATH_MAX];

    return strcmp(path, w->dir) == 0 || (realpath(path, real) && strcmp(real, w->dir) == 0);
}

/* The daemon is asked, because an attempt to lock its directory could hang on the old disk. */
static bool is_running(const struct swap *w)
{
    struct node_status own;
    bool runs;

    tool_node_status_of(w->s->f, w->node->endpoint, PROBE_MS, &own);
    runs = own.present;
    status_fini(&own);
    return runs;
}

/* The node's entry in the leader's status, if the new directory is the one that the cluster uses. */
static const struct status_node *admitted(struct swap *w)
{
    const struct status_node *n;
    struct identity id;

    status_fini(&w->leader);
    n = leader_fetch(w->s->f, w->members, NULL, &w->leader) ? status_find_node(&w->leader, w->node->id) : NULL;
    return n && identity_peek(vfs_posix(), w->dir, &id) == 0 && id.store == n->store ? n : NULL;
}

static bool is_being_rebuilt(const struct swap *w)
{
    STATUS_FOREACH(n, w->leader.stores) {
        if (n->node == w->node->id && n->state == NODE_REPLACED)
            return true;
    }
    return false;
}

static bool is_on_old_disk(const struct swap *w)
{
    struct stat old, new;

    if (!w->moves || setup_on_system_disk(w->dir)) /* That has a check and an option of its own. */
        return false;
    return stat(w->node->data, &old) == 0 && stat(w->dir, &new) == 0 && old.st_dev == new.st_dev;
}

static int check_disk(const struct swap *w)
{
    const struct cli *cli = w->s->cli;
    struct identity id;
    const int r = identity_peek(vfs_posix(), w->dir, &id);

    for (const struct config_node *x = w->config->storages; x < w->config->storages + w->config->n_storages; x++) {
        char real[PATH_MAX];
        const char *data = setup_endpoint_here(x->endpoint) && realpath(x->data, real) ? real : NULL;

        if (data && (x != w->node || w->moves) && path_is_within(w->dir, data))
            return cli_fail(cli, FAIL_REFUSED, "%s is %sthe data directory of storage node %" PRIu32 UNCHANGED, cli_quote(w->dir),
                            strcmp(w->dir, data) == 0 ? "" : "inside ", x->id);
    }
    if (is_on_old_disk(w))
        return cli_fail(cli, FAIL_REFUSED, "%s is on the same filesystem as %s" UNCHANGED ". Check that the new disk is mounted",
                        cli_quote(w->dir), cli_quote(w->node->data));
    if (r < 0 || id.start > 0)
        return setup_disk_check(w->s, w->dir);
    /* The directory has only the files of a daemon that has been waiting in it. */
    if (!w->s->system_disk && setup_on_system_disk(w->dir))
        return cli_fail(cli, FAIL_REFUSED, "%s is on the root filesystem" UNCHANGED ". Check that the new disk is mounted, or add "
                        "--allow-system-disk to use it anyway", cli_quote(w->dir));
    return setup_sandbox_check(w->s, w->dir);
}

/* The daemons rewrite the file too, so it is read again each time. */
static int configure(const struct swap *w, const char *dir)
{
    const char *value = cli_keep(config_escape(dir));
    int status = SETUP_AGAIN;

    while (status == SETUP_AGAIN) {
        char *was = config_text_read(w->s->conf), *text = config_text_set(tc_strdup(was ? was : ""), "storage", w->node->id, "data", value);
        struct config *parsed = NULL;

        status = setup_parse(w->s, text, &parsed);
        if (status == 0 && (!config_storage(parsed, w->node->id) || strcmp(config_storage(parsed, w->node->id)->data, dir) != 0))
            status = cli_fail(w->s->cli, FAIL_CONFIG, "cannot set `data` to %s in the section [storage.%" PRIu32 "] of %s", cli_quote(dir),
                              w->node->id, cli_quote(w->s->conf));
        status = status ? status : setup_write(w->s, w->s->conf, was, text);
        config_free(parsed);
        free(was);
        free(text);
    }
    return status;
}

static int restart_in(const struct swap *w, const char *dir)
{
    int status = setup_halt(w->s, "storage", w->node->id), started;

    if (status != 0)
        return status;
    if (is_running(w))
        return cli_fail(w->s->cli, FAIL_REFUSED, "cannot stop storage node %" PRIu32 ". Give the same --state and --no-systemd as for "
                        "`tercet init` or `tercet join`. If you start the node in another way, set `data` in its section of %s and "
                        "restart it", w->node->id, cli_quote(w->s->conf));
    status = configure(w, dir);
    started = setup_start(w->s, "storage", w->node->id);
    return status ? status : started;
}

/* The leader refuses until it has missed the old node and heard the new one. */
static int approve(struct swap *w)
{
    const uint64_t since = env_now(w->s->env);

    while (!admitted(w)) {
        struct node_admin_result said = node_admin_replace(w->s->f, w->members, w->node->id, w->node->endpoint, w->s->system_disk);
        const uint64_t waited = env_now(w->s->env) - since;

        cli_keep(said.text);
        if (said.err == -TC_E_QUORUM_LOST && waited > PATIENCE_NS) {
            if (w->moves && restart_in(w, w->node->data) == 0)
                return cli_fail(w->s->cli, FAIL_REFUSED, "%s. The node uses %s again", said.text, cli_quote(w->node->data));
            return cli_fail(w->s->cli, FAIL_REFUSED, "%s", said.text);
        }
        if (waited > AWAIT_NS)
            return cli_fail(w->s->cli, FAIL_INCOMPLETE, "storage node %" PRIu32 " now uses %s, but has not been admitted to the cluster; "
                            "check `tercet status`, and run this command again", w->node->id, cli_quote(w->dir));
        (void)fiber_sleep_ms(w->s->f, POLL_MS);
    }
    return 0;
}

/* A read of a dead disk may never return, and a thread that waits for one would keep this process from exiting, so a child reads it. */
static bool old_disk_is_readable(const struct swap *w, const struct status_node *old)
{
    const uint64_t until = env_now(w->s->env) + OLD_DISK_NS;
    const pid_t pid = fork();
    pid_t ended = 0;
    int how = 0;

    if (pid == 0) {
        struct identity id;

        (void)close_range(0, ~0U, 0);
        _exit(identity_peek(vfs_posix(), w->node->data, &id) == 0 && id.store == old->store ? 0 : 1);
    }
    while (pid > 0 && (ended = waitpid(pid, &how, WNOHANG)) == 0) {
        if (env_now(w->s->env) > until || fiber_sleep_ms(w->s->f, POLL_MS) < 0) {
            (void)kill(pid, SIGKILL);
            break;
        }
    }
    return ended > 0 && WIFEXITED(how) && WEXITSTATUS(how) == 0;
}

/* A smaller disk is better than a dead one, but no reason to give up a disk that works. */
static int check_size(const struct swap *w, const struct status_node *old)
{
    struct statvfs fs;
    uint64_t size, room;
    char has[16], needs[16];
    const char *what;

    if (statvfs(w->dir, &fs) < 0)
        return 0;
    size = (uint64_t)fs.f_blocks * fs.f_frsize;
    room = (uint64_t)fs.f_bavail * fs.f_frsize;
    room -= MIN(room, store_tight_below(size));
    if (!node_has_reported(old) && size < old->capacity) /* This leader has never heard how much the node holds. */
        cli_note(w->s->cli, "warning: %s has a size of %s, and the old disk had %s, so the data may not fit", cli_quote(w->dir),
                 format_bytes(size, has), format_bytes(old->capacity, needs));
    if (room >= old->used)
        return 0;
    what = cli_keep(tc_asprintf("%s has room for %s, but storage node %" PRIu32 " holds %s", cli_quote(w->dir), format_bytes(room, has),
                                w->node->id, format_bytes(old->used, needs)));
    if (!node_has_flag(old, NODE_DISK_ERROR) && (old->state == NODE_UP || (w->moves && old_disk_is_readable(w, old))))
        return cli_fail(w->s->cli, FAIL_NO_SPACE, "%s" UNCHANGED ". Use a larger disk, or add this one with `tercet join` and run `tercet "
                        "node drain %" PRIu32 "`%s", what, w->node->id,
                        old->state == NODE_UP ? "" : ". If the old disk has failed, unmount it and run this command again");
    cli_note(w->s->cli, "warning: %s, so the rebuild may not complete until you add a disk with `tercet join`", what);
    return 0;
}

static int run(struct swap *w)
{
    const struct cli *cli = w->s->cli;
    const bool in_use = admitted(w) != NULL;
    const struct status_node *old = status_find_node(&w->leader, w->node->id);
    int status;

    if (!w->leader.present)
        return cli_fail(cli, FAIL_NO_LEADER, "no metadata leader responds" UNCHANGED ". See `tercet status`");
    if (!old)
        return cli_fail(cli, FAIL_NOT_FOUND, "the cluster has no storage node %" PRIu32 UNCHANGED ". Add the disk with `tercet join`",
                        w->node->id);
    if (in_use && (w->moves || !is_being_rebuilt(w)))
        return cli_fail(cli, FAIL_REFUSED, "%s holds the present data of storage node %" PRIu32 UNCHANGED ". Give the mount point of a "
                        "new, empty disk", cli_quote(w->dir), w->node->id);
    status = in_use ? 0 : check_disk(w);
    if (status == 0 && !in_use)
        status = check_size(w, old);
    if (status == 0 && w->moves && old->state == NODE_UP)
        status = own_node_dispensable(w->s, w->node->id, "Keep its old disk");
    if (status == 0 && w->moves)
        status = restart_in(w, w->dir);
    else if (status == 0 && !is_running(w))
        status = setup_start(w->s, "storage", w->node->id);
    return status ? status : approve(w);
}

int node_replace(struct context *c, struct setup *s, uint32_t node, const char *dir)
{
    struct swap w = {.s = s, .members = &c->members};
    int status = own_node_find(c, s, node, &w.config, &w.node);

    status = status ? status : setup_disk_resolve(s, dir, w.dir);
    if (status != 0)
        return status;
    w.moves = !is_new_dir(&w, w.node->data);
    status = run(&w);
    status_fini(&w.leader);
    return status;
}
