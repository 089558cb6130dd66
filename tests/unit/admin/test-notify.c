/* SPDX-License-Identifier: Apache-2.0 */
/* Tests what notifiers decide to send (PROTOCOL 19.1), how they word it, and how they read notify.conf. */
#include <check.h>
#include <unistd.h>

#include "common/base/json_any.h"
#include "notify/message.h"

#define DELAY_MS UINT64_C(30000)
#define ROUND_MS UINT64_C(5000)

struct host {
    struct watch watch;
    struct ledger ledger;
};

static const struct target phone = {.name = "phone", .severity = SEVERITY_WARNING, .delay_ms = DELAY_MS};
static struct host a, b;
static struct {
    struct status_pool pool;
    struct status_problem_list problems;
} cluster;
static struct {
    unsigned messages;
    size_t appeared, resolved, omitted;
    struct message last;
} sent;
static uint64_t now, wall, term;
static bool failing;

static void setup(void)
{
    watch_init(&a.watch, &phone);
    watch_init(&b.watch, &phone);
    now = wall = 1000000;
    term = 1;
}

static void teardown(void)
{
    watch_fini(&a.watch);
    watch_fini(&b.watch);
    ledger_fini(&a.ledger);
    ledger_fini(&b.ledger);
    status_pool_fini(&cluster.pool);
    message_fini(&sent.last);
}

static void share(const struct host *from, struct host *to)
{
    struct notify_entry *entries = ledger_export(&from->ledger, now);

    ck_assert_int_ge(ledger_merge(&to->ledger, entries, from->ledger.n, now), 0);
    free(entries);
}

static void run(struct host *h, uint64_t ms)
{
    for (uint64_t end = now + ms; now < end; now += ROUND_MS) {
        struct plan p;

        watch_observe(&h->watch, &(struct observation){&cluster.problems, term, now, now});
        watch_confirm(&h->watch, &h->ledger);
        watch_plan(&h->watch, &h->ledger, wall, &p);
        if (p.n && !failing) {
            sent.messages++;
            sent.appeared += json_array_size(p.appeared);
            sent.resolved += json_array_size(p.resolved);
            sent.omitted = p.omitted;
            message_fini(&sent.last);
            message_compose(&(struct message_origin){.cluster = "a\r\nBcc: x", .summary = "Degraded", .server = 1}, &p, &sent.last);
            ck_assert_int_eq(ledger_merge(&h->ledger, p.entries, p.n, now), 1);
        }
        plan_fini(&p);
    }
}

static struct status_problem *add(enum problem_code code, uint32_t id)
{
    return problem_add(&cluster, code, id, "problem of %u at %llu", id, (unsigned long long)now);
}

static void clear(void)
{
    cluster.problems = (struct status_problem_list){0};
}

#define SENT(messages_, appeared_, resolved_) \
    ck_assert_msg(sent.messages == (messages_) && sent.appeared == (appeared_) && sent.resolved == (resolved_), "sent %u, %zu, %zu", \
                  sent.messages, sent.appeared, sent.resolved)

START_TEST(once_each_way_whatever_the_text)
{
    add(PROBLEM_NODE_DOWN, 2);
    run(&a, DELAY_MS);
    SENT(0, 0, 0);
    for (unsigned i = 0; i < 20; i++) {
        clear();
        add(PROBLEM_NODE_DOWN, 2);
        add(PROBLEM_NODE_DOWN, 2);
        run(&a, ROUND_MS);
        SENT(1, 1, 0);
    }
    clear();
    run(&a, DELAY_MS - ROUND_MS);
    SENT(1, 1, 0);
    run(&a, 10 * DELAY_MS);
    SENT(2, 1, 1);
    ck_assert_ptr_nonnull(strstr(sent.last.text, "\nresolved: problem of 2 at "));
    wall = 5; /* The clock has been set back. */
    add(PROBLEM_NODE_DOWN, 2);
    run(&a, 10 * DELAY_MS);
    SENT(3, 2, 1);
}
END_TEST

START_TEST(consequences_are_listed_below_their_cause)
{
    struct status_problem *p = add(PROBLEM_PGS_DEGRADED, 0);

    p->cause = (struct status_cause){.present = true, .code = PROBLEM_NODE_DOWN};
    p->cure = "not this";
    add(PROBLEM_NODE_DOWN, 2)->cure = "start it";
    p = cluster.problems.items;
    p->cause.subject = p[1].subject;
    run(&a, 2 * DELAY_MS);
    SENT(1, 2, 0);
    ck_assert_ptr_nonnull(strstr(sent.last.title, ": 1 new problem"));
    ck_assert_ptr_nonnull(strstr(sent.last.text, "  -> start it\n  also: problem of 0 at "));
    ck_assert_ptr_null(strstr(sent.last.text, "not this"));
}
END_TEST

START_TEST(blips_and_notices_are_silent_and_flapping_is_one_problem)
{
    for (unsigned i = 0; i < 20; i++) {
        add(PROBLEM_NODE_DOWN, 2);
        run(&a, 2 * ROUND_MS);
        clear();
        add(PROBLEM_NODE_MAINTENANCE, 1);
        run(&a, i < 10 ? 2 * DELAY_MS : 3 * ROUND_MS);
        ck_assert(i >= 10 || sent.messages == 0);
    }
    SENT(1, 1, 0);
}
END_TEST

START_TEST(a_warning_that_becomes_an_error_is_announced_once_more)
{
    struct status_problem *p = add(PROBLEM_NODE_FULL, 1);

    for (unsigned i = 0; i < 6; i++) {
        p->severity = SEVERITY_WARNING;
        run(&a, 2 * DELAY_MS);
        p->severity = SEVERITY_ERROR;
        run(&a, i < 3 ? 2 * ROUND_MS : 2 * DELAY_MS);
        ck_assert_uint_eq(sent.messages, i < 3 ? 1 : 2);
    }
    ck_assert_int_eq(sent.last.severity, SEVERITY_ERROR);
    share(&a, &b);
    run(&b, 2 * DELAY_MS);
    clear();
    run(&b, 2 * DELAY_MS);
    SENT(3, 2, 1);
}
END_TEST

START_TEST(any_code_and_subject_is_its_own_problem)
{
    static const char *const codes[] = {"from_the_future", "also_new"}, *const names[] = {"/a", "/b"};

    for (unsigned i = 0; i < 4; i++) {
        struct status_problem *p = add(PROBLEM_SCHEDULE_LATE, 0);

        p->code = PROBLEM_UNKNOWN;
        p->code_text = codes[i / 2];
        p->subject.name = names[i % 2];
    }
    run(&a, 2 * DELAY_MS);
    SENT(1, 4, 0);
    ck_assert_ptr_nonnull(strstr(sent.last.json, "\"code\":\"also_new\""));
}
END_TEST

START_TEST(what_cannot_be_seen_is_not_resolved)
{
    add(PROBLEM_NODE_CORRUPT, 2);
    run(&a, 2 * DELAY_MS);
    clear();
    term = 0;
    add(PROBLEM_NO_QUORUM, 0);
    run(&a, 10 * DELAY_MS);
    SENT(2, 2, 0);
    clear();
    term = 2;
    run(&a, DELAY_MS); /* The new leader has not heard of it yet. */
    SENT(2, 2, 0);
    add(PROBLEM_NODE_DOWN, 2);
    run(&a, 10 * DELAY_MS);
    SENT(4, 3, 1);
    clear();
    run(&a, 2 * DELAY_MS);
    SENT(5, 3, 3);
}
END_TEST

START_TEST(another_notifier_takes_over)
{
    add(PROBLEM_NODE_DOWN, 2);
    failing = true;
    run(&a, 10 * DELAY_MS);
    failing = false;
    run(&a, ROUND_MS);
    SENT(1, 1, 0);
    share(&a, &b);
    run(&b, 10 * DELAY_MS);
    SENT(1, 1, 0);
    clear();
    run(&b, 2 * DELAY_MS);
    SENT(2, 1, 1);
    share(&a, &b); /* The first one returns with its outdated ledger. */
    share(&b, &a);
    run(&a, 2 * DELAY_MS);
    run(&b, 2 * DELAY_MS);
    SENT(2, 1, 1);
}
END_TEST

START_TEST(a_problem_that_only_one_notifier_sees_stays_open)
{
    add(PROBLEM_SERVER_UNREACHABLE, 3);
    run(&a, 2 * DELAY_MS);
    for (unsigned i = 0; i < 20; i++) {
        share(&a, &b);
        clear();
        run(&b, ROUND_MS);
        share(&b, &a);
        add(PROBLEM_SERVER_UNREACHABLE, 3);
        run(&a, ROUND_MS);
    }
    SENT(1, 1, 0);
}
END_TEST

/* A notifier that waits for an unreachable server sees its problem less often than a short delay. */
START_TEST(a_slow_notifier_keeps_its_problem_open)
{
    a.watch.delay_ms = b.watch.delay_ms = 2000;
    for (unsigned i = 0; i < 20; i++) {
        add(PROBLEM_SERVER_UNREACHABLE, 3);
        run(&a, 2 * ROUND_MS);
        share(&a, &b);
        clear();
        run(&b, 2 * ROUND_MS);
        share(&b, &a);
    }
    SENT(1, 1, 0);
    run(&b, NOTIFY_LOCK_MS); /* The first one has died. */
    SENT(2, 1, 1);
    add(PROBLEM_SERVER_UNREACHABLE, 3);
    run(&b, 3 * ROUND_MS);
    clear();
    run(&b, ROUND_MS); /* Whoever has seen the problem waits only for the delay. */
    SENT(4, 2, 2);
}
END_TEST

START_TEST(a_storm_is_batched_and_bounded)
{
    for (uint32_t node = 1; node <= 100; node++) {
        add(PROBLEM_NODE_DOWN, node);
        run(&a, node % 40 ? 0 : ROUND_MS);
    }
    run(&a, 2 * DELAY_MS);
    SENT(1, 100, 0);
    for (uint32_t node = 101; node <= 1000; node++)
        add(PROBLEM_NODE_DOWN, node);
    run(&a, 2 * DELAY_MS);
    SENT(2, LEDGER_TARGET_MAX / 2, 0);
    ck_assert_uint_eq(sent.omitted, 1000 - LEDGER_TARGET_MAX / 2);
    ck_assert_uint_le(strlen(sent.last.text), MESSAGE_TEXT_MAX);
    ck_assert_ptr_nonnull(strstr(sent.last.text, " more; see `tercet status`.\n\nSent by metadata server 1.\n"));
    add(PROBLEM_PGS_UNAVAILABLE, 0);
    run(&a, 2 * DELAY_MS);
    SENT(3, LEDGER_TARGET_MAX / 2 + 1, 0);
    ck_assert_int_eq(sent.last.severity, SEVERITY_ERROR);
}
END_TEST

START_TEST(names_stay_text)
{
    static char name[5000] = "x\n.\r\n~!\x1b[2J\xff";
    struct status_problem *p = add(PROBLEM_SCHEDULE_LATE, 0);
    json_t *doc;

    memset(name + strlen(name), '\1', 4000);
    p->what = p->subject.name = name;
    run(&a, 2 * DELAY_MS);
    ck_assert_str_eq(sent.last.title, "Tercet cluster a??Bcc: x: 1 new problem");
    ck_assert_ptr_nonnull(strstr(sent.last.text, "\nwarning: x?.??~!?[2J"));
    doc = json_loads(sent.last.json, 0, NULL);
    ck_assert_str_eq(json_text(doc, "text", ""), sent.last.text);
    json_decref(doc);
    clear();
    run(&a, 2 * DELAY_MS);
    SENT(2, 1, 1);
    ck_assert_ptr_nonnull(strstr(sent.last.text, "\nresolved: schedule_late x?.??~!"));
}
END_TEST

START_TEST(chat_services_get_no_mentions_and_no_more_than_they_accept)
{
    const json_t *mentions;
    const char *content;
    json_t *doc;

    add(PROBLEM_SCHEDULE_LATE, 0)->what = "<!channel> @everyone <@1> [a](http://b) \\`*";
    for (uint32_t node = 1; node <= 200; node++)
        add(PROBLEM_NODE_DOWN, node)->what = "________________________________________";
    run(&a, 2 * DELAY_MS);
    doc = json_loads(sent.last.json, 0, NULL);
    ck_assert_str_eq(json_text(doc, "message", ""), sent.last.text);
    ck_assert_ptr_nonnull(strstr(sent.last.text, "\nwarning: <!channel> @everyone <@1> [a](http://b) \\`*\n"));
    ck_assert_ptr_nonnull(strstr(json_text(doc, "text", ""), "\nwarning: &lt;!channel> @everyone &lt;@1> [a]"));
    content = json_text(doc, "content", "");
    ck_assert_ptr_nonnull(strstr(content, "\nwarning: \\<!channel> \\@everyone \\<\\@1> \\[a](http://b) \\\\\\`\\*\n"));
    ck_assert_uint_le(strlen(content), 2000);
    ck_assert_ptr_nonnull(strstr(content, " more; see \\`tercet status\\`.\n\nSent by metadata server 1.\n"));
    mentions = json_object_get(json_object_get(doc, "allowed_mentions"), "parse");
    ck_assert(json_is_array(mentions) && json_array_size(mentions) == 0);
    json_decref(doc);
}
END_TEST

START_TEST(the_ledger_is_bounded_and_refuses_malformed_entries)
{
    struct notify_entry *entries = tc_calloc(2 * LEDGER_MAX, sizeof *entries);

    for (size_t i = 0; i < 2 * LEDGER_MAX; i++)
        entries[i] = (struct notify_entry){.target = 1, .id = i, .stamp = i + 1, .problem = wire_str_of(i ? "" : "{}")};
    ck_assert_int_eq(ledger_merge(&a.ledger, entries, 2 * LEDGER_MAX, now), 1);
    ck_assert_uint_eq(a.ledger.n, LEDGER_MAX + 1);
    ck_assert(ledger_find(&a.ledger, 1, 0) && !ledger_find(&a.ledger, 1, 1) && ledger_find(&a.ledger, 1, 2 * LEDGER_MAX - 1));
    entries[1].id = 0;
    ck_assert_int_eq(ledger_merge(&b.ledger, entries, 2, now), -TC_E_INVAL);
    ck_assert_uint_eq(b.ledger.n, 0);
    free(entries);
}
END_TEST

START_TEST(reads_targets)
{
    struct targets t;

    targets_parse("# comment\r\n[phone]\r\n url = https://h/p?a=1;b#c \r\nformat=text\nheader = A: b\nheader=C: d\ndelay = 2min\n"
                  "[mail]\ncommand = /a b\nseverity = error", &t);
    ck_assert(!t.error && t.n == 2);
    ck_assert_str_eq(t.items[0].url, "https://h/p?a=1;b#c");
    ck_assert(t.items[0].text && t.items[0].n_headers == 2 && t.items[0].delay_ms == 120000 && t.items[0].severity == SEVERITY_WARNING);
    ck_assert_str_eq(t.items[1].command, "/a b");
    ck_assert(t.items[1].text && t.items[1].delay_ms == DELAY_MS && t.items[1].severity == SEVERITY_ERROR);
    targets_fini(&t);
}
END_TEST

START_TEST(reads_targets_as_people_write_them)
{
    struct targets t;

    targets_parse("\ufeff; comment\r[ phone ] # mine\n\u00a0URL\u00a0= \"https://h/p#c\" # new\nformat: JSON ; why\n"
                  "severity = 'Error'\u00a0\ndelay = 2 min\u00a0# long\nheader = A:\u00a0Bearer\u00a0b\u00a0\n"
                  "header = \u201cC: d #e\u201d # quoted\nca_file = /no/such.pem # ours\n[mail]\ncommand = \"/a # b\"\n", &t);
    ck_assert_msg(!t.error && t.n == 2, "%s", t.error);
    ck_assert_str_eq(t.items[0].name, "phone");
    ck_assert_str_eq(t.items[0].url, "https://h/p#c");
    ck_assert(!t.items[0].text && t.items[0].severity == SEVERITY_ERROR && t.items[0].delay_ms == 120000);
    ck_assert_str_eq(t.items[0].headers[0], "A: Bearer b");
    ck_assert_str_eq(t.items[0].headers[1], "C: d #e");
    ck_assert_str_eq(t.items[0].ca_file, "/no/such.pem");
    ck_assert_str_eq(t.items[1].command, "/a # b");
    targets_fini(&t);
}
END_TEST

START_TEST(released_targets_keep_their_meaning)
{
    char path[] = "/tmp/tercet-test-XXXXXX #it's", *text;
    int fd = mkstemps(path, strlen(" #it's"));
    struct targets t;

    text = tc_asprintf("[a]\nurl = http://h/#'a';\"b\"\nheader = X-Tags: a #b ;c\nheader = If-Match: \"d\"\n[A]\ncommand = %s\n", path);
    targets_parse(text, &t);
    ck_assert(fd >= 0 && close(fd) == 0 && unlink(path) == 0 && t.n == 2);
    ck_assert_str_eq(t.items[0].url, "http://h/#'a';\"b\"");
    ck_assert_str_eq(t.items[0].headers[0], "X-Tags: a #b ;c");
    ck_assert_str_eq(t.items[0].headers[1], "If-Match: \"d\"");
    ck_assert_str_eq(t.items[1].command, path);
    targets_fini(&t);
    free(text);
}
END_TEST

static const char *const invalid[][2] = {
    {"[a]\nurl = \"https://secret", "the quotation mark is part of the value"},
    {"[a]\nurl = ${secret}", "variables are not expanded"},
    {"[a]\ncommand = ~/secret", "~ does not stand for"},
    {"[a]\nurl = # secret", "line 2: the value is missing"},
    {"[a]\nurl = http://h\ndelay = secret", "line 3: delay must be a duration"},
    {"[a\nurl = http://secret", "line 1: the closing bracket"},
    {"[a] url = http://secret", "line 1: unexpected text"},
    {"", "has no targets"},
    {"url = https://secret", "line 1: expected [NAME]"},
    {"[a]\nhttps://secret?a=b", "line 2: unknown key"},
    {"[a]\nurl = file:///secret", "line 2: url must begin"},
    {"[a]\nurl = http://secret\nurl = http://secret", "line 3: this key is already set"},
    {"[a]\nurl = http://secret\ncommand = /secret\n[b]", "line 1: a target needs either"},
    {"[a]\ncommand = secret", "line 2: command must be"},
    {"[a]\nurl = http://h\nheader = Bearer secret", "line 3: header must"},
    {"[a]\nurl = http://h\nheader = A: secret\rB: c", "line 4: unknown key"},
    {"[a]\nurl = http://h\nheader = A: secret\033", "line 3: the value contains"},
    {"[a]\nurl = http://h\ndelay = 0", "line 3: delay must"},
    {"[a]\nurl = http://h\nseverity = unknown", "line 3: severity must"},
    {"[a]\nurl = http://h\n[a]", "line 3: there already is"},
    {"[http://secret]", "line 1: a target's name"},
};

START_TEST(errors_reveal_nothing)
{
    struct targets t;

    targets_parse(invalid[_i][0], &t);
    ck_assert_msg(t.n == 0 && t.error && strstr(t.error, invalid[_i][1]) && !strstr(t.error, "secret"), "%s", t.error);
    targets_fini(&t);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("notify");
    TCase *all = tcase_create("all");
    SRunner *runner = srunner_create(suite);

    tcase_add_checked_fixture(all, setup, teardown);
    tcase_add_test(all, once_each_way_whatever_the_text);
    tcase_add_test(all, consequences_are_listed_below_their_cause);
    tcase_add_test(all, blips_and_notices_are_silent_and_flapping_is_one_problem);
    tcase_add_test(all, a_warning_that_becomes_an_error_is_announced_once_more);
    tcase_add_test(all, any_code_and_subject_is_its_own_problem);
    tcase_add_test(all, what_cannot_be_seen_is_not_resolved);
    tcase_add_test(all, another_notifier_takes_over);
    tcase_add_test(all, a_problem_that_only_one_notifier_sees_stays_open);
    tcase_add_test(all, a_slow_notifier_keeps_its_problem_open);
    tcase_add_test(all, a_storm_is_batched_and_bounded);
    tcase_add_test(all, names_stay_text);
    tcase_add_test(all, chat_services_get_no_mentions_and_no_more_than_they_accept);
    tcase_add_test(all, the_ledger_is_bounded_and_refuses_malformed_entries);
    tcase_add_test(all, reads_targets);
    tcase_add_test(all, reads_targets_as_people_write_them);
    tcase_add_test(all, released_targets_keep_their_meaning);
    tcase_add_loop_test(all, errors_reveal_nothing, 0, (int)ARRAY_SIZE(invalid));
    suite_add_tcase(suite, all);
    srunner_run_all(runner, CK_ENV);
    srunner_free(runner);
    return 0;
}
