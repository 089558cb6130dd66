/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet mount HOST DIR: asks HOST for all metadata members, writes them into /etc/fstab, and mounts by mount(8). From then on
 * the machine mounts it at each start.
 */
#include <dirent.h>
#include <inttypes.h>
#include <limits.h>
#include <mntent.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/daemon.h"
#include "common/mountinfo.h"
#include "common/own_key.h"
#include "mounts.h"
#include "setup.h"

#define FSTAB "/etc/fstab"

struct mount {
    struct setup s;
    const char *options;
    char host[256], dir[PATH_MAX], *below; /* the directory of the cluster */
    char *source;
};

/* "10.0.0.1,10.0.0.2:7102": @source, which is taken, and one more. */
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

/* A key for one directory is shown no status, but the map. Returns: caller frees; NULL: there is none. */
static char *source_of_map(struct mount *m, struct tool_members *list)
{
    struct wire_arena arena = {0};
    struct cluster_map map;
    struct leader_reply a;
    char *source = NULL;

    if (leader_ask(m->s.env, list, &(struct leader_request){.type = MSG_MAP_GET, .body = &(struct map_get_req){0}}, &a) == 0 &&
        wire_decode(a.answer.body, &cluster_map_schema, &arena, &map) == 0) {
        for (uint32_t i = 0; i < map.members.n; i++)
            source = source_with(source, map.members.items[i].endpoint);
    }
    wire_arena_fini(&arena);
    leader_reply_fini(&a);
    return source;
}

/* All who are in the group. */
static int find_members(struct mount *m)
{
    struct tool_members list = {0};
    char *source = NULL;
    int status = setup_servers(&m->s, m->host, &list);
    bool answers = false, by_map = false;

    for (bool again = true; status == 0 && again;) {
        struct tool_status t;
        const json_t *e;
        size_t k;

        again = false;
        (void)leader_find(m->s.env, &list, SETUP_FIRST_CONTACT, &t);
        json_array_foreach(t.leader < 0 ? NULL : json_object_get(t.docs[t.leader], "members"), k, e)
            source = source_with(source, wire_str_of(json_text(e, "endpoint", "tcp://?")));
        for (unsigned n = 0; n < t.n; n++)
            answers = answers || t.docs[n];
        by_map = !answers && own_key()->n > 0 && tool_status_refused(&t);
        tool_status_fini(&t);
        if (by_map) {
            source = source_of_map(m, &list);
        } else if (!answers && own_key_why() && setup_ask_key(&m->s, m->host, false)) {
            own_key_refused("");
            again = true;
        } else if (!answers && own_key_why()) {
            status = cli_failed(m->s.cli, "%s does not let this machine in; nothing was changed", m->host);
        } else if (!answers) {
            status = setup_no_answer(&m->s, m->host, &list);
        }
    }
    tool_members_fini(&list);
    if (status != 0)
        return status;
    if (!source)
        return cli_failed(m->s.cli, "no leader of a cluster answers at %s; nothing was changed. `tercet status` there says why", m->host);
    m->source = tc_asprintf("%s:%s", source, m->below);
    free(source);
    return 0;
}

/* As fstab(5) has blanks. Returns: caller frees. */
static char *escaped(const char *text)
{
    char *out = tc_calloc(4, strlen(text) + 1), *to = out;

    for (; *text; text++) {
        if (strchr(" \t\n\\#", *text))
            to += snprintf(to, 5, "\\%03o", (unsigned)*text);
        else
            *to++ = *text;
    }
    return out;
}

/* A mount must be written out before the daemons of this machine end. Returns: caller frees. */
static char *after_own_units(void)
{
    DIR *d = opendir("/etc/systemd/system/multi-user.target.wants");
    char *out = tc_strdup("");
    const struct dirent *e;

    while (d && (e = readdir(d))) {
        char *more;

        if (strncmp(e->d_name, "tercet-meta@", 12) != 0 && strncmp(e->d_name, "tercet-storage@", 15) != 0)
            continue;
        more = tc_asprintf("%s,x-systemd.after=%s", out, e->d_name);
        free(out);
        out = more;
    }
    if (d)
        (void)closedir(d);
    return out;
}

/* What fstab mounts at @dir. Returns its type; caller frees. NULL: nothing. */
static char *type_in_fstab(const char *dir)
{
    FILE *f = setmntent(FSTAB, "re");
    struct mntent e;
    char line[4096], *type = NULL;

    while (f && getmntent_r(f, &e, line, sizeof line)) {
        if (strcmp(e.mnt_dir, dir) != 0)
            continue;
        free(type);
        type = tc_strdup(e.mnt_type);
    }
    if (f)
        (void)endmntent(f);
    return type;
}

/* @text with the line of @dir, which had another source, or with one more. Takes @text. */
static char *fstab_with(const struct mount *m, char *text)
{
    char *dir = escaped(m->dir), *source = escaped(m->source), *after = after_own_units(), *out = tc_strdup("");
    bool there = false;

    for (char *line = text, *end; *line; line = end) {
        char was[PATH_MAX], at[PATH_MAX], *more;
        int rest = 0;

        end = line + strcspn(line, "\n");
        end += *end == '\n';
        if (*line != '#' && sscanf(line, " %4095s %4095s%n", was, at, &rest) == 2 && strcmp(at, dir) == 0) {
            there = true;
            more = tc_asprintf("%s%s %s%.*s", out, source, dir, (int)(end - line - rest), line + rest);
        } else {
            more = tc_asprintf("%s%.*s", out, (int)(end - line), line);
        }
        free(out);
        out = more;
    }
    if (!there) {
        size_t n = strlen(out);
        char *more = tc_asprintf("%s%s%s %s tercet _netdev,nofail%s%s%s 0 0\n", out, n && out[n - 1] != '\n' ? "\n" : "", source, dir,
                                 after, m->options ? "," : "", m->options ? m->options : "");

        free(out);
        out = more;
    }
    free(text);
    free(dir);
    free(source);
    free(after);
    return out;
}

/* The mount point; while nothing is mounted nobody but root can put files there. */
static int make_dir(const struct mount *m)
{
    char why[600];

    if (access(m->dir, F_OK) == 0)
        return 0;
    if (daemon_make_parents(m->dir, why, sizeof why) < 0)
        return cli_failed(m->s.cli, "%s", why);
    return mkdir(m->dir, 0) == 0 || errno == EEXIST ? 0 : cli_failed(m->s.cli, "cannot make %s: %s", m->dir, strerror(errno));
}

/* The line in fstab, and the directory. */
static int write_down(const struct mount *m)
{
    char *was = config_text_read(FSTAB), *text = fstab_with(m, tc_strdup(was ? was : ""));
    char *then = tc_asprintf("%s would be mounted", m->dir);
    int status;

    if (m->s.dry) {
        status = setup_tell_dry(&m->s, FSTAB, text, then);
    } else {
        status = make_dir(m);
        if (status == 0 && (!was || strcmp(was, text) != 0))
            status = setup_write(&m->s, FSTAB, was, text);
        if (status == SETUP_AGAIN)
            status = cli_failed(m->s.cli, "somebody else changed " FSTAB " just now; nothing was changed. Run this command again");
    }
    free(was);
    free(text);
    free(then);
    return status;
}

static int run(struct mount *m)
{
    const char *const argv[] = {"mount", m->dir, NULL};
    char *type = type_in_fstab(m->dir);
    struct mountinfo now;
    bool mounted = mountinfo_find(m->dir, &now);
    int status = 0;

    if (type && strcmp(type, "tercet") != 0 && strcmp(type, "fuse.tercet") != 0)
        status = cli_failed(m->s.cli, FSTAB " mounts another filesystem (%s) on %s; nothing was changed", type, m->dir);
    else if (mounted && strcmp(now.type, "fuse.tercet") != 0)
        status = cli_failed(m->s.cli, "another filesystem (%s) is mounted on %s; nothing was changed", now.type, m->dir);
    free(type);
    if (status == 0)
        status = find_members(m);
    if (status == 0)
        status = write_down(m);
    if (status != 0 || m->s.dry)
        return status;
    if (!mounted && setup_run(argv, false) != 0)
        return cli_failed(m->s.cli, "%s is not mounted. It stands in " FSTAB "; run this command again", m->dir);
    if (m->s.json)
        setup_tell_json(json_pack("{s:o,s:s,s:b}", "dir", json_name(m->dir), "source", m->source, "mounted", 1));
    else
        printf("%s is mounted, and will be after every start of this machine (" FSTAB ").\nTo unmount it: tercet umount %s\n", m->dir,
               m->dir);
    return 0;
}

/* The value of the last key= among @options. Returns: caller frees; NULL: there is none. */
static char *key_of(const char *options)
{
    const char *key = NULL;

    for (const char *at = options; at; at = strchr(at, ',')) {
        at += *at == ',';
        if (strncmp(at, "key=", 4) == 0)
            key = at + 4;
    }
    return key ? tc_asprintf("%.*s", (int)strcspn(key, ","), key) : NULL;
}

int cmd_mount(int argc, char **argv)
{
    struct mount m = {0};
    bool upgrade = false, all = false;
    const struct cli_option options[] = {
        {.name = "options", .letter = 'o', .value = "LIST", .text = "of the mount, for a new line in " FSTAB "; see mount.tercet(8)",
         .string = &m.options},
        {.name = "dry-run", .text = "print what would be written, and change nothing", .flag = &m.s.dry},
        {.name = "upgrade", .text = "put the installed program under DIR, while it is used", .flag = &upgrade},
        {.name = "all", .text = "with --upgrade: under all mounts of this machine", .flag = &all},
        OPTION_JSON(&m.s.json),
        {0},
    };
    struct cli cli = {
        .program = "tercet mount",
        .synopsis = "HOST[:/DIRECTORY] DIR [OPTION...] | --upgrade (DIR | --all)",
        .summary = "Mounts the cluster that HOST is in on DIR, now and at each start of this machine.\n"
                   "HOST is any machine that keeps metadata; the mount finds the others.",
        .options = options,
    };
    char *real, *colon, *key;
    int status = 0;

    m.s.cli = &cli;
    if (!cli_parse(&cli, argc, argv, &status))
        return status;
    if (upgrade && cli.n_args == !all)
        return mounts_upgrade(&cli, all ? NULL : cli.args[0]);
    if (upgrade || all)
        return cli_usage_error(&cli, "which mount? tercet mount --upgrade DIR, or tercet mount --upgrade --all");
    if (cli.n_args != 2)
        return cli_usage_error(&cli, "what, and where? tercet mount HOST DIR");
    if (m.options && strpbrk(m.options, " \t\n#"))
        return cli_usage_error(&cli, "--options=%s: a list with commas and no blanks", m.options);
    snprintf(m.host, sizeof m.host, "%s", cli.args[0]);
    colon = strstr(m.host, ":/");
    if (cli.args[0][0] == '/')
        return cli_usage_error(&cli, "'%s' is no host. First a machine of the cluster, then the directory: tercet mount HOST DIR",
                               cli.args[0]);
    m.below = tc_strdup(colon ? colon + 1 : "/");
    if (colon)
        *colon = 0;
    real = realpath(cli.args[1], NULL);
    if (!real && cli.args[1][0] != '/')
        status = cli_usage_error(&cli, "there is no %s here. To have a new directory made, give its whole path", cli.args[1]);
    else
        snprintf(m.dir, sizeof m.dir, "%s", real ? real : cli.args[1]);
    for (size_t n = strlen(m.dir); n > 1 && m.dir[n - 1] == '/'; n--)
        m.dir[n - 1] = 0;
    if (status == 0 && !m.s.dry && geteuid() != 0)
        status = cli_failed(&cli, "only root can do that: it writes " FSTAB ". For yourself: tercet-fuse %s:/ %s", m.host, m.dir);
    cli.key = key = key_of(m.options);
    if (status == 0)
        status = setup_begin(&m.s);
    if (status == 0)
        status = run(&m);
    free(key);
    free(real);
    free(m.below);
    free(m.source);
    setup_end(&m.s);
    return status;
}
