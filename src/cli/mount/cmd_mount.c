/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet mount HOST[:/DIRECTORY] DIR: asks HOST for the list of metadata servers, writes an entry with them into /etc/fstab so that the
 * filesystem is mounted at boot, and runs mount(8). If a new mount fails, the change to /etc/fstab is reverted. --dry-run only shows the
 * new file, and --upgrade instead switches running mounts to the installed version (mount_upgrade.c).
 *
 * If Tercet is already mounted on DIR, the command keeps that mount if it is the requested one and works, replaces it if its daemon has
 * died or it has never connected, and fails otherwise. Any access to such a mount may hang, so it is probed with the timeouts of
 * mount_cluster.h.
 */
#include <limits.h>
#include <mntent.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/mount/mount_cluster.h"
#include "cli/mount/mount_table.h"
#include "cli/setup/setup.h"
#include "common/auth/cpu_aes.h"
#include "common/auth/own_key.h"
#include "common/config/daemon.h"
#include "common/host/mountinfo.h"
#include "common/host/program.h"
#include "control/control.h"

#define FSTAB "/etc/fstab"
#define PING_RETRIES 2 /* A working mount may stall for a few seconds, as during an election. */

static const char *mount_options;
static bool dry_run, upgrade, all;

struct mount {
    struct setup s;
    char host[256], dir[PATH_MAX];
    const char *below;      /* the directory within the cluster that is mounted */
    char *servers, *source; /* "m1,m2" and "m1,m2:/dir" */
    bool mounted;           /* Tercet was already mounted on dir */
};

/* Appends @endpoint to the list @source, such as "10.0.0.1,10.0.0.2:7102". Frees @source and returns the new list. */
static char *source_with(char *source, struct wire_str endpoint)
{
    size_t skip = MIN(strlen("tcp://"), (size_t)endpoint.n), len = endpoint.n - skip;
    const char *at = endpoint.p + skip;
    char *more;

    if (len > 5 && memcmp(at + len - 5, ":7101", 5) == 0)
        len -= 5;
    more = tc_asprintf("%s%s%.*s", source ? source : "", source ? "," : "", (int)len, at);
    free(source);
    return more;
}

/*
 * Builds the list of servers from the cluster map, because a key for one directory may not query the status. Returns NULL on failure. The
 * caller frees the result.
 */
static char *source_of_map(struct mount *m, struct tool_members *list)
{
    struct wire_arena arena = {0};
    struct cluster_map map;
    struct leader_reply a;
    char *source = NULL;

    if (leader_ask(m->s.f, list, &(struct leader_request){.type = MSG_MAP_GET, .body = &(struct map_get_req){0}}, &a) == 0 &&
        wire_decode(a.answer.body, &cluster_map_schema, &arena, &map) == 0) {
        for (uint32_t i = 0; i < map.members.n; i++)
            source = source_with(source, map.members.items[i].endpoint);
    }
    wire_arena_fini(&arena);
    leader_reply_fini(&a);
    return source;
}

/* Discovers all metadata servers, and sets m->servers and m->source. */
static int find_members(struct mount *m)
{
    struct tool_members list = {0};
    char *source = NULL;
    int status = setup_servers(&m->s, m->host, &list);
    bool answers = false, by_map = false;

    for (bool again = true; status == 0 && again;) {
        struct tool_status t;

        again = false;
        (void)leader_find(m->s.f, &list, SETUP_FIRST_CONTACT, &t);
        STATUS_FOREACH(e, tool_leader(&t)->members)
            source = source_with(source, wire_str_of(e->has.endpoint ? e->endpoint : "tcp://?"));
        answers = answers || tool_status_answers(&t);
        by_map = !answers && own_key()->n > 0 && tool_status_refused(&t);
        tool_status_fini(&t);
        if (by_map) {
            source = source_of_map(m, &list);
        } else if (!answers && own_key_refusal() && setup_ask_key(&m->s, m->host, false)) {
            own_key_refused("");
            again = true;
        } else if (!answers && own_key_refusal()) {
            status = cli_fail(m->s.cli, FAIL_KEY, "%s refused this host's connection: authentication failed; nothing was changed", m->host);
        } else if (!answers) {
            status = setup_no_answer(&m->s, m->host, &list);
        }
    }
    tool_members_fini(&list);
    if (status != 0)
        return status;
    if (!source)
        return cli_fail(m->s.cli, FAIL_NO_LEADER, "the cluster at %s has no metadata leader; nothing was changed. Run `tercet status` on a "
                        "server to see why", m->host);
    m->source = tc_asprintf("%s:%s", source, m->below);
    m->servers = source;
    return 0;
}

/* Escapes @text for a field of fstab(5). The caller frees the result. */
static char *escaped(const char *text)
{
    char *out = tc_calloc(4, strlen(text) + 1), *to = out;

    for (; *text; text++)
        to += snprintf(to, 5, strchr(" \t\n\\#", *text) ? "\\%03o" : "%c", (unsigned char)*text);
    return out;
}

/* Whether the comma-separated @list has the option that @word begins with. */
static bool has_option(const char *list, const char *word)
{
    FOR_EACH_WORD(list, n, ",") {
        if (n == strcspn(word, ",") && strncmp(list, word, n) == 0)
            return true;
    }
    return false;
}

/* An existing entry keeps its type and options, so they must be the requested ones. Returns 0 or an exit status. */
static int check_entry(const struct mount *m, const struct mntent *e)
{
    const char *word = mount_options;

    if (strcmp(e->mnt_type, "tercet") != 0 && strcmp(e->mnt_type, "fuse.tercet") != 0)
        return cli_fail(m->s.cli, FAIL_EXISTS, FSTAB " already has an entry of type %s for %s; nothing was changed", e->mnt_type,
                        cli_quote(m->dir));
    FOR_EACH_WORD(word, n, ",") {
        if (!has_option(e->mnt_opts, word))
            return cli_fail(m->s.cli, FAIL_EXISTS, FSTAB " already has an entry for %s without the option %.*s; nothing was changed. Add "
                            "the option there, unmount, and run this command again", cli_quote(m->dir), (int)n, word);
    }
    return 0;
}

static int check_fstab(const struct mount *m)
{
    FILE *f = setmntent(FSTAB, "re");
    int status = 0;

    for (const struct mntent *e; f && status == 0 && (e = getmntent(f));)
        status = strcmp(e->mnt_dir, m->dir) == 0 ? check_entry(m, e) : 0;
    if (f)
        (void)endmntent(f);
    return status;
}

/* Returns @text with the source of the mount point's entry replaced, or with a new entry appended. The caller frees the result. */
static char *fstab_with(const struct mount *m, const char *text)
{
    char *dir = escaped(m->dir), *source = escaped(m->source), *out;
    bool there = false;
    size_t size;
    FILE *f = open_memstream(&out, &size);

    ASSERT(f);
    for (const char *line = text, *end; *line; line = end) {
        const char *first = line + strspn(line, " \t"), *gap = first + strcspn(first, " \t\n"), *second = gap + strspn(gap, " \t");
        bool ours = *first != '#' && strcspn(second, " \t\n") == strlen(dir) && strncmp(second, dir, strlen(dir)) == 0;

        end = line + strcspn(line, "\n");
        end += *end == '\n';
        if (ours)
            fprintf(f, "%s %.*s", source, (int)(end - second), second);
        else
            fprintf(f, "%.*s", (int)(end - line), line);
        there = there || ours;
    }
    if (!there)
        fprintf(f, "%s%s %s tercet _netdev,nofail%s%s 0 0\n", *text && text[strlen(text) - 1] != '\n' ? "\n" : "", source, dir,
                mount_options ? "," : "", mount_options ? mount_options : "");
    (void)fclose(f);
    free(dir);
    free(source);
    return out;
}

/* Creates the mount point with mode 0, so that only root can put files there while nothing is mounted. */
static int make_dir(const struct mount *m)
{
    char why[600];

    if (m->mounted || access(m->dir, F_OK) == 0)
        return 0;
    if (daemon_make_parents(m->dir, why, sizeof why) < 0)
        return cli_fail(m->s.cli, FAIL_SYSTEM, "%s", why);
    if (mkdir(m->dir, 0) < 0 && errno != EEXIST)
        return cli_fail(m->s.cli, failure_of(errno), "cannot create %s: %s", cli_quote(m->dir), strerror(errno));
    return 0;
}

/* Replaces @was with @text. systemd generates its mount units from the file, so it has to read it again. */
static int write_fstab(const struct mount *m, const char *was, const char *text)
{
    int status = was && strcmp(was, text) == 0 ? 0 : setup_write(&m->s, FSTAB, was, text);

    if (status == SETUP_AGAIN)
        return cli_fail(m->s.cli, FAIL_AGAIN, "another process has just modified " FSTAB "; run this command again");
    if (status == 0 && setup_systemd(&m->s))
        (void)program_run((const char *const[]){"systemctl", "daemon-reload", NULL}, true); /* If it fails, mount(8) prints a reminder. */
    return status;
}

/* Whether two paths are equal apart from repeated and trailing slashes. */
static bool same_path(const char *a, const char *b)
{
    for (;;) {
        size_t n;

        a += strspn(a, "/");
        b += strspn(b, "/");
        n = strcspn(a, "/");
        if (n != strcspn(b, "/") || strncmp(a, b, n) != 0)
            return false;
        if (n == 0)
            return true;
        a += n;
        b += n;
    }
}

/* Keeps the mount @now if it is the requested one and works. Unmounts it if that cannot lose anything, and fails otherwise. */
static int examine_mount(struct mount *m, const struct mountinfo *now)
{
    const char *const detach[] = {"umount", "-iclf", m->dir, NULL}, *below = strstr(now->source, ":/");
    struct mount_cluster old = {0};
    int err = ETIMEDOUT;
    bool dead = false;

    /* The state is read after each ping, because a mount learns of its eviction only when it reaches the servers. */
    for (int i = 0; i <= PING_RETRIES && err == ETIMEDOUT && !old.never_connected; i++) {
        err = mount_cluster_ping(m->dir);
        dead = err == ENOTCONN || err == ECONNABORTED;
        if (!dead && (mount_cluster_of_path(m->dir, &old) != 0 || old.silent) && !err)
            err = ETIMEDOUT;
    }
    if (dead || old.never_connected) {
        cli_note(m->s.cli, "replacing the mount on %s, %s", cli_quote(m->dir),
                 dead ? "whose daemon has died" : "which has never connected; programs that were waiting for it get an error");
        if (program_run(detach, false) != 0)
            return cli_fail(m->s.cli, FAIL_SYSTEM, FSTAB " is up to date, but %s cannot be unmounted", cli_quote(m->dir));
        m->mounted = false;
        return 0;
    }
    if (err)
        return cli_fail(m->s.cli, FAIL_UNREACHABLE, FSTAB " is up to date, but the existing mount on %s does not work (%s) and may hold "
                        "unwritten data. If it does not recover, run `tercet umount %s` and then this command again", cli_quote(m->dir),
                        strerror(err), cli_quote(m->dir));
    if (!same_path(below ? below + 1 : "/", m->below) || (old.servers[0] && !mount_servers_overlap(old.servers, m->servers)))
        return cli_fail(m->s.cli, FAIL_EXISTS, FSTAB " is up to date, but another directory or cluster (%s) is still mounted on %s. Run "
                        "`tercet umount %s` and then this command again", now->source, cli_quote(m->dir), cli_quote(m->dir));
    if (old.fenced || (has_option(mount_options, TERCET_FENCE_MOUNT) && !old.fence_mount))
        return cli_fail(m->s.cli, FAIL_EXISTS, FSTAB " is up to date, but the existing mount on %s %s. Run `tercet umount %s` and then "
                        "this command again", cli_quote(m->dir),
                        old.fenced ? "is read-only because it was evicted or has lost a lock" : "lacks the option " TERCET_FENCE_MOUNT,
                        cli_quote(m->dir));
    return 0;
}

/* Changes fstab from @was to @text and mounts. An entry that cannot be mounted is taken back. */
static int install(struct mount *m, const struct mountinfo *now, const char *was, const char *text)
{
    bool repairs = m->mounted, reverted;
    int status = make_dir(m);

    if (status == 0)
        status = write_fstab(m, was, text);
    if (status == 0 && m->mounted)
        status = examine_mount(m, now);
    if (status != 0 || m->mounted || program_run((const char *const[]){"mount", m->dir, NULL}, false) == 0)
        return status;
    reverted = !repairs && write_fstab(m, text, was ? was : "") == 0;
    if (access("/sbin/mount.tercet", X_OK) != 0)
        return cli_fail(m->s.cli, FAIL_SYSTEM, "cannot mount %s because mount(8) needs /sbin/mount.tercet; %s. Install the package or link "
                        "mount.tercet there, or mount with: tercet-fuse %s %s", cli_quote(m->dir),
                        reverted ? FSTAB " is unchanged" : FSTAB " has the new entry", cli_quote(m->source), cli_quote(m->dir));
    return cli_fail(m->s.cli, FAIL_SYSTEM, "cannot mount %s; %s. Fix the error above and run this command again", cli_quote(m->dir),
                    reverted ? FSTAB " is unchanged" : FSTAB " has the new entry");
}

static int configure(struct mount *m)
{
    char *was, *text, *then;
    struct mountinfo now;
    int status = check_fstab(m);

    m->mounted = mountinfo_find(m->dir, &now);
    if (status == 0 && m->mounted && strcmp(now.type, "fuse.tercet") != 0)
        status = cli_fail(m->s.cli, FAIL_EXISTS, "another filesystem (%s) is mounted on %s; nothing was changed", now.type,
                          cli_quote(m->dir));
    if (status == 0)
        status = find_members(m);
    if (status != 0)
        return status;
    if (own_key()->n > 0 && cpu_aes_missing())
        cli_note(m->s.cli, "warning: " CPU_AES_WARNING);
    was = config_text_read(FSTAB);
    text = fstab_with(m, was ? was : "");
    then = tc_asprintf("%s would be mounted", cli_quote(m->dir));
    status = m->s.dry ? setup_print_dry(&m->s, FSTAB, text, then) : install(m, &now, was, text);
    free(was);
    free(text);
    free(then);
    if (status != 0 || m->s.dry)
        return status;
    if (m->s.json)
        json_print(json_pack("{s:o,s:s,s:b}", "dir", json_name(m->dir), "source", m->source, "mounted", 1));
    else
        printf("Mounted %s. It will also be mounted at boot (" FSTAB ").\nTo unmount it, run: tercet umount %s\n", cli_quote(m->dir),
               cli_quote(m->dir));
    return 0;
}

/* Returns the value of the last key= in @options, or NULL. The caller frees it. */
static char *key_of(const char *options)
{
    const char *key = NULL;

    FOR_EACH_WORD(options, n, ",")
        key = strncmp(options, "key=", 4) == 0 ? options + 4 : key;
    return key ? tc_asprintf("%.*s", (int)strcspn(key, ","), key) : NULL;
}

/* The last argument, without trailing slashes. A mount point that does not exist yet is written to fstab as it is given. */
static const char *mount_point(const struct cli *cli)
{
    char *dir = cli->args[cli->n_args - 1];

    for (size_t n = strlen(dir); n > 1 && dir[n - 1] == '/'; n--)
        dir[n - 1] = 0;
    return dir;
}

static int read_arguments(struct mount *m, const struct cli *cli)
{
    const char *source = cli->args[0], *colon = strstr(source, ":/"), *dir = mount_point(cli);
    struct mountinfo existing;

    if (mount_options && strpbrk(mount_options, " \t\n#"))
        return cli_usage_error(cli, "invalid --options=%s: expected a comma-separated list without spaces", mount_options);
    if (*source == '/')
        return cli_usage_error(cli, "%s is not a host name; the server comes first: tercet mount HOST DIR", cli_quote(source));
    snprintf(m->host, sizeof m->host, "%.*s", (int)(colon ? (size_t)(colon - source) : strlen(source)), source);
    m->below = colon ? colon + 1 : "/";
    if (mounts_find(dir, &existing) == 0)
        dir = existing.dir;
    else if (realpath(dir, m->dir))
        return 0;
    if (*dir != '/')
        return cli_usage_error(cli, "%s does not exist; give an absolute path to have the mount point created", cli_quote(dir));
    snprintf(m->dir, sizeof m->dir, "%s", dir);
    return 0;
}

static int run(struct context *c)
{
    struct mount m = {.s = {.cli = c->cli, .json = c->json, .dry = dry_run}};
    int status = read_arguments(&m, c->cli);

    if (status)
        return status;
    if (!dry_run && geteuid() != 0)
        return cli_fail(c->cli, FAIL_PERMISSION, "this command must be run as root because it modifies " FSTAB ". To mount as a regular "
                        "user, run: tercet-fuse %s:/ %s", m.host, cli_quote(m.dir));
    c->cli->key = cli_keep(key_of(mount_options));
    status = setup_begin(&m.s, c);
    if (status == 0)
        status = configure(&m);
    free(m.servers);
    free(m.source);
    return status;
}

static int run_upgrade(struct context *c)
{
    if (c->cli->n_args != !all)
        return cli_usage_error(c->cli, "--upgrade takes either one mount point or --all");
    return mounts_upgrade(c->cli, all ? NULL : mount_point(c->cli));
}

static const struct cli_option options[] = {
    {.name = "upgrade", .text = "switch the mount on DIR to the installed version without unmounting it", .flag = &upgrade,
     .excludes = "options"},
    {.name = "all", .text = "with --upgrade: upgrade every Tercet mount on this host", .flag = &all},
    {.name = "options", .letter = 'o', .value = "LIST", .text = "mount options for a new entry in " FSTAB "; see mount.tercet(8)",
     .string = &mount_options},
    OPTION_DRY_RUN(&dry_run),
    {0},
};

static const struct subcommand subcommands[] = {
    {"", "HOST[:/DIRECTORY] DIR", .options = "options dry-run", .changes = true, .run = run},
    {"--upgrade", "[DIR]", .options = "all dry-run", .changes = true, .run = run_upgrade},
    {0},
};

const struct family mount_command = {
    .name = "mount",
    .brief = "mount a cluster and add it to /etc/fstab",
    .summary = "Mount the cluster that HOST belongs to on DIR, and add it to /etc/fstab so that it is mounted at boot.\n"
               "HOST is any metadata server; the others are discovered from it.",
    .examples = "tercet mount m1 /mnt/tercet\n"
                "tercet mount m1:/home /home -o ro       # mount one directory, read-only\n"
                "tercet mount --upgrade --all            # after installing a new version",
    .options = options,
    .commands = subcommands,
};
