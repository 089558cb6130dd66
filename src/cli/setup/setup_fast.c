/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks a fast device, the directory on an SSD that holds a storage node's journal and index (--fast), and adds it to the text of the
 * configuration for the setup commands. The device must be writable, mounted and large enough, and by default not on the root filesystem.
 * For a disk that has been used, setup_fast_find() locates the fast device that belongs to it. Nothing here changes a file.
 */
#include <inttypes.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/setup/setup.h"
#include "common/config/daemon.h"
#include "datadir/disk_info.h"

#define UNCHANGED "; nothing was changed"
#define WORKING_BYTES (UINT64_C(256) << 20) /* for one node's journal and reserve */
#define ADVISED_DIVISOR 200                 /* The index of a full data disk, with space to compact it, takes this part of its size. */

int setup_fast_resolve(struct setup *s)
{
    const char *given = s->fast_option;

    if (!given)
        return 0;
    if (!realpath(given, s->fast))
        return cli_fail(s->cli, failure_of(errno), "%s: %s" UNCHANGED ". Create the directory and mount the fast device on it",
                        cli_quote(given), strerror(errno));
    if (strlen(s->fast) > CONFIG_FAST_MAX)
        return cli_usage_error(s->cli, "the path of the fast device must be at most %d bytes long", CONFIG_FAST_MAX);
    return 0;
}

int setup_fast_space(const struct setup *s, const char *dir, uint64_t bytes)
{
    char has[16], needs[16];
    uint64_t total, avail;
    int r = vfs_space(vfs_posix(), dir, &total, &avail);

    if (r < 0)
        return cli_fail(s->cli, failure_of(r), "%s: %s" UNCHANGED, cli_quote(dir), tc_strerror(r));
    if (avail < bytes)
        return cli_fail(s->cli, FAIL_NO_SPACE, "%s has %s free, but the journal and index need at least %s" UNCHANGED, cli_quote(dir),
                        format_bytes(avail, has), format_bytes(bytes, needs));
    return 0;
}

static void advise(const struct setup *s, const char *data)
{
    struct vfs_disk fast, slow;
    char advised[16];

    if (vfs_disk(vfs_posix(), s->fast, &fast) < 0 || vfs_disk(vfs_posix(), data, &slow) < 0)
        return;
    if (fast.id && fast.id == slow.id)
        cli_note(s->cli, "%s is on the same filesystem as %s, so it will not make the node faster", cli_quote(s->fast), cli_quote(data));
    else if (fast.free < slow.total / ADVISED_DIVISOR)
        cli_note(s->cli, "%s may fill up before %s does; allow %s for that disk", cli_quote(s->fast), cli_quote(data),
                 format_bytes(slow.total / ADVISED_DIVISOR, advised));
}

int setup_fast_check(const struct setup *s, const char *data, uint64_t bytes)
{
    const char *dir = s->fast;
    struct stat st;
    char why[600];

    if (!*dir)
        return 0;
    if (setup_sandbox_check(s, dir) != 0)
        return CLI_FAILED;
    if (stat(dir, &st) == 0 && !S_ISDIR(st.st_mode))
        return cli_fail(s->cli, FAIL_REFUSED, "%s is not a directory" UNCHANGED ". Give the mount point of the fast device",
                        cli_quote(dir));
    if (access(dir, R_OK | W_OK | X_OK) < 0)
        return cli_fail(s->cli, failure_of(errno), "%s: %s" UNCHANGED, cli_quote(dir), strerror(errno));
    if (daemon_check_mounted(dir, why, sizeof why) < 0)
        return cli_fail(s->cli, FAIL_REFUSED, "%s" UNCHANGED, why);
    if (!s->system_disk && setup_on_system_disk(dir))
        return cli_fail(s->cli, FAIL_REFUSED, "%s is on the root filesystem, so losing the system disk would lose this node's data too"
                        UNCHANGED ". Check that the fast device is mounted, or add --allow-system-disk to use it anyway", cli_quote(dir));
    if (setup_fast_space(s, dir, bytes + WORKING_BYTES) != 0)
        return CLI_FAILED;
    advise(s, data);
    return 0;
}

int setup_fast_configure(const struct setup *s, char **text, uint32_t node, const char *dir)
{
    struct config *c = NULL;
    const struct config_node *section;
    int status = 0;

    *text = config_text_fast(*text, node, dir);
    if (setup_parse(s, *text, &c) != 0)
        return CLI_FAILED;
    section = config_storage(c, node);
    if (!section || strcmp(section->fast ? section->fast : "", dir) != 0)
        status = cli_fail(s->cli, FAIL_CONFIG, "cannot write the path %s into the section [storage.%" PRIu32 "] of %s" UNCHANGED
                          ". Use a path without special characters", cli_quote(dir), node, cli_quote(s->conf));
    config_free(c);
    return status;
}

int setup_fast_agrees(const struct setup *s, const struct config_node *node)
{
    if (!s->fast[0] || (node->fast && strcmp(node->fast, s->fast) == 0))
        return 0;
    return cli_fail(s->cli, FAIL_EXISTS, "storage node %" PRIu32 " already exists and does not use %s" UNCHANGED ". Omit --fast, or move "
                    "its journal and index with `tercet node fast %" PRIu32 " DIR`", node->id, cli_quote(s->fast), node->id);
}

int setup_fast_find(const struct setup *s, const char *data, char ret[PATH_MAX])
{
    struct disk_fast found;
    int r = disk_fast_read(vfs_posix(), data, NULL, &found);
    bool remounted = r == 0 && found.problem[0] && s->fast[0];

    if (remounted)
        r = disk_fast_read(vfs_posix(), data, s->fast, &found);
    if (r < 0)
        return cli_fail(s->cli, failure_of(r), "cannot read the storage node's identity in %s: %s" UNCHANGED, cli_quote(data),
                        tc_strerror(r));
    if (found.problem[0])
        return cli_fail(s->cli, FAIL_NOT_FOUND, "cannot use %s: %s, or give the fast device's new path with --fast" UNCHANGED ". If it is "
                        "lost, keep this disk and continue without it", cli_quote(data), found.problem);
    snprintf(ret, PATH_MAX, "%s", remounted ? s->fast : found.home.dir);
    if (s->fast[0] && strcmp(ret, s->fast) != 0)
        cli_note(s->cli, "the journal and index of %s stay where they are; `tercet node fast` can move them later", cli_quote(data));
    return *ret ? setup_sandbox_check(s, ret) : 0;
}
