/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the typed status against recordings in tests/golden/status. Each has the replies of a real cluster of one release, and the
 * documents that were derived from them before the status was typed. Keys and metrics may be added, but those that were recorded must keep
 * their values, except for the wording of suggested actions. Run it from the root of the source tree, or set TC_GOLDEN_DIR.
 */
#include <check.h>
#include <math.h>
#include <stdio.h>
#include <string.h>

#include "admin/events.h"
#include "admin/status_documents.h"
#include "admin/tradeoffs.h"

static const char *const recordings[] = {
    "0.4.0-healthy",  "0.4.0-features",  "0.4.0-draining", "0.4.0-node-down", "0.4.0-no-leader",   "0.4.0-unformatted",
    "0.3.0-features", "0.3.0-node-down", "0.2.0-healthy",  "0.2.0-node-down", "ae601a4-node-down", "eb08b9e-node-down",
};
static const char *const targets[] = {"10.0.0.1", "10.0.0.2", "meta.3", "storage.3"};

static json_t *load(const char *name)
{
    char *path = tc_asprintf("%s/status/%s.json", getenv("TC_GOLDEN_DIR") ? getenv("TC_GOLDEN_DIR") : "tests/golden", name);
    json_t *recording = json_load_file(path, 0, NULL);

    ck_assert_msg(recording, "cannot read %s", path);
    free(path);
    return recording;
}

static json_t *part(const json_t *recording, const char *side, const char *key)
{
    return json_object_get(json_object_get(recording, side), key);
}

/* Replays the recorded replies, as if they had just arrived. */
static struct facts *replay(const json_t *recording)
{
    struct facts *f = tc_calloc(1, sizeof *f);
    const json_t *servers = part(recording, "replies", "servers"), *item;
    struct tool_status *s = &f->report.s;
    size_t i;

    report_init(&f->report, &(struct tool_members){0});
    s->answers = tc_calloc(json_array_size(servers), sizeof *s->answers);
    s->servers = tc_calloc(json_array_size(servers), sizeof *s->servers);
    json_array_foreach(servers, i, item) {
        const json_t *reply = json_object_get(item, "reply");

        tool_members_add(&f->report.m, (uint32_t)json_u64(item, "id", 0), json_text(item, "endpoint", ""));
        meta_status_parse(json_is_object(reply) ? json_deep_copy(reply) : NULL, &s->servers[s->n++]);
        s->answers[i] = (struct rpc_answer){.status = s->servers[i].present ? 0 : -TC_E_UNREACHABLE, .came_at = 10 * NS_PER_S};
        s->leader = s->servers[i].role == SERVER_LEADER ? (int)i : s->leader;
    }
    json_array_foreach(part(recording, "replies", "nodes"), i, item)
        node_status_parse(json_deep_copy(item), STATUS_APPEND(&f->report.pool, f->nodes));
    report_conclude(&f->report);
    return f;
}

static json_t *leader_reply(const json_t *recording)
{
    json_t *item;
    size_t i;

    json_array_foreach(part(recording, "replies", "servers"), i, item) {
        if (strcmp(json_text(json_object_get(item, "reply"), "role", ""), "leader") == 0)
            return json_object_get(item, "reply");
    }
    return NULL;
}

static struct stop_answer ask(const struct facts *f, const char *target)
{
    return tolerance_ok_to_stop(&f->report.s, &(struct status_texts){&target, 1}, 0);
}

static bool may_stop(const struct facts *f, const char *target)
{
    struct stop_answer answer = ask(f, target);
    bool ok = answer.ok;

    status_fini(&answer);
    return ok;
}

/* ---- the released JSON ---- */

/* @got must have everything that @recorded has. */
static void assert_covers(const json_t *got, json_t *recorded, const char *where)
{
    const char *key;
    json_t *value;
    size_t i;

    ck_assert_msg(got && json_typeof(got) == json_typeof(recorded), "%s is missing or has another type", where);
    ck_assert_msg(json_array_size(got) == json_array_size(recorded), "%s has another length", where);
    json_object_foreach(recorded, key, value)
        assert_covers(json_object_get(got, key), value, key);
    json_array_foreach(recorded, i, value)
        assert_covers(json_array_get(got, i), value, where);
    if (!json_is_object(got) && !json_is_array(got) && !json_equal(got, recorded))
        ck_abort_msg("%s is %s instead of %s", where, json_dumps(got, JSON_ENCODE_ANY), json_dumps(recorded, JSON_ENCODE_ANY));
}

/* Takes over @got. */
static void assert_derived(const json_t *recording, const char *key, json_t *got)
{
    assert_covers(got, part(recording, "derived", key), key);
    json_decref(got);
}

/* Servers write text directly, and must produce what jansson makes of the same document. */
static void assert_same_text(const struct status_schema *schema, const void *object)
{
    json_t *json = status_write(schema, object, STATUS_ALWAYS);
    char *expected = json_dumps(json, JSON_COMPACT), *text = status_write_text(schema, object, STATUS_ALWAYS);

    ck_assert(strcmp(text, expected) == 0);
    free(text);
    free(expected);
    json_decref(json);
}

START_TEST(unusual_values_as_text)
{
    static const char *const names[] = {NULL, "", "plain", "a\"b", "a\\b", "a\nb", "a\x7f", "caf\xc3\xa9", "caf\xe9"};

    for (size_t i = 0; i < ARRAY_SIZE(names); i++)
        assert_same_text(status_mount_schema(), &(struct status_mount){.client = names[i], .silent_ms = UINT64_MAX >> i});
    assert_same_text(status_node_schema(), &(struct status_node){.time = {.present = true, .offset = INFINITY, .error = 0.1}});
}
END_TEST

static void assert_round_trip(const struct status_schema *schema, json_t *reply)
{
    void *parsed = tc_calloc(1, schema->size);
    struct status_pool pool = {0};
    json_t *written;

    ck_assert_pstr_eq(status_parse(schema, reply, &pool, parsed), NULL);
    written = status_write(schema, parsed, STATUS_ALWAYS);
    assert_covers(written, reply, "the reply");
    ck_assert(json_equal(written, reply));
    assert_same_text(schema, parsed);
    json_decref(written);
    status_pool_fini(&pool);
    free(parsed);
}

START_TEST(round_trip)
{
    static const char *const requests[] = {"mounts", "events", "pgs"};
    json_t *recording = load(recordings[_i]), *item;
    size_t i;

    json_array_foreach(part(recording, "replies", "servers"), i, item) {
        if (json_is_object(json_object_get(item, "reply")))
            assert_round_trip(meta_status_schema(), json_object_get(item, "reply"));
    }
    json_array_foreach(part(recording, "replies", "nodes"), i, item)
        assert_round_trip(node_status_schema(), item);
    for (i = 0; i < ARRAY_SIZE(requests); i++) {
        if (part(recording, "replies", requests[i]))
            assert_round_trip(meta_status_schema(), part(recording, "replies", requests[i]));
    }
    json_decref(recording);
}
END_TEST

static void assert_metrics(const json_t *recording, const struct facts *f)
{
    struct metrics *m = metrics_new(false);
    const json_t *line;
    char *text;
    size_t i;

    metrics_cluster(m, f);
    text = metrics_end(m);
    json_array_foreach(part(recording, "derived", "metrics"), i, line)
        ck_assert_msg(strstr(text, json_string_value(line)), "the metrics lack %s", json_string_value(line));
    free(text);
}

static void assert_on_request(const json_t *recording)
{
    struct events_history history;
    struct meta_status d;

    meta_status_parse(json_deep_copy(part(recording, "replies", "mounts")), &d);
    assert_derived(recording, "mounts", doc_mounts(&d, NULL, NULL));
    status_fini(&d);
    meta_status_parse(json_deep_copy(part(recording, "replies", "events")), &d);
    ck_assert(events_merge(&(struct tool_status){.servers = &d, .n = 1}, &(struct events_query){0}, 0, &history));
    assert_derived(recording, "events", events_json(&history));
    free(history.events.items);
    status_fini(&d);
}

START_TEST(derived_documents)
{
    json_t *recording = load(recordings[_i]), *answers = json_object();
    struct facts *f = replay(recording);
    struct report *r = &f->report, servers = {.m = r->m, .s = r->s};
    char *headline = report_headline(r);

    assert_derived(recording, "headline", json_string(headline));
    assert_derived(recording, "status", report_json(r));
    assert_derived(recording, "health", doc_health(r, 1800000000 * NS_PER_S));
    assert_derived(recording, "tradeoffs", tradeoffs_json(f, NULL, 0));
    report_conclude_servers(&servers);
    assert_derived(recording, "meta_list", doc_members(&servers));
    if (r->leader->present) {
        assert_derived(recording, "node_list", doc_nodes(r->leader));
        assert_derived(recording, "repair", doc_repair(r->leader));
    }
    for (size_t i = 0; i < ARRAY_SIZE(targets); i++) {
        struct stop_answer answer = ask(f, targets[i]);

        json_object_set_new(answers, targets[i], status_write(stop_answer_schema(), &answer, STATUS_ALWAYS));
        status_fini(&answer);
    }
    assert_derived(recording, "ok_to_stop", answers);
    assert_metrics(recording, f);
    if (part(recording, "replies", "mounts"))
        assert_on_request(recording);
    STATUS_FOREACH(p, r->problems)
        ck_assert_msg(p->code != PROBLEM_UNKNOWN && p->code != PROBLEM_OTHER && p->subject.kind, "%s has no code", p->what);
    status_pool_fini(&servers.pool);
    free(headline);
    facts_free(f);
    json_decref(recording);
}
END_TEST

/* ---- other releases ---- */

static json_t *quoted(const char *text)
{
    char *copy = tc_strdup(text);
    json_t *json;

    for (char *c = copy; (c = strchr(c, '\''));)
        *c = '"';
    json = json_loads(copy, JSON_DECODE_ANY, NULL);
    ck_assert_msg(json, "%s", text);
    free(copy);
    return json;
}

START_TEST(newer_server)
{
    json_t *recording = load("0.4.0-healthy"), *leader = leader_reply(recording), *doc;
    json_t *news = quoted("{'stripes':{'k':4}, 'backup':{'problems':[{'severity':'fatal', 'what':'w', 'cure':'c', 'code':'novel',"
                          " 'subject':{'kind':'stripe', 'id':7}}]}}");
    json_t *node = quoted("{'state':'asleep', 'spin':3}"), *problem = quoted("{'code':'novel', 'subject':{'kind':'stripe', 'id':7}}");
    struct facts *f;

    json_object_update_recursive(leader, news);
    for (size_t i = 0; i < json_array_size(json_object_get(leader, "stores")); i++)
        json_object_update(json_array_get(json_object_get(leader, "stores"), i), node);
    f = replay(recording);
    doc = report_json(&f->report);
    assert_covers(json_object_get(json_array_get(json_object_get(doc, "members"), (size_t)f->report.s.leader), "status"), news, "status");
    assert_covers(json_array_get(json_object_get(doc, "problems"), f->report.problems.n - 2), problem, "problem");
    json_decref(doc);
    doc = doc_nodes(f->report.leader);
    assert_covers(json_array_get(json_object_get(doc, "nodes"), 0), node, "node");
    ck_assert_str_eq(node_state(status_find_node(f->report.leader, 1)), "asleep");
    ck_assert(f->report.unhealthy && !may_stop(f, targets[0]));
    facts_free(f);
    json_decref(doc);
    json_decref(news);
    json_decref(node);
    json_decref(problem);
    json_decref(recording);
}
END_TEST

static const struct {
    const char *what, *name;
    enum problem_code code;
    uint32_t id;
} released_texts[] = {
    {"member 2 runs an older version of Tercet, or is down", NULL, PROBLEM_SERVER_OLD_VERSION, 2},
    {"metadata server 3 runs an older version of Tercet, or is down", NULL, PROBLEM_SERVER_OLD_VERSION, 3},
    {"storage node 12 runs an older version of Tercet, or is down", NULL, PROBLEM_NODE_OLD_VERSION, 12},
    {"client a:/mnt runs an older version that does not support quotas", "a:/mnt", PROBLEM_CLIENT_OLD_VERSION, 0},
    {"client 'a:/my mnt' runs an older version, and cannot read or write", NULL, PROBLEM_CLIENT_OLD_VERSION, 0},
    {"mirror off of /d may be incomplete or out of date: its last run failed", "off", PROBLEM_MIRROR_RUN_FAILED, 0},
    {"mirror off of /d has no complete copy yet, 3 h after it was added", "off", PROBLEM_MIRROR_LATE, 0},
    {"the scheduled snapshot of /d is late by 7 minutes", NULL, PROBLEM_SCHEDULE_LATE, 0},
    {"the replication factor is changing to 3: 1 of 16 placement groups are converted", NULL, PROBLEM_REPLICATION_CHANGING, 0},
    {"the change of the replication factor may not finish while storage node 4 is down", NULL, PROBLEM_REPLICATION_BLOCKED, 4},
    {"the rotation of the cluster key is not finished, so the old secret is still valid", NULL, PROBLEM_KEY_ROTATING, 0},
    {"metadata server 3 has no leader: a majority of the metadata servers does not respond", NULL, PROBLEM_NO_QUORUM, 0},
    {"something else", NULL, PROBLEM_OTHER, 0},
};

START_TEST(older_server)
{
    struct meta_status d;

    meta_status_parse(json_pack("{s:[{s:s}]}", "problems", "what", released_texts[_i].what), &d);
    ck_assert_int_eq(d.problems.items[0].code, released_texts[_i].code);
    ck_assert_uint_eq(d.problems.items[0].subject.id, released_texts[_i].id);
    ck_assert_pstr_eq(d.problems.items[0].subject.name, released_texts[_i].name);
    status_fini(&d);
}
END_TEST

/* ---- problems ---- */

static const struct status_problem *problem_with(const struct facts *f, enum problem_code code)
{
    STATUS_FOREACH(p, f->report.problems) {
        if (p->code == code)
            return p;
    }
    ck_abort_msg("%s is not reported", problem_code_words[code]);
    return NULL;
}

START_TEST(many_nodes_down)
{
    json_t *recording = load("0.4.0-healthy"), *leader = leader_reply(recording), *stores = json_object_get(leader, "stores");
    struct facts *f;

    for (int id = 101; id <= 400; id++) {
        json_t *node = json_deep_copy(json_array_get(stores, 0));

        json_object_update_new(node, json_pack("{s:i, s:s, s:i}", "node", id, "state", id <= 200 ? "down" : "up", "behind", id > 200));
        json_array_append_new(stores, node);
    }
    json_object_set_new(json_object_get(leader, "pgs"), "unavailable", json_integer(1));
    f = replay(recording);
    ck_assert_ptr_nonnull(strstr(problem_with(f, PROBLEM_NODE_CATCHING_UP)->cure, " 109, 110 and 90 more are back up"));
    ck_assert_ptr_nonnull(strstr(problem_with(f, PROBLEM_NODE_SAME_ADDRESS)->what, " and 291 more are registered"));
    ck_assert_uint_lt(f->report.pool.n, 2000);
    facts_free(f);
    json_decref(recording);
}
END_TEST

START_TEST(node_at_risk)
{
    json_t *recording = load("0.4.0-healthy"), *node = json_array_get(json_object_get(leader_reply(recording), "stores"), 1);
    struct facts *f;

    json_object_set_new(node, "state", json_string("down"));
    f = replay(recording);
    ck_assert_int_eq(problem_with(f, PROBLEM_AT_RISK)->subject.kind, SUBJECT_STORAGE);
    ck_assert_uint_eq(problem_with(f, PROBLEM_AT_RISK)->subject.id, json_u64(node, "node", 0));
    facts_free(f);
    json_decref(recording);
}
END_TEST

/* ---- a damaged status never permits a stop ---- */

/* Each of these values forbids a stop if every item of the list has it. */
static const struct {
    const char *list, *key, *value;
} faults[] = {
    {"members", "silent_ms", "9000"},        {"members", "behind_ms", "9000"},   {"members", "learner", "true"},
    {"members", "state", "'snapshot'"},      {"members", "state", "'dormant'"},  {"members", "match", "0"},
    {"stores", "state", "'down'"},           {"stores", "state", "'Up'"},        {"stores", "silent_ms", "99000"},
    {"stores", "behind", "1"},               {"stores", "mute_to", "1"},         {"stores", "reached", "false"},
    {"stores", "flags", "['full']"},         {"stores", "flags", "['smoking']"}, {"stores", "admin", "'parked'"},
    {"stores", "scrub", "{'unrepaired':1}"},
};

START_TEST(hidden_fault)
{
    json_t *variants[] = {quoted(faults[_i].value), NULL, json_null(), json_real(0.5), json_integer(-1), json_object()};

    for (size_t k = 0; k < ARRAY_SIZE(variants); k++) {
        json_t *recording = load("0.4.0-healthy"), *item;
        struct facts *f;
        size_t i;

        json_array_foreach(json_object_get(leader_reply(recording), faults[_i].list), i, item) {
            json_object_del(item, faults[_i].key);
            if (variants[k])
                json_object_set(item, faults[_i].key, variants[k]);
        }
        f = replay(recording);
        ck_assert_msg(!may_stop(f, targets[0]), "variant %zu of %s permits a stop", k, faults[_i].key);
        facts_free(f);
        json_decref(variants[k]);
        json_decref(recording);
    }
}
END_TEST

static void assert_no_laxer(const json_t *recording, const char *key)
{
    struct facts *f = replay(recording);

    for (size_t i = 0; i < ARRAY_SIZE(targets); i++) {
        if (!json_is_true(json_object_get(json_object_get(part(recording, "derived", "ok_to_stop"), targets[i]), "ok")))
            ck_assert_msg(!may_stop(f, targets[i]), "without a valid %s, %s may be stopped", key, targets[i]);
    }
    ck_assert(f->report.tolerance.level != TOLERANCE_ONE_MACHINE);
    facts_free(f);
}

/* Removes each field below @json in turn, and also gives it the wrong type. */
static void damage_each(const json_t *recording, json_t *json)
{
    json_t *fields = json_is_object(json) ? json_copy(json) : NULL, *value;
    const char *key;
    size_t i;

    json_array_foreach(json, i, value)
        damage_each(recording, value);
    json_object_foreach(fields, key, value) {
        json_object_del(json, key);
        assert_no_laxer(recording, key);
        json_object_set_new(json, key, json_is_string(value) ? json_integer(1) : json_string("1"));
        assert_no_laxer(recording, key);
        json_object_set(json, key, value);
        damage_each(recording, value);
    }
    json_decref(fields);
}

START_TEST(damaged_field)
{
    static const char *const degraded[] = {"0.3.0-node-down", "0.2.0-node-down", "eb08b9e-node-down"};
    json_t *recording = load(degraded[_i]);

    damage_each(recording, leader_reply(recording));
    json_decref(recording);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("status");
    TCase *tc = tcase_create("status");
    SRunner *sr = srunner_create(s);

    tcase_set_timeout(tc, 60);
    tcase_add_loop_test(tc, round_trip, 0, (int)ARRAY_SIZE(recordings));
    tcase_add_loop_test(tc, derived_documents, 0, (int)ARRAY_SIZE(recordings));
    tcase_add_test(tc, unusual_values_as_text);
    tcase_add_test(tc, newer_server);
    tcase_add_loop_test(tc, older_server, 0, (int)ARRAY_SIZE(released_texts));
    tcase_add_test(tc, many_nodes_down);
    tcase_add_test(tc, node_at_risk);
    tcase_add_loop_test(tc, hidden_fault, 0, (int)ARRAY_SIZE(faults));
    tcase_add_loop_test(tc, damaged_field, 0, 3);
    suite_add_tcase(s, tc);
    srunner_run_all(sr, CK_ENV);
    srunner_free(sr);
    return 0;
}
