/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet mirror: keeps an asynchronous copy of a directory on another filesystem or host, by sending the differences between snapshots
 * (PROTOCOL 18). This file parses the command line, drives each subcommand and prints its results; sender.h and destination.h describe the
 * sending and the receiving side.
 *
 * At the source, `add` and `remove` manage a mirror's definition and systemd timers, `run` updates the copy, `verify` compares or repairs
 * it, and `status` shows its lag and last results. At the destination, `serve` receives a run, and `finish` completes an interrupted one
 * without the source. After a restore from the copy, `settings` reapplies the settings of the directories.
 */
#include <libgen.h>
#include <time.h>
#include <unistd.h>

#include "cli/mirror/settings_restore.h"
#include "cli/tercet.h"
#include "common/config/progress.h"
#include "mirror/receive/destination.h"
#include "mirror/send/outcome.h"
#include "mirror/send/sender.h"

#define INTERVAL_DEFAULT_S 3600u
#define INTERVAL_MAX_S (UINT64_C(366) * 86400)
#define RATE_MIN 16384u

static struct mirror_cmd {
    struct cli *cli;
    const char *every, *rate, *ssh, *keep, *lock, *after, *without;
    bool take_over, no_systemd, restart, quick, repair, force, own_keys, compliance, json;
    struct mirror_store store;
    struct mirror mirror;
} command; /* What it holds, including the lock, lasts until the process exits. */

static int failed(struct mirror_cmd *c)
{
    return cli_fail(c->cli, mirror_failure(), "%s%s%s", c->mirror.name ? c->mirror.name : "", c->mirror.name ? ": " : "", mirror_error());
}

static bool has_timers(const struct mirror_cmd *c)
{
#ifdef TC_CLIENT_ONLY /* Such a build installs no units. */
    (void)c;
    return false;
#else
    return c->store.is_system && !c->no_systemd && access("/run/systemd/system", F_OK) == 0;
#endif
}

/* The definition is read under the lock, because the mirror may be changed or removed during the wait. */
static int lock_and_load(struct mirror_cmd *c)
{
    const char *name = c->mirror.name;

    if (mirrors_has(&c->store, name) && mirrors_lock(&c->store, name) < 0)
        return -1;
    return mirrors_load(&c->store, name, &c->mirror);
}

/* Prepares a run or a verification. A failure counts as its outcome, because a timer would otherwise fail unnoticed. */
static int begin(struct mirror_cmd *c, enum mirror_fault kind)
{
    if (lock_and_load(c) == 0 && outcome_check_source(&c->store, &c->mirror) == 0)
        return 0;
    if (c->store.lock >= 0 && mirrors_has(&c->store, c->mirror.name))
        outcome_record(&c->store, &c->mirror, kind, mirror_error());
    return -1;
}

/* Refilling a copy may take days, during which the mirror must not count as healthy. */
static void record_loss(struct mirror_cmd *c, const struct sender *s)
{
    if (s->loss)
        outcome_record(&c->store, &c->mirror, MIRROR_RUN_FAILED, cli_keep(tc_asprintf("the destination's %s", s->loss)));
}

/* Reads a duration in seconds, or the word @zero. Returns 0 or an exit status. */
static int read_seconds(struct mirror_cmd *c, const char *option, const char *text, const char *zero, uint64_t *value)
{
    if (!text)
        return 0;
    if (strcmp(text, zero) == 0) {
        *value = 0;
        return 0;
    }
    if (cli_duration(c->cli, option, text, NS_PER_S, value) != 0)
        return CLI_USAGE;
    return *value ? 0 : cli_usage_error(c->cli, "invalid %s %s: expected at least one second, or %s", option, cli_quote(text), zero);
}

/*
 * Elsewhere, "3" is three seconds and "6M" six minutes. Nobody means such a retention, and it would delete every earlier copy, so they
 * count as days and months here. A number remains seconds if it amounts to whole hours or to at least a day.
 */
static int read_period(struct mirror_cmd *c, const char *option, const char *given, uint64_t *value)
{
    const char *text = given ? given : "", *label = cli_keep(tc_asprintf("%s=", option));
    struct parsed number = parse_number(text);
    size_t n = strlen(text);
    const char *meant = "";
    char note[DURATION_NOTE];

    if (!number.error && number.value < 86400 && number.value % 3600 != 0)
        meant = cli_keep(tc_asprintf("%llud", (unsigned long long)number.value));
    else if (n > 1 && text[n - 1] == 'M' && strspn(text, "0123456789. ") == n - 1)
        meant = cli_keep(tc_asprintf("%.*smonths", (int)n - 1, text));
    number = parse_duration(meant, NS_PER_S);
    if (number.error || number.value == 0)
        return read_seconds(c, option, given, "off", value);
    cli_note(c->cli, "%s", duration_note(label, text, (struct parsed){.value = number.value, .ambiguous = true}, NS_PER_S, note));
    *value = number.value;
    return 0;
}

/* The number of snapshots is bounded only within the retention, so a lock must not outlast it. */
static int read_retention(struct mirror_cmd *c, uint64_t *keep_s, uint64_t *lock_s)
{
    if (read_period(c, "--keep", c->keep, keep_s) || read_period(c, "--lock", c->lock, lock_s))
        return CLI_USAGE;
    if (*lock_s > *keep_s)
        return cli_usage_error(c->cli, "--lock must not be longer than --retention, which is 30 days by default");
    return c->compliance && !*lock_s ? cli_usage_error(c->cli, "--compliance needs --lock=TIME") : 0;
}

static const char *source_path(const struct sender *s, const char *path)
{
    const char *source = s->source.mirror->source;

    return cli_quote(strcmp(path, ".") == 0 ? source : cli_keep(tc_asprintf("%s/%s", source, path)));
}

static const char *versions_warning(const struct sender *s)
{
    if (!s->protected.versioned || s->source.mirror->without_versions)
        return NULL;
    return cli_keep(tc_asprintf("%s is versioned, and a mirror copies only its current files, without their locks; to accept that, add the "
                                "mirror with --without=versions", source_path(s, s->protected.versioned)));
}

static void note_write_once(const struct sender *s)
{
    if (s->protected.write_once && !s->source.mirror->without_versions)
        mirror_note("%s is write-once. A mirror records that setting, but not the retention dates and legal holds of the files, and the "
                    "copy is not locked; to accept that, add the mirror with --without=versions", source_path(s, s->protected.write_once));
}

/* ---- add ---- */

static int read_add_options(struct mirror_cmd *c, uint32_t *ret_without)
{
    struct mirror *m = &c->mirror;

    m->interval_s = INTERVAL_DEFAULT_S;
    m->keep_s = KEEP_DEFAULT_S;
    m->compliance = c->compliance;
    m->ssh = c->ssh && *c->ssh ? c->ssh : NULL;
    m->after = c->after && *c->after ? c->after : NULL;
    if (read_seconds(c, "--every", c->every, "manual", &m->interval_s) || read_retention(c, &m->keep_s, &m->lock_s) ||
        (c->rate && cli_size(c->cli, "--rate", c->rate, &m->rate)))
        return CLI_USAGE;
    if (m->interval_s > INTERVAL_MAX_S)
        return cli_usage_error(c->cli, "invalid --every %s: the maximum is 366 days", cli_quote(c->every));
    if (m->rate && (m->rate < RATE_MIN || m->rate > INT64_MAX))
        return cli_usage_error(c->cli, "invalid --rate %s: expected at least 16K, or 0 for no limit", cli_quote(c->rate));
    for (int i = 1; c->cli->argv[i]; i++) {
        if (!text_is_utf8(c->cli->argv[i], strlen(c->cli->argv[i])))
            return cli_usage_error(c->cli, "%s is not valid UTF-8, which a mirror's definition must be", cli_quote(c->cli->argv[i]));
    }
    return without_parse(c->without ? c->without : "", ret_without) < 0 ? cli_usage_error(c->cli, "%s", mirror_error()) : 0;
}

/* The canonical form of a path whose last component need not exist, or NULL with errno set. */
static char *canonical(const char *path)
{
    char *real = cli_keep(realpath(path, NULL)), *parent;

    if (real || errno != ENOENT || !*path)
        return real;
    parent = cli_keep(realpath(dirname(cli_keep(tc_strdup(path))), NULL));
    return parent ? cli_keep(tc_asprintf("%s/%s", parent[1] ? parent : "", basename(cli_keep(tc_strdup(path))))) : NULL;
}

static int check_definition(struct mirror_cmd *c)
{
    struct mirror *m = &c->mirror;
    struct mirror old = {0};
    int r = 0;

    if (!destination_local(m->destination) && (m->destination[0] == ':' || m->destination[strlen(m->destination) - 1] == ':'))
        return mirror_fail_as(FAIL_INPUT, "invalid destination %s: expected a path, or HOST:PATH", cli_quote(m->destination));
    m->redefined = mirrors_has(&c->store, m->name);
    if (m->redefined && (r = mirrors_load(&c->store, m->name, &old)) == 0 &&
        (strcmp(old.source, m->source) != 0 || strcmp(old.destination, m->destination) != 0))
        r = mirror_fail_as(FAIL_EXISTS, "this name is in use for %s; choose another, or remove that mirror first", cli_quote(old.source));
    json_decref(old.doc);
    if (r == 0 && m->redefined && !c->take_over)
        r = outcome_check_source(&c->store, m);
    return r == 0 && destination_local(m->destination) ? overlap_check(m) : r;
}

/* Reading the settings proves that the mount, the cluster and the user can run a mirror. */
static int try_source(struct sender *s)
{
    int top = source_enter(&s->source, s->source.snapshots[0].id);
    char *settings = top < 0 ? NULL : settings_collect(top, &s->protected);
    int r = !settings ? -1 : versions_warning(s) ? mirror_fail_as(FAIL_UNCONFIRMED, "%s", versions_warning(s)) : 0;

    close_fd(&top);
    free(settings);
    return r;
}

static void print_added(const struct mirror_cmd *c, bool needs_repair)
{
    const struct mirror *m = &c->mirror;
    char every[DURATION_TEXT];

    if (c->json) {
        json_print(json_pack("{s:b,s:s,s:b,s:b}", "ok", true, "name", m->name, "timer", m->interval_s && has_timers(c), "needs_repair",
                             needs_repair));
        return;
    }
    printf("Added mirror %s from %s to %s.\n", m->name, cli_quote(m->source), cli_quote(m->destination));
    (void)format_duration(m->interval_s, NS_PER_S, every);
    if (needs_repair)
        printf("The destination already holds files. If the source is the state to keep, run: tercet mirror verify --repair %s\n", m->name);
    if (m->interval_s && has_timers(c))
        printf("It starts now and then runs every %s; see tercet mirror status.\n", every);
    else if (m->interval_s)
        printf("No timer was installed, so arrange for `tercet mirror run %s` to run every %s.\n", m->name, every);
    else
        printf("Run it with: tercet mirror run %s\n", m->name);
}

static int add_mirror(struct mirror_cmd *c, uint32_t without)
{
    const struct frame_snapshot none = {0};
    struct sender s;
    bool needs_repair;
    int r;

    if (mirrors_lock(&c->store, c->mirror.name) < 0 || check_definition(c) < 0)
        return -1;
    r = sender_open(&s, &c->mirror, c->take_over ? HELLO_TAKE_OVER : HELLO_ADD, without);
    if (r == 0 && (try_source(&s) < 0 || mirrors_save(&c->store, &c->mirror) < 0)) {
        r = -1;
        if (s.source.snapshots[0].added && !mirrors_has(&c->store, c->mirror.name))
            (void)!source_keep_only(&s.source, none, none); /* A mirror that does not exist must not raise an alert. */
    }
    if (r == 0) {
        record_loss(c, &s);
        note_write_once(&s);
    }
    needs_repair = !s.far.empty && !source_has(&s.source, s.far.copied);
    sender_close(&s);
    if (r == 0)
        outcome_remember_source(&c->store, &c->mirror);
    if (r == 0 && has_timers(c))
        r = timers_set(c->mirror.name, c->mirror.interval_s);
    if (r == 0)
        print_added(c, needs_repair);
    return r;
}

static int do_add(struct mirror_cmd *c)
{
    const char *source = c->cli->args[1], *destination = c->cli->args[2];
    uint32_t without = 0;

    if (read_add_options(c, &without) != 0)
        return CLI_USAGE;
    c->mirror.source = cli_keep(realpath(source, NULL));
    if (!c->mirror.source)
        return cli_fail_on(c->cli, source, errno);
    c->mirror.destination = destination_local(destination) ? canonical(destination) : destination;
    if (!c->mirror.destination)
        return cli_fail_on(c->cli, destination, errno);
    if (c->mirror.ssh && destination_local(destination))
        mirror_note("--ssh has no effect, because %s is a path on this host; a remote destination is HOST:PATH", cli_quote(destination));
    c->mirror.without_versions = without & WITHOUT_VERSIONS;
    return add_mirror(c, without & WITHOUT_ALL) < 0 ? failed(c) : CLI_OK;
}

/* ---- run ---- */

static void print_run(const struct mirror_cmd *c, const struct sender *s)
{
    char time[TIME_TEXT], changes[32], sent[16];

    if (c->json)
        json_print(json_pack("{s:b,s:s,s:f,s:I,s:I,s:I,s:s,s:b,s:b}", "ok", true, "name", c->mirror.name, "as_of",
                             (double)s->far.copied.made / 1e9, "changes", (json_int_t)s->changes, "data_bytes", (json_int_t)s->data_bytes,
                             "sent_bytes", (json_int_t)s->channel.sent, "method", s->walked ? "walk" : "index", "resumed", s->resumed,
                             "repaired", s->repaired));
    else
        printf("Mirror %s is a copy as of %s: %s change%s, %s sent\n", c->mirror.name, format_time(s->far.copied.made, time),
               format_count(s->changes, changes), plural(s->changes), format_bytes(s->channel.sent, sent));
}

static void note_displaced(const struct mirror_cmd *c, const struct sender *s)
{
    if (*s->displaced)
        mirror_note("the files that were taken out of the copy are in %s/%s; delete them when you no longer need them",
                    cli_quote(c->mirror.destination), cli_quote(s->displaced));
}

static int do_run(struct mirror_cmd *c)
{
    struct sender s;
    int r;

    if (begin(c, MIRROR_RUN_FAILED) < 0)
        return failed(c);
    r = sender_open(&s, &c->mirror, HELLO_USE, 0);
    record_loss(c, &s);
    r = r < 0 ? -1 : mirror_run(&s, c->restart);
    sender_close(&s);
    outcome_record(&c->store, &c->mirror, MIRROR_RUN_FAILED, r < 0 ? mirror_error() : NULL);
    note_displaced(c, &s);
    if (versions_warning(&s))
        mirror_note("%s", versions_warning(&s));
    note_write_once(&s);
    if (r < 0)
        return failed(c);
    print_run(c, &s);
    return CLI_OK;
}

/* ---- verify ---- */

static void report_difference(void *arg, const char *path, const char *difference)
{
    progress_end();
    if (arg)
        json_array_append_new(arg, json_pack("{s:o,s:s}", "path", json_name(path), "difference", difference));
    else
        printf("%s: %s\n", cli_quote(path), difference);
}

static int do_verify(struct mirror_cmd *c)
{
    struct verification v = {.quick = c->quick, .repair = c->repair, .report = report_difference};
    enum mirror_fault kind = c->quick ? MIRROR_QUICK_FAILED : MIRROR_VERIFY_FAILED;
    char time[TIME_TEXT], entries[32];
    struct sender s;
    bool differs;
    int r;

    if (begin(c, kind) < 0)
        return failed(c);
    v.arg = c->json ? json_array() : NULL;
    r = sender_open(&s, &c->mirror, HELLO_USE, 0) < 0 ? -1 : mirror_verify(&s, &v);
    differs = r == 0 && v.differences && !c->repair;
    if (differs)
        mirror_fail_differences(&s, &v);
    else if (r == 0 && !c->repair && !v.has_base)
        mirror_note("nothing differs; to resume the runs, use tercet mirror verify --repair --quick %s", c->mirror.name);
    sender_close(&s);
    note_displaced(c, &s);
    outcome_record(&c->store, &c->mirror, kind, r < 0 || differs ? mirror_error() : NULL);
    if (r == 0 && c->json)
        json_print(json_pack("{s:b,s:s,s:f,s:I,s:b,s:b,s:O}", "ok", !differs, "name", c->mirror.name, "as_of",
                             (double)v.as_of / 1e9, "entries", (json_int_t)v.entries, "quick", c->quick, "repaired", s.repaired,
                             "differences", v.arg));
    else if (r == 0 && !differs)
        printf("Mirror %s %s the source as of %s: %s files and directories compared%s\n", c->mirror.name,
               s.repaired ? "was repaired, and matches" : "matches", format_time(v.as_of, time), format_count(v.entries, entries),
               c->quick ? ", without their content" : "");
    json_decref(v.arg);
    return r < 0 || differs ? failed(c) : CLI_OK;
}

/* ---- status ---- */

static json_t *status_of(const struct mirror_cmd *c, const char *name)
{
    json_t *o = json_pack("{s:s}", "name", name), *results = mirrors_results(&c->store, name);
    struct source source = {.dir = -1};
    const char *state = "unknown";
    uint32_t faults;
    struct mirror m;

    if (mirrors_load(&c->store, name, &m) == 0) {
        json_object_update_new(o, json_pack("{s:s,s:s,s:I}", "source", m.source, "destination", m.destination, "interval_s",
                                            (json_int_t)m.interval_s));
        if (outcome_check_source(&c->store, &m) == 0 && source_open(&source, &m) == 0 && source.n == 0)
            (void)mirror_fail_as(FAIL_NOT_FOUND, "its snapshot was deleted");
    }
    if (*mirror_error() || source.n == 0) {
        json_object_set_new(o, "error", json_name(mirror_error()));
    } else {
        uint64_t made = source.snapshots[0].id.made, now_s = (uint64_t)time(NULL);
        /* A time in the future must not hide a stopped mirror. */
        uint64_t lag_s = MAX(now_s, made / NS_PER_S) - MIN(now_s, made / NS_PER_S);

        state = mirror_is_late(lag_s, (uint32_t)m.interval_s) ? "late" : source.snapshots[0].added ? "new" : "ok";
        json_object_set_new(o, "lag_s", json_integer((json_int_t)lag_s));
        json_object_set_new(o, "as_of", source.snapshots[0].added ? json_null() : json_real((double)made / 1e9));
    }
    json_object_update_new(o, json_pack("{s:O?,s:O?}", "last_run", json_object_get(results, "run"), "last_verify",
                                        json_object_get(results, "verify")));
    faults = outcome_faults(results) | source.faults | (source_was_recovered(&source) ? MIRROR_RECOVERED : 0);
    if (faults && (strcmp(state, "ok") == 0 || strcmp(state, "new") == 0))
        state = "failed";
    json_object_set_new(o, "run_failed", json_boolean(faults & MIRROR_RUN_FAILED));
    json_object_set_new(o, "verify_failed", json_boolean(faults & MIRROR_UNVERIFIED));
    json_object_set_new(o, "recovered", json_boolean(faults & MIRROR_RECOVERED));
    json_object_set_new(o, "state", json_string(state));
    mirror_error_clear();
    source_close(&source);
    json_decref(m.doc);
    json_decref(results);
    return o;
}

static void print_last(const char *label, const json_t *last, const json_t *has_failed)
{
    char time[TIME_TEXT];

    printf("  %-14s%s", label, format_time(json_u64(last, "time", 0) * NS_PER_S, time));
    if (json_object_get(last, "error"))
        printf(", failed: %s", cli_printable(json_text(last, "error", "")));
    else if (json_is_true(has_failed))
        printf(" (the cluster has recorded a failure, possibly on another host)");
    putchar('\n');
}

static void print_status(const json_t *o)
{
    uint64_t every_s = json_u64(o, "interval_s", 0);
    const json_t *as_of = json_object_get(o, "as_of");
    char made[TIME_TEXT], text[DURATION_TEXT];

    printf("%s: %s\n", json_text(o, "name", ""), json_text(o, "state", ""));
    printf("  Source:       %s\n", cli_quote(json_text(o, "source", "-")));
    printf("  Destination:  %s\n", cli_quote(json_text(o, "destination", "-")));
    printf("  Interval:     %s\n", every_s ? format_duration(every_s, NS_PER_S, text) : "manual");
    if (json_is_real(as_of))
        printf("  Copy as of:   %s (%s %s)\n", format_time((uint64_t)json_real_value(as_of) * NS_PER_S, made),
               mirror_lag_text(json_u64(o, "lag_s", 0), text),
               (time_t)json_real_value(as_of) > time(NULL) ? "in the future, so a clock is or was wrong" : "ago");
    else if (as_of)
        printf("  Copy as of:   no complete copy yet\n");
    else
        printf("  Copy as of:   - (%s)\n", cli_printable(json_text(o, "error", "")));
    print_last("Last run:", json_object_get(o, "last_run"), json_object_get(o, "run_failed"));
    print_last("Last verify:", json_object_get(o, "last_verify"), json_object_get(o, "verify_failed"));
    if (json_is_true(json_object_get(o, "recovered")))
        printf("  Runs are suspended, because the copy may have data that the source lost in a recovery; see tercet mirror verify.\n");
}

static int do_status(struct mirror_cmd *c)
{
    struct listing names;
    bool healthy = true;
    json_t *list;

    if (c->mirror.name && !mirrors_has(&c->store, c->mirror.name))
        return cli_fail(c->cli, FAIL_NOT_FOUND, "%s: this host has no such mirror", c->mirror.name);
    if (mirrors_list(&c->store, &names) < 0) {
        listing_free(&names);
        return failed(c);
    }
    list = json_array();
    for (size_t i = 0; i < names.n; i++) {
        json_t *o;

        if (c->mirror.name && strcmp(c->mirror.name, names.entries[i].name) != 0)
            continue;
        o = status_of(c, names.entries[i].name);
        healthy = healthy && word_listed("ok new", json_text(o, "state", ""));
        if (!c->json)
            print_status(o);
        json_array_append_new(list, o);
    }
    if (c->json)
        json_print(json_incref(list));
    else if (names.n == 0)
        printf("This host sends no mirrors. `tercet status` shows those of the whole cluster.\n");
    json_decref(list);
    listing_free(&names);
    return healthy ? CLI_OK : CLI_FAILED;
}

/* ---- remove ---- */

static int do_remove(struct mirror_cmd *c)
{
    const struct frame_snapshot none = {0};
    struct source source = {.dir = -1};
    int r;

    if (lock_and_load(c) < 0)
        return failed(c);
    r = outcome_check_source(&c->store, &c->mirror) < 0 || source_open(&source, &c->mirror) < 0
            ? -1
            : source_keep_only(&source, none, none);
    source_close(&source);
    if (r < 0 && !c->force)
        return cli_fail(c->cli, mirror_failure(), "%s: %s; use --force to remove the mirror without deleting its snapshots", c->mirror.name,
                        mirror_error());
    if (r < 0)
        mirror_note("its snapshots were not deleted; see tercet snapshot list --all");
    mirror_error_clear();
    if ((has_timers(c) && timers_set(c->mirror.name, 0) < 0) || mirrors_delete(&c->store, c->mirror.name) < 0)
        return failed(c);
    printf("Removed mirror %s. The copy at %s was left as it is.\n", c->mirror.name, cli_quote(c->mirror.destination));
    return CLI_OK;
}

/* ---- the receiver, and the way back ---- */

static int read_receiver_options(struct mirror_cmd *c, uint64_t keep_s, struct receiver_options *ret)
{
    *ret = (struct receiver_options){.path = c->cli->args[0], .keep_s = keep_s, .after = c->after && *c->after ? c->after : NULL};
    ret->compliance = c->compliance;
    return read_retention(c, &ret->keep_s, &ret->lock_s);
}

static int do_serve(struct mirror_cmd *c)
{
    struct receiver_options options;
    bool reported;

    if (read_receiver_options(c, KEEP_DEFAULT_S, &options))
        return CLI_USAGE;
    if (isatty(STDIN_FILENO))
        return cli_usage_error(c->cli, "serve is started by the sender of a mirror, directly or through ssh; see tercet mirror add");
    return mirror_serve(&options, &reported) == 0 ? CLI_OK : reported ? CLI_FAILED : failed(c);
}

static int do_finish(struct mirror_cmd *c)
{
    struct receiver_options options;
    struct destination d;
    char time[TIME_TEXT];
    int r;

    if (read_receiver_options(c, KEEP_UNKNOWN, &options))
        return CLI_USAGE;
    r = destination_open(&d, &options, NULL) < 0 || destination_complete(&d) < 0 ? -1 : destination_require_copy(&d);
    destination_close(&d);
    if (r < 0)
        return failed(c);
    if (c->json)
        json_print(json_pack("{s:b,s:s,s:f}", "ok", true, "name", d.mirror, "as_of", (double)d.copied.made / 1e9));
    else
        printf("%s/tree is a complete copy as of %s\n", cli_quote(options.path), format_time(d.copied.made, time));
    return CLI_OK;
}

static int do_settings(struct context *c)
{
    return settings_restore(c, command.own_keys);
}

/* ---- the command ---- */

enum action { DO_ADD, DO_RUN, DO_STATUS, DO_VERIFY, DO_REMOVE, DO_SERVE, DO_FINISH };

static int run(struct context *context)
{
    static int (*const actions[])(struct mirror_cmd *c) = {
        [DO_ADD] = do_add,       [DO_RUN] = do_run,     [DO_STATUS] = do_status, [DO_VERIFY] = do_verify,
        [DO_REMOVE] = do_remove, [DO_SERVE] = do_serve, [DO_FINISH] = do_finish};
    const struct subcommand *k = context->command;
    struct mirror_cmd *c = &command;

    c->cli = context->cli;
    c->json = context->json;
    c->mirror.name = word_listed(k->args, "NAME") && c->cli->n_args > 0 ? c->cli->args[0] : NULL;
    if (c->mirror.name && !mirror_name_valid(c->mirror.name))
        return cli_usage_error(c->cli, "invalid name %s: expected up to %d letters, digits, '_' and '-'", cli_quote(c->mirror.name),
                               MIRROR_NAME_MAX);
    if (c->mirror.name && k->changes && geteuid() != 0)
        return cli_fail(c->cli, FAIL_PERMISSION, "%s must be run as root, because a mirror reads the files of all users", k->words);
    mirror_notes_begin(c->cli, c->mirror.name);
    mirrors_open(&c->store, c->cli->config_path);
    return actions[k->op](c);
}

static const struct cli_option options[] = {
    {.name = "every", .value = "TIME", .text = "the time between runs, or manual", .by_default = "1h", .string = &command.every},
    {.name = "rate", .value = "SIZE", .text = "send at most this much per second", .string = &command.rate},
    {.name = "ssh", .value = "COMMAND", .text = "the ssh command with its options", .by_default = "ssh", .string = &command.ssh},
    {.name = "without", .value = "LIST", .text = "do not copy owners, acls, xattrs, subseconds or versions", .string = &command.without},
    {.name = "take-over", .text = "use a destination that belongs to another source", .flag = &command.take_over},
    {.name = "no-systemd", .text = "do not change systemd timers", .flag = &command.no_systemd},
    {.name = "retention", .alias = "keep", .value = "TIME", .text = "or --keep: retain snapshots of a DEST on Tercet, or off",
     .by_default = "30d", .string = &command.keep},
    {.name = "lock", .value = "TIME", .text = "lock each of those snapshots for this long", .string = &command.lock},
    {.name = "compliance", .text = "let nobody shorten or remove those locks", .flag = &command.compliance},
    {.name = "after", .value = "COMMAND", .text = "run this in DEST after each run", .string = &command.after},
    {.name = "restart", .text = "abandon an interrupted run instead of resuming it", .flag = &command.restart},
    {.name = "quick", .text = "compare names and attributes, but not content", .flag = &command.quick},
    {.name = "repair", .text = "make the copy match the source, preserving what is replaced", .flag = &command.repair},
    {.name = "force", .text = "continue even if the source cannot be reached", .flag = &command.force},
    {.name = "own-keys", .text = "only create the directories that had their own keys or a class", .flag = &command.own_keys},
    {0},
};

#define CHANGE(action) .tolerates = "key", .needs = NEEDS_FILES, .changes = true, .run = run, .op = (action)
#define RECEIVE(action) .tolerates = "config key", .needs = NEEDS_FILES, .changes = true, .run = run, .op = (action)

static const struct subcommand subcommands[] = {
    {"add", "NAME DIR [HOST:]DEST", "define a mirror or change its options, and enable its timer",
     "every rate ssh retention lock compliance after without take-over no-systemd", CHANGE(DO_ADD)},
    {"run", "NAME", "bring the copy up to date, resuming an interrupted run", "restart", CHANGE(DO_RUN)},
    {"status", "[NAME]", "show how far behind each mirror of this host is", .tolerates = "key", .needs = NEEDS_FILES, .run = run,
     .op = DO_STATUS},
    {"verify", "NAME", "compare every file of the copy with the source", "quick repair", CHANGE(DO_VERIFY)},
    {"remove", "NAME", "stop a mirror and delete its snapshots, but not the copy", "force no-systemd", CHANGE(DO_REMOVE)},
    {"serve", "DEST", "receive a mirror; the sender starts this, or ssh as a forced command", "retention lock compliance after",
     RECEIVE(DO_SERVE)},
    {"finish", "DEST", "at the destination: complete an interrupted run without the source", "retention lock compliance after",
     RECEIVE(DO_FINISH)},
    {"settings", "FILE DIR", "after a restore: apply the quotas, locks and other settings in DEST/settings.json", "own-keys servers",
     .needs = NEEDS_MOUNT, .changes = true, .run = do_settings},
    {0},
};

const struct family mirror_command = {
    .name = "mirror",
    .brief = "keep an off-site copy of a directory up to date, and verify it",
    .summary = "Keep a copy of DIR in DEST/tree, an ordinary directory on this or another host, by sending what has changed.",
    .examples = "tercet mirror add home /mnt/tercet/home backup-host:/srv/home --every=1h\n"
                "tercet mirror status\n"
                "tercet mirror verify home",
    .synonyms = "delete=remove",
    .options = options,
    .commands = subcommands,
};
