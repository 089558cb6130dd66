/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The storage nodes, their data and the mounts as the leader sees them: conclusions. And the document of all conclusions.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "admin/documents.h"

static bool has_flag(const json_t *store, const char *flag)
{
    const json_t *f;
    size_t i;

    json_array_foreach(json_object_get(store, "flags"), i, f)
    {
        if (json_is_string(f) && strcmp(json_string_value(f), flag) == 0)
            return true;
    }
    return false;
}

/* They take room that the store needs to be filled again. */
static void check_aside(struct report *r, const json_t *s, uint64_t node, const char *endpoint)
{
    uint64_t bytes = json_u64(json_object_get(s, "scrub"), "aside_bytes", 0);
    bool room = !has_flag(s, "full") && !has_flag(s, "nearly_full");
    char *cure = tc_asprintf("look at its disk; when nothing else is wrong: tercet clean node %" PRIu64, node);
    char text[16];

    report_problem(r, room ? SEVERITY_INFO : SEVERITY_WARNING, cure,
                   "storage node %" PRIu64 " (%s) was damaged, started empty, and keeps %s of its old files aside", node,
                   endpoint, format_bytes(bytes, text));
    free(cure);
}

/* So many stores are full that some write finds no quorum of others. */
static bool full_stops(const struct report *r)
{
    uint64_t n = json_u64(r->leader, "n", 0), w = json_u64(r->leader, "w", 0), full = 0;
    const json_t *s;
    size_t i;

    json_array_foreach(json_object_get(r->leader, "stores"), i, s)
    {
        const char *state = json_text(s, "state", "");

        full += strcmp(state, "replaced") != 0 && (has_flag(s, "full") || strcmp(state, "down") == 0);
    }
    return full > n - MIN(n, w);
}

/* What a node that is behind waits for. The caller frees. */
static char *catch_up(const struct report *r)
{
    char who[128] = "";
    const json_t *s;
    size_t i, n = 0;

    json_array_foreach(json_object_get(r->leader, "stores"), i, s)
    {
        size_t len = strlen(who);

        if (strcmp(json_text(s, "state", ""), "down") == 0)
            snprintf(who + len, sizeof who - len, "%s%" PRIu64, n++ ? ", " : "", json_u64(s, "node", 0));
    }
    if (!n || !json_u64(json_object_get(r->leader, "pgs"), "unavailable", 0))
        return tc_strdup("it catches up by itself: wait");
    return tc_asprintf("it cannot catch up with all of it until storage node%s %s %s back", n > 1 ? "s" : "", who, n > 1 ? "are" : "is");
}

static void check_room(struct report *r, const json_t *s, uint64_t node, const char *endpoint)
{
    bool files = has_flag(s, "few_files");
    const char *cure = files ? "remove files, or make its file system anew with more inodes (mkfs.ext4 -i 65536)"
                             : "remove files, or give it a larger disk";
    char *then;

    if (has_flag(s, "full")) {
        bool stops = full_stops(r);

        then = tc_asprintf("%s; %s", cure, stops ? "writes fail with \"no space left\"" : "writes go on with the other nodes");
        report_problem(r, stops ? SEVERITY_ERROR : SEVERITY_WARNING, then, "the disk of storage node %" PRIu64 " (%s) %s", node, endpoint,
                       files ? "has no inodes left" : "is full");
        free(then);
    } else if (has_flag(s, "nearly_full")) {
        report_problem(r, SEVERITY_WARNING, cure, "the disk of storage node %" PRIu64 " (%s) %s", node, endpoint,
                       files ? "has few inodes left" : "is nearly full");
    }
}

static void check_store(struct report *r, const json_t *s)
{
    uint64_t node = json_u64(s, "node", 0), behind = json_u64(s, "behind", 0);
    const char *state = json_text(s, "state", "?"), *endpoint = json_text(s, "endpoint", "?");
    uint64_t silent = json_u64(s, "silent_ms", UINT64_MAX);
    char *cure, since[64];

    /* With an empty directory its daemon runs: status says so where it matters. */
    if ((strcmp(state, "down") == 0 || strcmp(state, "suspect") == 0) && !leader_newcomer(r->leader, node)) {
        cure = report_look_at(r, "tercet-storage", node, endpoint);
        if (silent < SILENT_MS_MAX)
            snprintf(since, sizeof since, "silent for %.1f s", (double)silent / 1000);
        else
            snprintf(since, sizeof since, "not heard of since the leader began to lead");
        report_problem(r, SEVERITY_WARNING, cure, "storage node %" PRIu64 " (%s) is %s: %s", node, endpoint, state, since);
        free(cure);
    }
    /* Of one that is down: what it last said, as it may well be why. */
    if (has_flag(s, "disk_error"))
        report_problem(r, SEVERITY_WARNING, "replace its disk: stop it, mount a new one in its place, start it",
                "storage node %" PRIu64 " (%s) reports disk errors", node, endpoint);
    check_room(r, s, node, endpoint);
    if (json_u64(json_object_get(s, "scrub"), "unrepaired", 0))
        report_problem(r, SEVERITY_ERROR, "bring all stores up; if they are, tercet verify FILE says which files are lost",
                "storage node %" PRIu64 " (%s) has %" PRIu64 " damaged chunks that cannot be repaired now", node, endpoint,
                json_u64(json_object_get(s, "scrub"), "unrepaired", 0));
    if (json_u64(json_object_get(s, "scrub"), "aside", 0))
        check_aside(r, s, node, endpoint);
    if (behind > 0) {
        cure = catch_up(r);
        report_problem(r, SEVERITY_WARNING, cure, "storage node %" PRIu64 " (%s) is behind: %" PRIu64 " chunks to bring up to date", node,
                       endpoint, behind);
        free(cure);
    }
    if (json_u64(s, "mute_to", 0))
        report_problem(r, SEVERITY_WARNING, "look at the network and the firewall between them, and whether this address is one that "
                       "other machines can reach", "%" PRIu64 " mount%s cannot reach storage node %" PRIu64 " (%s), though it runs",
                       json_u64(s, "mute_to", 0), json_u64(s, "mute_to", 0) == 1 ? "" : "s", node, endpoint);
}

/* What an operator wants with a store, and how far it is. */
static void check_admin(struct report *r, const json_t *s)
{
    uint64_t node = json_u64(s, "node", 0), left = json_u64(s, "pgs", 0) + json_u64(s, "coming", 0);
    uint64_t stuck = json_u64(json_object_get(r->leader, "placement"), "stuck", 0);
    const char *admin = json_text(s, "admin", "in");
    char *cure = NULL;

    if (strcmp(admin, "maintenance") == 0) {
        cure = tc_asprintf("when it is over: tercet node maintenance %" PRIu64 " off", node);
        report_problem(r, SEVERITY_INFO, cure, "storage node %" PRIu64 " is in maintenance: it gets nothing new, and while it is away "
                       "its copies are not made elsewhere", node);
    } else if (strcmp(admin, "drain") == 0 && !left) {
        cure = tc_asprintf("tercet node remove %" PRIu64 ", or, to have it back, tercet node add %" PRIu64, node, node);
        report_problem(r, SEVERITY_INFO, cure, "storage node %" PRIu64 " is drained", node);
    } else if (strcmp(admin, "drain") == 0) {
        cure = tc_asprintf("%stercet node drain %" PRIu64 " shows how far it is, with --cancel it ends it",
                           stuck ? "add a node, or bring back one that is down, in maintenance or full; " : "", node);
        report_problem(r, stuck ? SEVERITY_WARNING : SEVERITY_INFO, cure, "storage node %" PRIu64 " is being drained: %" PRIu64
                       " placement groups to go%s", node, left, stuck ? "; some can go nowhere now" : "");
    }
    free(cure);
}

/* Where all are on the system's disk that is as it was meant; where one is, its own may have been forgotten. */
static void check_disks(struct report *r, const json_t *stores)
{
    const json_t *s;
    size_t i, own = 0;

    json_array_foreach(stores, i, s)
    {
        own += strcmp(json_text(s, "state", ""), "up") == 0 && !has_flag(s, "system_disk");
    }
    json_array_foreach(stores, i, s)
    {
        if (own && strcmp(json_text(s, "state", ""), "up") == 0 && has_flag(s, "system_disk"))
            report_problem(r, SEVERITY_INFO, "if it has a disk of its own: drain the node, mount the disk, start it again",
                           "storage node %" PRIu64 " (%s) keeps its data on the system's disk", json_u64(s, "node", 0),
                           json_text(s, "endpoint", "?"));
    }
}

static void check_stores(struct report *r)
{
    static const char *const said[] = {"newcomers", "unreachable"}; /* lists of what the leader puts into words */
    json_t *same = same_address(json_object_get(r->leader, "stores"));
    const json_t *stores = json_object_get(r->leader, "stores"), *pgs = json_object_get(r->leader, "pgs"), *s;
    uint64_t n = json_u64(r->leader, "n", 0), unclean = json_u64(r->leader, "unclean", 0), newest = 0;
    size_t i, present = 0;

    if (json_is_true(json_object_get(r->leader, "refuses_new")))
        report_problem(r, SEVERITY_ERROR, "make room there; removing files helps if storage nodes are on the same disks",
                       "new files, directories and links are refused: the disks of too many metadata members are full");
    json_array_foreach(stores, i, s)
    {
        if (strcmp(json_text(s, "state", ""), "replaced") == 0)
            continue;
        present++;
        check_store(r, s);
        check_admin(r, s);
        newest = MAX(newest, json_u64(s, "map_epoch", 0));
    }
    if (newest > json_u64(r->leader, "map_epoch", UINT64_MAX))
        report_problem(r, SEVERITY_ERROR, "unmount everywhere. Then tercet meta dump, and load that into empty members while the storage "
                       "nodes run", "storage nodes know a newer cluster map than the metadata group: its state is an old one");
    json_array_foreach(same, i, s)
    {
        report_problem(r, SEVERITY_WARNING, json_text(s, "cure", ""), "%s", json_text(s, "what", ""));
    }
    json_decref(same);
    check_disks(r, stores);
    for (size_t k = 0; k < ARRAY_SIZE(said); k++) {
        json_array_foreach(json_object_get(r->leader, said[k]), i, s)
        {
            report_problem(r, SEVERITY_WARNING, json_text(s, "cure", ""), "%s", json_text(s, "what", ""));
        }
    }
    if (json_u64(pgs, "total", 0) == 0)
        report_problem(r, SEVERITY_ERROR, "start the storage nodes; until then files can be made but not filled",
                "%zu of %" PRIu64 " stores have registered: no place for data yet", present, n);
    if (json_u64(pgs, "unavailable", 0) > 0)
        report_problem(r, SEVERITY_ERROR, "bring storage nodes back: reads and writes of this data wait until then",
                "%" PRIu64 " of %" PRIu64 " placement groups have no quorum", json_u64(pgs, "unavailable", 0),
                json_u64(pgs, "total", 0));
    if (json_u64(pgs, "degraded", 0) > 0)
        report_problem(r, SEVERITY_WARNING, "bring the missing stores back before another one fails",
                "%" PRIu64 " of %" PRIu64 " placement groups lack a copy", json_u64(pgs, "degraded", 0),
                json_u64(pgs, "total", 0));
    if (json_u64(pgs, "moving", 0) > 0)
        report_problem(r, SEVERITY_WARNING, "copies are being made: wait", "%" PRIu64 " placement groups move to other stores",
                json_u64(pgs, "moving", 0));
    if (unclean > 0)
        report_problem(r, SEVERITY_INFO,
                       "their copies are compared as soon as all their stores are up; mounts that may write use them meanwhile",
                "%" PRIu64 " files are unclean: a writer went away without a word", unclean);
}

#define MOUNT_ASLEEP_MS 3600000u /* and was writing nothing: no news */

static void check_quotas(struct report *r)
{
    const json_t *q;
    size_t i;

    json_array_foreach(json_object_get(r->leader, "quotas_over"), i, q)
        report_problem(r, SEVERITY_INFO, json_text(q, "cure", ""), "%s", json_text(q, "what", "a quota is full"));
}

static void check_sessions(struct report *r)
{
    const json_t *s;
    size_t i;

    json_array_foreach(json_object_get(r->leader, "silent_sessions"), i, s)
    {
        if (json_u64(s, "writing", 0) == 0 && json_u64(s, "silent_ms", 0) > MOUNT_ASLEEP_MS)
            continue;
        report_problem(r, SEVERITY_INFO, "if it is gone for good nothing has to be done: whoever needs its files gets them, and after "
                "7 days it is given up. If it sleeps it keeps what was saved on it",
                "the mount %s has been silent for %" PRIu64 " s; it was writing %" PRIu64 " files", json_text(s, "client", "?"),
                json_u64(s, "silent_ms", 0) / 1000, json_u64(s, "writing", 0));
    }
}

void report_conclude(struct report *r)
{
    r->leader = r->s.leader < 0 ? NULL : r->s.docs[r->s.leader];
    report_members(r);
    if (r->leader) {
        check_stores(r);
        check_sessions(r);
        check_quotas(r);
        if (json_is_true(json_object_get(r->leader, "open_to_all")))
            report_problem(r, SEVERITY_INFO, "give servers and clients keys, while all goes on: tercet key new, and docs/SECURITY.md",
                           "without a key whoever reaches the ports can read and change everything");
    }
}

json_t *report_json(const struct report *r)
{
    json_t *o = json_object(), *members = json_array();

    for (unsigned i = 0; i < r->s.n; i++) {
        json_t *m = json_pack("{s:I, s:s, s:b}", "id", (json_int_t)report_member_id(r, i), "endpoint",
                              r->m->endpoints[i], "answers", r->s.docs[i] != NULL);

        if (r->s.docs[i])
            json_object_set(m, "status", r->s.docs[i]);
        else
            json_object_set_new(m, "error", json_string(tc_strerror(r->s.answers[i].status)));
        json_array_append_new(members, m);
    }
    json_object_set_new(o, "healthy", json_boolean(!r->unhealthy));
    json_object_set(o, "problems", r->problems);
    json_object_set_new(o, "leader", r->leader ? json_integer((json_int_t)json_u64(r->leader, "id", 0)) : json_null());
    json_object_set_new(o, "members", members);
    json_object_set_new(o, "clocks", report_clocks_json(r));
    return o;
}
