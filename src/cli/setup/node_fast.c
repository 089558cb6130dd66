/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet node fast: moves the journal and index of a storage node on this host to a fast device (a directory on an SSD), or back to its
 * data disk. It refuses to stop a node that the cluster cannot do without, unless --force is given. With --rebuild, for a fast device that
 * was lost, it quarantines the node's files instead and has the node rebuilt from the other replicas.
 *
 *   checks ──► stop the node ──► change the configuration ──► start the node ──► wait until it is up
 *
 * The node itself moves the files when it starts (datadir/device_pair.h), so an interruption of this command cannot harm them.
 */
#include <inttypes.h>
#include <libgen.h>
#include <stdio.h>
#include <sys/stat.h>

#include "admin/class_needs.h"
#include "cli/setup/join.h"
#include "common/host/block_device.h"
#include "common/store/space_reserve.h"
#include "datadir/disk_info.h"

#define UNCHANGED "; nothing was changed"
#define AWAIT_NS (60 * NS_PER_S)
#define POLL_MS 200

struct move {
    struct setup *s;
    const struct node_fast *asked;
    const struct config *config;
    const struct config_node *node;
    struct tool_members *members;
    struct disk_fast state;
};

static int read_state(struct move *m)
{
    int r = disk_fast_read(vfs_posix(), m->node->data, m->s->fast, &m->state);

    if (r < 0)
        return cli_fail(m->s->cli, failure_of(r), "cannot read the identity of storage node %" PRIu32 " in %s: %s. Check that its disk is "
                        "mounted", m->node->id, cli_quote(m->node->data), tc_strerror(r));
    return 0;
}

static bool is_running(const struct move *m)
{
    char *path = tc_asprintf("%s/lock", m->node->data);
    struct vfs_file *lock = NULL;
    int r = vfs_lock(vfs_posix(), path, &lock);

    vfs_close(lock);
    free(path);
    return r == -TC_E_LOCKED_DIR;
}

static bool has_arrived(const struct move *m)
{
    return strcmp(m->state.home.dir, m->s->fast) == 0 && !m->state.problem[0];
}

static const char *destination(const struct move *m)
{
    return cli_quote(m->s->fast[0] ? m->s->fast : m->node->data);
}

/* Whether the leader has heard the node since @since. With @sound, it must not report a failed disk either. */
static bool is_up(struct move *m, uint64_t since, bool sound)
{
    struct meta_status leader = {0};
    const struct status_node *n = leader_fetch(m->s->f, m->members, NULL, &leader) ? status_find_node(&leader, m->node->id) : NULL;
    bool up = n && setup_store_up(m->s, n, since) && !(sound && node_has_flag(n, NODE_DISK_ERROR));

    status_fini(&leader);
    return up;
}

static int check_dispensable(const struct move *m)
{
    return own_node_dispensable(m->s, m->node->id,
                                m->asked->rebuild ? "Keep both of the node's devices" : "To accept the interruption, add --force");
}

static int check_target(const struct move *m)
{
    uint64_t bytes = m->asked->rebuild ? 0 : m->state.bytes;

    if (has_arrived(m))
        return 0;
    if (!m->asked->rebuild && bytes == 0) /* The device was only mounted elsewhere, so nothing is copied. */
        return setup_sandbox_check(m->s, m->s->fast);
    if (m->s->fast[0])
        return setup_fast_check(m->s, m->node->data, bytes);
    return m->asked->rebuild ? 0 : setup_fast_space(m->s, m->node->data, bytes + 2 * SPACE_RESERVE_MAX);
}

/* What a directory is stored on, or would be if it were created. */
struct medium {
    dev_t filesystem;
    struct block_stack stack;
};

static struct medium medium_of(const char *path)
{
    char *copy = tc_strdup(path), *at = copy;
    struct stat st = {0};
    struct medium medium;

    while (stat(at, &st) < 0 && strlen(at) > 1)
        at = dirname(at);
    medium = (struct medium){st.st_dev, block_stack_of_dir(at)};
    free(copy);
    return medium;
}

/* Like the leader (PROTOCOL 6.14), this also counts the partitions and volumes of one disk. */
static bool fails_with(const struct medium *a, const char *path)
{
    struct medium b = medium_of(path);
    bool together = a->filesystem == b.filesystem;

    for (size_t i = 0; i < a->stack.n_disks; i++) {
        for (size_t k = 0; k < b.stack.n_disks; k++)
            together = together || strcmp(a->stack.disks[i], b.stack.disks[k]) == 0;
    }
    block_stack_fini(&b.stack);
    return together;
}

/* The numbers of the nodes that will keep files on the new fast device, starting with the one that moves. */
struct sharers {
    uint32_t *nodes, n;
};

static struct sharers find_sharers(const struct move *m)
{
    struct sharers s = {tc_calloc(m->config->n_storages + 1, sizeof(*s.nodes)), 0};
    struct medium target = medium_of(m->s->fast);

    s.nodes[s.n++] = m->node->id;
    for (const struct config_node *x = m->config->storages; x < m->config->storages + m->config->n_storages; x++) {
        if (x != m->node && setup_endpoint_here(x->endpoint) && (fails_with(&target, x->data) || (x->fast && fails_with(&target, x->fast))))
            s.nodes[s.n++] = x->id;
    }
    block_stack_fini(&target.stack);
    return s;
}

static bool will_share(const struct status_node *n, const void *sharers)
{
    const struct sharers *s = sharers;

    for (uint32_t i = 0; i < s->n; i++) {
        if (s->nodes[i] == n->node)
            return true;
    }
    return false;
}

static int check_promises(const struct move *m)
{
    struct sharers s = m->s->fast[0] ? find_sharers(m) : (struct sharers){0};
    const struct departure sharing = {.leaves = will_share, .arg = &s, .accepts = m->asked->accepts};
    struct meta_status leader = {0};
    const bool judged = s.n > 1 && leader_fetch(m->s->f, m->members, NULL, &leader);
    const struct weakening w = judged ? class_weakening_by_device(&leader, &sharing) : (struct weakening){0};

    status_fini(&leader);
    free(s.nodes);
    if (s.n > 1 && !judged && m->asked->accepts != 1)
        return cli_fail(m->s->cli, FAIL_NO_LEADER, "storage nodes that share a device fail together, and no metadata leader can say "
                        "whether that is safe" UNCHANGED ". Start the metadata servers, or add --survive=0 to accept any result");
    if (!w.text)
        return 0;
    return cli_fail(m->s->cli, FAIL_REFUSED, "storage nodes that share a device fail together, so %s" UNCHANGED ". Use another device, or "
                    "add --survive=%u and then follow the advice of `tercet status`", cli_keep(w.text), w.survived);
}

static int check(struct move *m)
{
    const struct cli *cli = m->s->cli;

    if (m->state.problem[0] && !m->asked->rebuild)
        return cli_fail(cli, FAIL_NOT_FOUND, "%s" UNCHANGED ". If it is lost, add --rebuild to rebuild the node from the other replicas",
                        m->state.problem);
    if (m->asked->rebuild && !m->state.problem[0] && (!m->state.home.dir[0] || is_up(m, 0, true)) && m->state.admitted)
        return cli_fail(cli, FAIL_REFUSED, "storage node %" PRIu32 " has not lost a fast device" UNCHANGED ". Omit --rebuild", m->node->id);
    if (check_target(m) != 0 || check_promises(m) != 0)
        return CLI_FAILED;
    return m->asked->rebuild || (!m->asked->force && is_running(m)) ? check_dispensable(m) : 0;
}

/* The daemons rewrite the file too, so it is read again each time. */
static int configure(const struct move *m, const char *dir, bool write)
{
    int status = SETUP_AGAIN;

    while (status == SETUP_AGAIN) {
        char *was = config_text_read(m->s->conf), *text = tc_strdup(was ? was : "");

        status = setup_fast_configure(m->s, &text, m->node->id, dir);
        if (status == 0 && write)
            status = setup_write(m->s, m->s->conf, was, text);
        else if (status == 0 && m->s->dry)
            status = setup_print_dry(m->s, m->s->conf, text, m->asked->rebuild ? "the node would quarantine its files and be rebuilt"
                                                                               : "the node would restart and move its journal and index");
        free(was);
        free(text);
    }
    return status;
}

static int restart(struct move *m)
{
    int status = setup_halt(m->s, "storage", m->node->id), r = 0;

    if (status != 0)
        return status;
    if (is_running(m))
        return cli_fail(m->s->cli, FAIL_REFUSED, "cannot stop storage node %" PRIu32 UNCHANGED ". Give the same --state and --no-systemd "
                        "as for `tercet init` or `tercet join`. If you start the node in another way, set `fast` in its section of %s "
                        "and restart it", m->node->id, cli_quote(m->s->conf));
    status = configure(m, m->s->fast, true);
    if (status == 0 && m->asked->rebuild && m->state.admitted)
        r = disk_quarantine(vfs_posix(), m->node->data);
    if (r < 0)
        status = cli_fail(m->s->cli, failure_of(r), "cannot write to %s: %s", cli_quote(m->node->data), tc_strerror(r));
    r = setup_start(m->s, "storage", m->node->id);
    return status ? status : r;
}

static int await_move(struct move *m)
{
    uint64_t since = env_now(m->s->env);
    int status;

    while ((status = read_state(m)) == 0 && m->state.moving && is_running(m) && !is_up(m, since, false))
        (void)fiber_sleep_ms(m->s->f, POLL_MS);
    status = status ? status : read_state(m);
    if (status == 0 && has_arrived(m) && m->state.moving)
        return cli_fail(m->s->cli, FAIL_INCOMPLETE, "storage node %" PRIu32 " now uses %s, but could not delete the old copy; its log "
                        "gives the reason. It tries again at its next start", m->node->id, destination(m));
    if (status != 0 || has_arrived(m))
        return status;
    (void)configure(m, m->state.home.dir, true);
    return cli_fail(m->s->cli, FAIL_INCOMPLETE, "storage node %" PRIu32 " could not move its journal and index to %s, so they remain "
                    "where they were; its log gives the reason", m->node->id, destination(m));
}

static int await_up(struct move *m)
{
    uint64_t since = env_now(m->s->env);

    while (!is_up(m, since, false)) {
        struct node_admin_result said;

        if (env_now(m->s->env) - since > AWAIT_NS)
            return cli_fail(m->s->cli, FAIL_INCOMPLETE, "storage node %" PRIu32 " now uses %s, but has not rejoined the cluster; check "
                            "`tercet status`", m->node->id, destination(m));
        if (m->asked->rebuild) { /* The leader refuses until the empty node has asked to be admitted. */
            said = node_admin_ask(m->s->f, m->members, m->node->id, NODE_REPLACE);
            free(said.text);
        }
        (void)fiber_sleep_ms(m->s->f, POLL_MS);
    }
    return 0;
}

static int run(struct move *m)
{
    bool configured = strcmp(m->node->fast ? m->node->fast : "", m->s->fast) == 0, under_way;
    int status = read_state(m);

    under_way = status == 0 && configured && !m->asked->rebuild && (has_arrived(m) || m->state.moving) && is_running(m);
    status = status || under_way ? status : check(m);
    status = status ? status : configure(m, m->s->fast, false);
    if (status != 0 || m->s->dry)
        return status;
    status = under_way ? 0 : restart(m);
    status = status ? status : await_move(m);
    status = status ? status : await_up(m);
    if (status != 0 || m->s->json)
        return status;
    printf("Storage node %" PRIu32 " keeps its journal and index in %s.\n", m->node->id, destination(m));
    if (m->asked->rebuild)
        printf("It is being rebuilt from the other replicas; `tercet status` shows the progress. Its old files are quarantined.\n"
               "Delete them with `tercet clean node %" PRIu32 "` afterwards, or earlier if the rebuild needs their space.\n", m->node->id);
    return 0;
}

int node_fast(struct context *c, struct setup *s, const struct node_fast *asked)
{
    struct move m = {.s = s, .asked = asked, .members = &c->members};
    int status = own_node_find(c, s, asked->node, &m.config, &m.node);

    return status ? status : run(&m);
}
