/* SPDX-License-Identifier: Apache-2.0 */
/* Implements main_rescue.h. */
#include "storage/main_rescue.h"

#include <inttypes.h>
#include <signal.h>
#include <stdio.h>

#include "common/base/log.h"
#include "common/env/os_env.h"
#include "common/env/vfs_tree.h"
#include "common/store/space_reserve.h"
#include "datadir/identity.h"
#include "storage/rescue/rescue.h"

#define REMOVED_VARIABLE "TERCET_NODE_REMOVED"
#define FILES_OPEN 64 /* A rescue reads each chunk file once at most. */

struct run {
    const struct cli *cli;
    const char *dir, *save_dir;
    struct env *env;
    struct rescue_report report;
    int fatal; /* of the chunk store, or CANCELLED after a signal */
};

/* ---- the outcome ---- */

static const char *ending(uint64_t n)
{
    return n == 1 ? "" : "s";
}

/* The command that repeats the rescue, with or without a node number. The caller frees it. */
static char *command_for(const struct run *r)
{
    const struct cli *c = r->cli;

    return tc_asprintf("tercet-storage --config=%s%s%s --rescue=%s", cli_quote(c->config_path), c->key ? " --key=" : "",
                       c->key ? cli_quote(c->key) : "", cli_quote(r->dir));
}

static void tell_failure(const struct run *r, int err)
{
    if (err == -TC_E_UNREACHABLE)
        cli_note(r->cli, "no metadata leader answers. Copy the configuration and the key file from a server of this directory's cluster");
    else if (err == -TC_E_EXIST)
        cli_note(r->cli, "the cluster still counts on this directory. Start it as the storage node that it is, or if that has been "
                 "replaced, wait until the rebuild has ended");
    else if (err == -TC_E_CANCELLED)
        cli_note(r->cli, "the rescue was interrupted");
    else
        cli_note(r->cli, "the rescue has failed: %s. Check the disk%s", tc_strerror(err), r->save_dir ? ", and that of --save" : "");
}

static void tell_unconfirmed(const struct run *r, const char *command)
{
    const struct rescue_remainder *left = &r->report.left;
    const uint64_t unsaved = left->unconfirmed - left->saved;

    cli_note(r->cli, "blocks that are newer here than in the cluster, or that it lacks: %" PRIu64 ". Tercet never puts them back, because "
             "this disk may have missed later writes", left->unconfirmed);
    if (!r->save_dir)
        cli_note(r->cli, "to copy them into a new directory, run this before `tercet class resume`: %s --save=DIR", command);
    if (left->saved)
        cli_note(r->cli, "saved %" PRIu64 " of them in %s, in sparse files that are named after their inode numbers; tercet-storage(8) "
                 "explains how to use them", left->saved, cli_quote(r->save_dir));
    if (r->save_dir && unsaved)
        cli_note(r->cli, "%" PRIu64 " could not be saved, because they are corrupt or the cluster no longer has their stripes", unsaved);
}

static void tell_remainder(const struct run *r, const char *command)
{
    const struct rescue_remainder *left = &r->report.left;

    if (left->unchecked)
        cli_note(r->cli, "fragments and chunks that could not be checked, because a storage node did not answer: %" PRIu64 ". Start or "
                 "replace the nodes that `tercet status` lists as down", left->unchecked);
    if (left->unplaced)
        cli_note(r->cli, "fragments and blocks for which the cluster has no node or no space: %" PRIu64 ". Replace the lost disks with "
                 "`tercet join`, or free some space", left->unplaced);
    if (left->obsolete)
        cli_note(r->cli, "fragments that cannot be returned, because their class was changed or removed and no trace of their stripes is "
                 "left: %" PRIu64 ". Restore the files that `tercet damaged` lists from a backup", left->obsolete);
    if (left->unreadable)
        cli_note(r->cli, "fragments and blocks that the cluster needs, but that are corrupt here too: %" PRIu64 ". It was offered the "
                 "intact blocks of such fragments, and `tercet damaged` lists what is still lost", left->unreadable);
    if (r->report.index_gaps)
        cli_note(r->cli, "a part of this directory's index is lost, so it may have data that was not examined");
    if (left->unconfirmed)
        tell_unconfirmed(r, command);
}

static int tell_outcome(const struct run *r)
{
    const struct rescue_report *report = &r->report;
    const int err = r->fatal ? r->fatal : report->status;
    const bool complete = !r->fatal && rescue_is_complete(report);
    char *command = command_for(r);

    if (!err || report->fragments || report->blocks)
        cli_note(r->cli, "gave the cluster %" PRIu64 " fragment%s and %" PRIu64 " block%s from %s, and deleted nothing there",
                 report->fragments, ending(report->fragments), report->blocks, ending(report->blocks), cli_quote(r->dir));
    if (err)
        tell_failure(r, err);
    else
        tell_remainder(r, command);
    if (complete)
        cli_note(r->cli, "the directory has nothing else that the cluster lacks; lost writes that only snapshots had are not examined. If "
                 "`tercet damaged` still lists files, rescue the other old disks too. Keep them all until `tercet status` reports "
                 "HEALTHY");
    else if (err || report->left.unchecked || report->left.unplaced)
        cli_note(r->cli, "keep the disk, and afterwards run: %s", command);
    else
        cli_note(r->cli, "keep the disk until you have checked the files that may have lost data");
    free(command);
    return complete ? CLI_OK : CLI_FAILED;
}

/* ---- running ---- */

static void on_done(void *arg, const struct rescue_report *report)
{
    struct run *r = arg;

    r->report = *report;
    os_env_stop(r->env, 0);
}

static void on_fatal(void *arg, int err, const char *why TC_UNUSED)
{
    struct run *r = arg;

    r->fatal = err;
    os_env_stop(r->env, 0);
}

static void on_signal(void *arg, int signo TC_UNUSED)
{
    on_fatal(arg, -TC_E_CANCELLED, NULL);
}

/* Blocks from two disks must not be mixed, because the older one could overwrite the newer. */
static int prepare_save_dir(const struct run *r, struct vfs *vfs)
{
    struct vfs_names names = {0};
    int err = vfs_make_dir(vfs, r->save_dir);

    if (err == 0)
        err = vfs_names(vfs, r->save_dir, &names);
    if (err == 0 && names.n)
        err = -TC_E_NOTEMPTY;
    vfs_names_free(&names);
    return err < 0 ? cli_failed(r->cli, "cannot save blocks in %s: %s; name a new directory", cli_quote(r->save_dir), tc_strerror(err)) : 0;
}

static int open_failed(const struct run *r, struct vfs *vfs, int err)
{
    struct identity id;

    if (err == -TC_E_STALE && identity_peek(vfs, r->dir, &id) == 0)
        return cli_failed(r->cli, "%s needs its journal and index from the fast device; mount that at %s, then run this command again",
                          cli_quote(r->dir), cli_quote(id.home.dir));
    if (err == -TC_E_NOENT)
        return cli_failed(r->cli, "%s is not the data directory of a storage node; check that the disk is mounted", cli_quote(r->dir));
    return cli_failed(r->cli, "cannot open %s: %s", cli_quote(r->dir), tc_strerror(err));
}

static int run(struct run *r, const struct config *config, uint32_t node)
{
    const char *metas[CONFIG_METAS_MAX];
    struct storage_config cfg = {.node = node, .dir = r->dir, .metas = metas, .n_metas = config->n_metas, .files_max = FILES_OPEN,
                                 .memory = budget_of_storage(config->limits.memory_max), .fatal = on_fatal, .fatal_arg = r};
    struct storage_server *server;
    int err = cli_daemon_env(r->cli, config, &r->env);

    if (err < 0)
        return cli_failed(r->cli, "cannot start: %s", tc_strerror(err));
    if (r->save_dir && prepare_save_dir(r, r->env->vfs) != 0)
        return CLI_FAILED;
    for (uint32_t i = 0; i < config->n_metas; i++)
        metas[i] = config->metas[i].endpoint;
    cfg.fast_vfs = r->env->vfs;
    r->env->vfs = space_reserve_new(r->env->vfs, r->dir);
    os_env_on_signal(r->env, SIGTERM, on_signal, r);
    os_env_on_signal(r->env, SIGINT, on_signal, r);
    err = rescue_open(r->env, &cfg, &(struct rescue_options){r->save_dir, cfg.fast_vfs, on_done, r}, &server);
    if (err < 0)
        return open_failed(r, cfg.fast_vfs, err);
    LOG_INFO("storage", "looking for data that the cluster has lost; this directory serves no requests", "dir=%s", r->dir);
    (void)os_env_run(r->env);
    if (r->fatal == -TC_E_DAMAGED || r->fatal == -TC_E_AGAIN)
        return cli_again(r->cli, "the data directory has to be reopened");
    return tell_outcome(r);
}

int main_rescue(const struct cli *c, const struct config *config, const char *dir, const char *save_dir)
{
    return run(&(struct run){.cli = c, .dir = dir, .save_dir = save_dir}, config, 0);
}

int main_rescue_restart(const struct cli *c)
{
    (void)setenv(REMOVED_VARIABLE, "1", 1);
    (void)cli_again(c, "to give the cluster any data that it has lost");
    return CLI_CONFIG;
}

bool main_rescue_is_due(void)
{
    return getenv(REMOVED_VARIABLE) && unsetenv(REMOVED_VARIABLE) == 0;
}

int main_rescue_removed(const struct cli *c, const struct config *config, const struct config_node *node)
{
    (void)run(&(struct run){.cli = c, .dir = node->data}, config, node->id);
    (void)cli_failed(c, "storage node %" PRIu32 " was removed or replaced, and cannot rejoin with this data directory", node->id);
    return CLI_CONFIG;
}
