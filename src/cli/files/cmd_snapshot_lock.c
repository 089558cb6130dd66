/* SPDX-License-Identifier: Apache-2.0 */
/* tercet snapshot lock and unlock, and the lock of a schedule. */
#include <fcntl.h>

#include "cli/files/cmd_snapshot.h"
#include "cli/tercet.h"
#include "control/snapshot_lock.h"

static uint32_t chosen_mode(void)
{
    return snapshot_options.compliance ? RETAIN_COMPLIANCE : RETAIN_GOVERNANCE;
}

/* A bare number would mean seconds, and protect nothing. */
int snapshot_lock_read_period(const struct cli *cli, const char *what, const char *text, struct snapshot_lock *out)
{
    out->mode = chosen_mode();
    if (cli_duration(cli, what, text, NS_PER_S, &out->keep_s) != 0)
        return CLI_USAGE;
    if (out->keep_s == 0 || !parse_number(text).error)
        return cli_usage_error(cli, "invalid %s %s: expected a period with a unit, such as 14d", what, cli_quote(text));
    return 0;
}

static int change(struct context *c, struct snapshot_lock *lock)
{
    const char *dir = c->cli->args[0], *name = c->cli->args[1];
    int fd = mount_dir_open(c->cli, dir, NULL), r;
    struct snapshot_item now = {0};
    enum failure code;

    if (fd < 0)
        return CLI_FAILED;
    lock->name = wire_str_of(name);
    r = snapshot_lock_request(fd, lock, NULL);
    r = r ? r : snapshot_item_find(fd, name, &now);
    close_fd(&fd);
    if (r) {
        const char *why = snapshot_lock_error(r, &code);

        return cli_fail(c->cli, code, "%s, snapshot %s: %s", cli_quote(dir), cli_quote(name), why);
    }
    if (c->json) {
        json_print(snapshot_lock_json(json_pack("{s:b, s:o}", "ok", true, "name", json_name(name)), now.lock, now.locked_until));
    } else {
        printf("Snapshot %s of %s %s be deleted", cli_quote(name), cli_quote(dir), now.lock ? "cannot" : "can");
        snapshot_lock_print(now.lock, now.locked_until);
        putchar('\n');
    }
    return 0;
}

int snapshot_lock(struct context *c)
{
    const struct snapshot_options *o = &snapshot_options;
    struct snapshot_lock lock = {.mode = chosen_mode(), .bypass_governance = o->bypass_governance};

    if (!o->keep == !o->until)
        return cli_usage_error(c->cli, "expected either --keep=DURATION or --until=TIME");
    if (o->keep ? snapshot_lock_read_period(c->cli, "--keep", o->keep, &lock)
                : cli_time(c->cli, "--until", o->until, CLI_TIME_UTC | CLI_TIME_END, &lock.until))
        return CLI_USAGE;
    return change(c, &lock);
}

int snapshot_unlock(struct context *c)
{
    return change(c, &(struct snapshot_lock){.bypass_governance = true});
}

int snapshot_deletion_refused(const struct cli *cli, const char *dir, const char *name)
{
    int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    struct snapshot_item it = {0};
    char until[TIME_TEXT];

    (void)snapshot_item_find(fd, name, &it);
    close_fd(&fd);
    if (!it.lock) /* An older mount does not show the lock. */
        return cli_fail(cli, FAIL_PERMISSION, "%s: the snapshot %s is locked, or you may not delete it", cli_quote(dir), cli_quote(name));
    return cli_fail(cli, FAIL_REFUSED, "%s: the snapshot %s is locked until %s%s", cli_quote(dir), cli_quote(name),
                    format_time(it.locked_until, until),
                    it.lock == RETAIN_COMPLIANCE ? " in compliance mode, so nobody can delete it earlier" : "; see tercet snapshot unlock");
}

int snapshot_schedule_locked(const struct cli *cli, int fd, const struct snapshot_req *set)
{
    const struct schedule *s = &set->schedule;
    const char *dir = cli_quote(cli->args[0]), *why;
    enum failure code;
    int r;

    if (!set->has_lock && (s->hourly || s->daily || s->weekly || s->monthly))
        return cli_fail(cli, FAIL_REFUSED, "%s: its schedule locks snapshots; to change it, root must add lock=TIME or lock=off", dir);
    r = snapshot_lock_request(fd, &set->lock, s);
    if (r == 0)
        return 0;
    why = snapshot_lock_error(r, &code);
    return cli_fail(cli, code, "%s: cannot set the schedule: %s", dir, why);
}
