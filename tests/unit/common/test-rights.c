/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests authorization by checking every message with every kind of key against an explicit table. A new message fails this test until it is
 * added to the table, which forces a decision on who may send it.
 */
#include <check.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/auth/rights.h"
#include "common/wire/messages/class_notices.h"
#include "common/wire/messages/class_preview.h"
#include "common/wire/messages/clients.h"
#include "common/wire/messages/clock.h"
#include "common/wire/messages/losses.h"
#include "common/wire/messages/snapshot_diff.h"
#include "common/wire/messages/accept.h"
#include "common/wire/messages/history_list.h"
#include "common/wire/messages/stripe_audit.h"
#include "common/wire/messages/damage.h"
#include "common/wire/messages/digests.h"
#include "common/wire/messages/disk_kind.h"
#include "common/wire/messages/events.h"
#include "common/wire/messages/recovery.h"
#include "common/wire/messages/replication.h"
#include "common/wire/messages/salvage.h"
#include "common/wire/messages/secrets.h"
#include "common/wire/messages/stripes.h"
#include "common/wire/messages/schedule.h"
#include "common/wire/messages/notify.h"
#include "common/wire/messages/poll_sizes.h"
#include "common/wire/messages/owners.h"
#include "common/wire/messages/retention.h"
#include "common/wire/messages/versioning.h"

enum { READER = 1, WRITER, OPERATOR, REVOKED, OFFICE, RENEWED, SHARER };

#define SHARE 5
#define IN(share) ((uint64_t)(share) << INO_SHARE_SHIFT | 100)

static const struct key_info keys[] = {
    {.id = READER, .name = {"reader", 6}, .newest = 1, .oldest = 1},
    {.id = WRITER, .name = {"writer", 6}, .newest = 1, .oldest = 1, .flags = KEY_WRITE},
    {.id = OPERATOR, .name = {"operator", 8}, .newest = 1, .oldest = 1, .flags = KEY_WRITE | KEY_ADMIN},
    {.id = REVOKED, .name = {"lost", 4}, .newest = 1, .oldest = 1, .flags = KEY_WRITE, .revoked = UINT64_C(1799020800) * NS_PER_S},
    {.id = OFFICE, .name = {"lab", 3}, .newest = 1, .oldest = 1, .flags = KEY_WRITE, .from = {"10.0.3.0/24,fd00::/8", 20}},
    {.id = RENEWED, .name = {"new", 3}, .newest = 3, .oldest = 2, .flags = KEY_WRITE},
    {.id = SHARER, .name = {"home", 4}, .newest = 1, .oldest = 1, .flags = KEY_WRITE | KEY_ADMIN, .root = IN(SHARE)},
};

static struct rights rights_of(enum plaintext plaintext)
{
    return (struct rights){.known = true, .keyed = true, .plaintext = plaintext, .keys = keys, .n_keys = ARRAY_SIZE(keys)};
}

static struct env_sender client(uint64_t key)
{
    struct env_sender s = {.kind = SENDER_CLIENT, .key = key, .generation = 1};

    ck_assert(address_parse("10.0.3.7", s.address));
    return s;
}

/* The least key that may: r(eader), w(riter), o(perator), s(erver). What a message says can change it. */
static const struct {
    uint32_t type;
    char who;
} table[] = {
    {MSG_KEEPALIVE, 'r'},      {MSG_LEASE_LIST, 'r'},     {MSG_LOOKUP, 'r'},        {MSG_GETATTR, 'r'},
    {MSG_READDIR, 'r'},        {MSG_READLINK, 'r'},       {MSG_STATFS, 'r'},        {MSG_GETXATTR, 'r'},
    {MSG_LISTXATTR, 'r'},      {MSG_MAP_GET, 'r'},        {MSG_FATE, 'r'},          {MSG_LEASE_GET_READ, 'r'},
    {MSG_LEASE_RELEASE, 'r'},  {MSG_RECALL_ACK, 'r'},     {MSG_WHO_LEADS, 'r'},     {MSG_STATUS, 'r'},
    {MSG_FORMAT, 's'},         {MSG_INO_CHECK, 's'},      {MSG_NODE_ADMIN, 'o'},    {MSG_LOCK_LOOK, 'r'},
    {MSG_KEY_ADMIN, 'o'},      {MSG_USAGE, 'r'},          {MSG_SETTINGS, 'o'},       {MSG_TRASH_LIST, 'r'},
    {MSG_SNAPSHOT_LIST, 'r'},
    {MSG_META_CHANGE, 'o'},    {MSG_CHECKPOINT, 'o'},     {MSG_DUMP, 'o'},          {MSG_LOAD, 's'},
    {MSG_SESSION_OPEN, 'r'},   {MSG_SESSION_CLOSE, 'r'},  {MSG_MAKE, 'w'},          {MSG_LINK, 'w'},
    {MSG_UNLINK, 'w'},         {MSG_RENAME, 'w'},         {MSG_SETATTR, 'w'},       {MSG_SETXATTR, 'w'},
    {MSG_REMOVEXATTR, 'w'},    {MSG_LEASE_GET_X, 'w'},    {MSG_COMMIT, 'w'},        {MSG_LOCK, 'r'},
    {MSG_LOCK_END, 'r'},       {MSG_STREAM, 'w'},         {MSG_TRASH, 'w'},          {MSG_SNAPSHOT, 'w'},
    {MSG_CLONE, 'w'},          {MSG_CLONE_TREE, 'w'},     {MSG_VERSIONING, 'w'},    {MSG_RETENTION, 'w'},
    {MSG_VERSION_LIST, 'r'},   {MSG_RETENTION_GET, 'r'},  {MSG_RETENTION_POLICY, 'o'},
    {MSG_QUOTA, 'o'},          {MSG_SNAPSHOT_SURVEY, 'r'}, {MSG_SNAPSHOT_DIFF, 'r'},
    {MSG_REPLICATION, 'o'},
    {MSG_OWNER, 'w'},
    {MSG_STORE_REGISTER, 's'}, {MSG_STORE_BEAT, 's'},
    {MSG_OWNER_GET, 'r'},      {MSG_OWNER_DRAIN, 'w'},
    {MSG_CLASS, 'o'},          {MSG_CLASS_PREVIEW, 'o'},
    {MSG_WRITE, 's'},
    {MSG_READ, 'r'},           {MSG_MANIFEST, 's'},       {MSG_SIZE_QUERY, 's'},    {MSG_RECONCILE, 's'},
    {MSG_STORE_STATUS, 'r'},   {MSG_CHUNK_SEEK, 'r'},     {MSG_DISK_KIND, 'o'},     {MSG_SCRUB, 'r'},
    {MSG_RISK_SCAN, 's'},      {MSG_ABANDON_NODES, 's'},
    {MSG_BACKUP, 'o'},         {MSG_BACKUP_PUT, 's'},     {MSG_BACKUP_LIST, 's'},   {MSG_BACKUP_GET, 's'},
    {MSG_SEAL, 's'},           {MSG_STRIPE_READ, 'r'},    {MSG_EVENTS, 's'},
    {MSG_FRAGMENT_LIST, 's'},  {MSG_FRAGMENT_PUT, 's'},   {MSG_FRAGMENT_GET, 's'},  {MSG_FRAGMENT_DROP, 's'},
    {MSG_SPAN_ENCODE, 's'},
    {MSG_RAFT, 's'},           {MSG_RAFT_RAISED, 's'},
    {MSG_RELAY, 's'},
    {MSG_DIGESTS, 's'},        {MSG_RECENT_CHUNKS, 's'},
    {MSG_LOG_PUT, 's'},        {MSG_LOG_LIST, 's'},       {MSG_LOG_GET, 's'},
    {MSG_SALVAGE_ACCEPT, 's'}, {MSG_CHUNK_SURVEY, 's'},
    {MSG_SECRETS, 's'},
    {MSG_FILE_SIZES, 's'},
    {MSG_DAMAGED_CHUNKS, 'o'}, {MSG_FILES_OF, 'o'},
    {MSG_VERIFY, 's'},         {MSG_ACCEPT_CHUNKS, 'o'},  {MSG_CHUNK_STRIPES, 'r'}, {MSG_STRIPE_AUDIT, 'o'},
    {MSG_CLOCK, 'r'},          {MSG_CLOCK_CHANGE, 'o'},
    {MSG_NOTIFY_SYNC, 's'},    {MSG_NOTIFY_TEST, 'o'},
    {MSG_POLL_SIZES, 'r'},
    {MSG_CLIENT_LIST, 'r'},    {MSG_CLIENT_EVICT, 'o'},   {MSG_EVICT_PROGRESS, 'o'},
    {MSG_CLASS_NOTICES, 's'},  {MSG_SUPPLY_BLOCKS, 'o'},
    {MSG_LOSSES, 's'},         {MSG_LOSSES_ACKNOWLEDGE, 'o'},
    {MSG_HISTORY_LIST, 'r'},
};

static void judge(uint32_t type, const void *msg, char least)
{
    static const struct {
        uint64_t key;
        const char *may;
    } kinds[] = {{READER, "r"}, {WRITER, "rw"}, {OPERATOR, "rwo"}};
    struct rights r = rights_of(PLAINTEXT_NEVER);
    struct env_sender server = {.kind = SENDER_SERVER};

    for (size_t i = 0; i < ARRAY_SIZE(kinds); i++) {
        struct env_sender who = client(kinds[i].key);

        ck_assert_msg(rights_check(&r, &who, type, msg) == (strchr(kinds[i].may, least) ? 0 : -TC_E_PERM), "%s with key %d",
                      msg_name(type), (int)kinds[i].key);
    }
    ck_assert_int_eq(rights_check(&r, &server, type, msg), 0);
}

START_TEST(every_message)
{
    static const uint64_t zero[128];
    struct write_req write = {.session = 7};
    struct read_req read = {.session = 7};
    struct scrub_req scrub = {.action = SCRUB_START};
    struct make_req share = {.share = true};
    struct status_req back = {.back = {"tcp://x:1", 9}};
    size_t n = 0;

    for (uint32_t type = 0; type < CMD_GENESIS; type++) {
        const struct msg_desc *d = msg_find(type);

        if (!d || d->notice) /* notices come from servers: no server looks at one */
            continue;
        ck_assert_msg(n < ARRAY_SIZE(table) && table[n].type == type, "%s: who may send it?", d->name);
        ck_assert(!d->request || d->request->size <= sizeof zero);
        judge(type, zero, table[n++].who);
    }
    ck_assert_uint_eq(n, ARRAY_SIZE(table));
    judge(MSG_WRITE, &write, 'w');
    judge(MSG_READ, &read, 'r');
    judge(MSG_SCRUB, &scrub, 'o');
    judge(MSG_STATUS, &back, 'o');
    judge(MSG_MAKE, &share, 'o');
    ck_assert_int_eq(rights_check(&(struct rights){.known = true}, &(struct env_sender){.kind = SENDER_PLAIN}, MSG_SECRETS, zero),
                     -TC_E_PERM);
}
END_TEST

/*
 * With a key for one directory: which inodes a message names. Each has to be of its share: a new message, and a new field, fail
 * here until somebody has decided. "-": such a key may not say it at all.
 */
static const struct {
    uint32_t type;
    const char *names;
} named[] = {
    {MSG_KEEPALIVE, ""},
    {MSG_LEASE_LIST, "items.ino"},
    {MSG_LOOKUP, "parent"},
    {MSG_GETATTR, "ino"},
    {MSG_READDIR, "ino"},
    {MSG_READLINK, "ino"},
    {MSG_STATFS, "ino"},
    {MSG_GETXATTR, "ino"},
    {MSG_LISTXATTR, "ino"},
    {MSG_MAP_GET, ""},
    {MSG_FATE, ""},
    {MSG_LEASE_GET_READ, "ino"},
    {MSG_LEASE_RELEASE, "items.ino"},
    {MSG_RECALL_ACK, "items.ino blocked.ino"},
    {MSG_WHO_LEADS, ""},
    {MSG_STATUS, "-"},
    {MSG_FORMAT, "-"},
    {MSG_INO_CHECK, "-"},
    {MSG_NODE_ADMIN, "-"},
    {MSG_LOCK_LOOK, "ino"},
    {MSG_KEY_ADMIN, "-"},
    {MSG_USAGE, "ino"},
    {MSG_SETTINGS, "-"},
    {MSG_TRASH_LIST, "dir"},
    {MSG_SNAPSHOT_LIST, "dir"},
    {MSG_META_CHANGE, "-"},
    {MSG_CHECKPOINT, "-"},
    {MSG_DUMP, "-"},
    {MSG_LOAD, "-"},
    {MSG_SESSION_OPEN, ""}, /* its path leads into the share, or nowhere: test-shares */
    {MSG_SESSION_CLOSE, ""},
    {MSG_MAKE, "parent"},
    {MSG_LINK, "ino parent"},
    {MSG_UNLINK, "parent unsaved closed"},
    {MSG_RENAME, "parent new_parent saved unsaved closed"},
    {MSG_SETATTR, "ino"},
    {MSG_SETXATTR, "ino"},
    {MSG_REMOVEXATTR, "ino"},
    {MSG_LEASE_GET_X, "ino"},
    {MSG_COMMIT, "items.ino"},
    {MSG_LOCK, "ino"},
    {MSG_LOCK_END, "ino"},
    {MSG_STREAM, "ops.ino lost.ino"}, /* and those in its bodies: in_a_batch */
    {MSG_TRASH, "dir to"}, /* and the directories of a list: in_a_batch */
    {MSG_SNAPSHOT, "ino"},
    {MSG_CLONE, "ino from"},
    {MSG_CLONE_TREE, "from to"},
    {MSG_VERSIONING, "bucket dir from_dir attrs.ino"},
    {MSG_RETENTION, "ino"},
    {MSG_VERSION_LIST, "dir"},
    {MSG_RETENTION_GET, "ino"},
    {MSG_RETENTION_POLICY, "-"},
    {MSG_QUOTA, "-"},
    {MSG_SNAPSHOT_SURVEY, "dir"},
    {MSG_SNAPSHOT_DIFF, "older newer"}, /* views, which are in no share */
    {MSG_REPLICATION, "-"},
    {MSG_OWNER, "ino"},
    {MSG_STORE_REGISTER, "-"},
    {MSG_STORE_BEAT, "-"},
    {MSG_OWNER_GET, "ino inodes.ino"},
    {MSG_OWNER_DRAIN, "ino"},
    {MSG_CLASS, "-"},
    {MSG_CLASS_PREVIEW, "-"},
    {MSG_WRITE, "items.ino"},
    {MSG_READ, "items.ino"},
    {MSG_MANIFEST, "-"},
    {MSG_SIZE_QUERY, "-"},
    {MSG_RECONCILE, "-"},
    {MSG_STORE_STATUS, "-"},
    {MSG_CHUNK_SEEK, "ino"},
    {MSG_DISK_KIND, "-"},
    {MSG_SCRUB, "-"},
    {MSG_RISK_SCAN, "-"},
    {MSG_ABANDON_NODES, "-"},
    {MSG_BACKUP, "-"},
    {MSG_BACKUP_PUT, "-"},
    {MSG_BACKUP_LIST, "-"},
    {MSG_BACKUP_GET, "-"},
    {MSG_SEAL, "-"},
    {MSG_STRIPE_READ, "ino"},
    {MSG_EVENTS, "-"},
    {MSG_FRAGMENT_LIST, "-"},
    {MSG_FRAGMENT_PUT, "-"},
    {MSG_FRAGMENT_GET, "-"},
    {MSG_FRAGMENT_DROP, "-"},
    {MSG_SPAN_ENCODE, "-"},
    {MSG_RAFT, "-"},
    {MSG_RAFT_RAISED, "-"},
    {MSG_RELAY, "-"},
    {MSG_DIGESTS, "-"},
    {MSG_RECENT_CHUNKS, "-"},
    {MSG_LOG_PUT, "-"},
    {MSG_LOG_LIST, "-"},
    {MSG_LOG_GET, "-"},
    {MSG_SALVAGE_ACCEPT, "-"},
    {MSG_CHUNK_SURVEY, "-"},
    {MSG_SECRETS, "-"},
    {MSG_FILE_SIZES, "-"},
    {MSG_DAMAGED_CHUNKS, "-"},
    {MSG_FILES_OF, "-"},
    {MSG_VERIFY, "-"},
    {MSG_ACCEPT_CHUNKS, "-"},
    {MSG_CHUNK_STRIPES, "-"},
    {MSG_STRIPE_AUDIT, "-"},
    {MSG_CLOCK, "-"},
    {MSG_CLOCK_CHANGE, "-"},
    {MSG_NOTIFY_SYNC, "-"},
    {MSG_NOTIFY_TEST, "-"},
    {MSG_POLL_SIZES, "files.ino"},
    {MSG_CLIENT_LIST, "-"},
    {MSG_CLIENT_EVICT, "-"},
    {MSG_EVICT_PROGRESS, "-"},
    {MSG_CLASS_NOTICES, "-"},
    {MSG_SUPPLY_BLOCKS, "-"},
    {MSG_LOSSES, "-"},
    {MSG_LOSSES_ACKNOWLEDGE, "-"},
    {MSG_HISTORY_LIST, "-"},
};

static int ask_as_sharer(uint32_t type, const void *msg)
{
    struct rights r = rights_of(PLAINTEXT_NEVER);
    struct env_sender who = client(SHARER);

    return rights_check(&r, &who, type, msg);
}

/* The inode that @msg names first, second ... in its own fields and in lists of one item: with its name. NULL: there are no more. */
static uint64_t *inode_named(const struct wire_schema *schema, void *msg, const char *in, unsigned *n, char name[64])
{
    for (uint32_t i = 0; i < schema->n_fields; i++) {
        const struct wire_field *f = &schema->fields[i];
        void *m = (uint8_t *)msg + f->offset;
        uint64_t *found = NULL;

        if (f->kind == WIRE_ino && (*n)-- == 0) {
            snprintf(name, 64, "%s%s", in, f->name);
            return m;
        }
        if (f->kind == WIRE_LIST)
            found = inode_named(f->sub, ((struct wire_list *)m)->items, "items.", n, name);
        if (f->kind == WIRE_SUB && (found = inode_named(f->sub, m, "", n, name)))
            *((bool *)m + f->sub->size) = true; /* It is present. */
        if (found) {
            snprintf(name, 64, "%s.ino", f->name);
            return found;
        }
    }
    return NULL;
}

/* Lists of @msg get one item each. */
static void fill_lists(const struct wire_schema *schema, void *msg, void *room)
{
    for (uint32_t i = 0; i < schema->n_fields; i++) {
        if (schema->fields[i].kind == WIRE_LIST)
            *(struct wire_list *)((uint8_t *)msg + schema->fields[i].offset) = (struct wire_list){room, 1};
        if (schema->fields[i].kind == WIRE_SUB)
            fill_lists(schema->fields[i].sub, (uint8_t *)msg + schema->fields[i].offset, room);
    }
}

START_TEST(for_one_directory)
{
    static const uint64_t others[] = {IN(0), IN(SHARE + 1), INO_ROOT, UINT64_C(1) << 62 | IN(SHARE), UINT64_C(1) << 56 | IN(SHARE)};

    for (size_t i = 0; i < ARRAY_SIZE(named); i++) {
        const struct msg_desc *d = msg_find(named[i].type);
        uint64_t msg[128] = {0}, item[128] = {0}, *ino;
        char all[256] = "", name[64];

        ck_assert_uint_eq(named[i].type, table[i].type);
        if (strcmp(named[i].names, "-") == 0) {
            ck_assert_msg(ask_as_sharer(d->type, msg) == -TC_E_PERM, "%s", d->name);
            continue;
        }
        if (d->type == MSG_WRITE || d->type == MSG_READ || d->type == MSG_STRIPE_READ) {
            ck_assert_int_eq(ask_as_sharer(d->type, msg), -TC_E_PERM);
            msg[0] = 7; /* the session */
        }
        fill_lists(d->request, msg, item);
        for (unsigned n = 0, k = 0; (ino = inode_named(d->request, msg, "", &k, name)); k = ++n) {
            snprintf(all + strlen(all), sizeof all - strlen(all), "%s%s", n ? " " : "", name);
            *ino = IN(SHARE);
        }
        ck_assert_str_eq(all, named[i].names);
        if (d->type != MSG_STREAM) /* whose bodies are missing */
            ck_assert_msg(ask_as_sharer(d->type, msg) == 0, "%s", d->name);
        for (unsigned n = 0, k = 0; (ino = inode_named(d->request, msg, "", &k, name)); k = ++n) {
            for (size_t o = 0; o < ARRAY_SIZE(others); o++) {
                *ino = others[o];
                ck_assert_msg(ask_as_sharer(d->type, msg) == -TC_E_ACCES, "%s with another %s", d->name, name);
            }
            *ino = IN(SHARE);
        }
    }
}
END_TEST

/* Names written behind: each request in the batch is looked at as if it came alone. */
START_TEST(in_a_batch)
{
    struct rename_req rename = {.has_ctx = true, .parent = IN(SHARE), .new_parent = IN(SHARE), .name = {"a", 1}, .new_name = {"b", 1}};
    struct stream_op op = {.type = MSG_RENAME};
    struct stream_req req = {.ops = {&op, 1}};
    uint64_t pairs[] = {IN(SHARE), 1, IN(SHARE), 2};
    struct trash_req drop = {.drop = {pairs, 4}};
    struct usage_req usage = {.ino = IN(SHARE)};
    struct buf *b = wire_encode(&rename_req_schema, &rename);

    op.body = (struct wire_bin){b->data, b->len};
    ck_assert_int_eq(ask_as_sharer(MSG_STREAM, &req), 0);
    buf_unref(b);
    rename.new_parent = IN(0);
    b = wire_encode(&rename_req_schema, &rename);
    op.body = (struct wire_bin){b->data, b->len};
    ck_assert_int_eq(ask_as_sharer(MSG_STREAM, &req), -TC_E_ACCES);
    op.body.n--;
    ck_assert_int_eq(ask_as_sharer(MSG_STREAM, &req), -TC_E_ACCES);
    op.type = STREAM_OP_END;
    op.ino = IN(SHARE);
    op.body.n = 0;
    ck_assert_int_eq(ask_as_sharer(MSG_STREAM, &req), 0);
    op.ino = IN(1);
    ck_assert_int_eq(ask_as_sharer(MSG_STREAM, &req), -TC_E_ACCES);
    ck_assert_int_eq(ask_as_sharer(MSG_TRASH, &drop), 0);
    pairs[2] = IN(1);
    ck_assert_int_eq(ask_as_sharer(MSG_TRASH, &drop), -TC_E_ACCES);
    ck_assert_int_eq(ask_as_sharer(MSG_USAGE, &usage), 0);
    usage.quotas = true;
    ck_assert_int_eq(ask_as_sharer(MSG_USAGE, &usage), -TC_E_PERM);
    buf_unref(b);
}
END_TEST

START_TEST(who_is_let_in)
{
    static const uint8_t nowhere[16];
    struct env_sender plain = {.kind = SENDER_PLAIN}, gone = {0}, who;
    struct rights r = rights_of(PLAINTEXT_EVERYWHERE);
    char text[RIGHTS_TEXT_MAX] = "";

    /* without a key */
    ck_assert_int_eq(rights_admit(&r, &gone, text), -TC_E_UNREACHABLE);
    ck_assert_int_eq(rights_admit(&r, &plain, text), 0);
    r.plaintext = PLAINTEXT_LOOPBACK;
    ck_assert_int_eq(rights_admit(&r, &plain, text), -TC_E_PERM);
    ck_assert(address_parse("127.0.0.1", plain.address));
    ck_assert_int_eq(rights_admit(&r, &plain, text), 0);
    r.plaintext = PLAINTEXT_NEVER;
    ck_assert_int_eq(rights_admit(&r, &plain, text), -TC_E_PERM);
    r = (struct rights){.keyed = true}; /* a new directory: nobody but a server gives it a state */
    ck_assert_int_eq(rights_admit(&r, &plain, text), -TC_E_PERM);
    who = client(WRITER);
    ck_assert_int_eq(rights_admit(&r, &who, text), -TC_E_AGAIN);
    r.keyed = false;
    ck_assert_int_eq(rights_admit(&r, &plain, text), 0);

    /* with one */
    r = rights_of(PLAINTEXT_NEVER);
    ck_assert_int_eq(rights_admit(&r, &who, text), 0);
    who = client(99);
    ck_assert_int_eq(rights_admit(&r, &who, text), -TC_E_AGAIN);
    who = client(REVOKED);
    ck_assert_int_eq(rights_admit(&r, &who, text), -TC_E_ACCES);
    ck_assert_str_eq(text, "key lost was revoked on 2027-01-04");
    who = client(OFFICE);
    ck_assert_int_eq(rights_admit(&r, &who, text), 0);
    ck_assert(address_parse("10.0.4.7", who.address));
    ck_assert_int_eq(rights_admit(&r, &who, text), -TC_E_ACCES);
    ck_assert_str_eq(text, "key lab may only be used from 10.0.3.0/24,fd00::/8, not from 10.0.4.7");
    memcpy(who.address, nowhere, sizeof nowhere);
    ck_assert_int_eq(rights_admit(&r, &who, text), -TC_E_ACCES);
    who = client(RENEWED);
    ck_assert_int_eq(rights_admit(&r, &who, text), -TC_E_ACCES);
    who.generation = 2;
    ck_assert_int_eq(rights_admit(&r, &who, text), 0);
    who.generation = 3;
    ck_assert_int_eq(rights_admit(&r, &who, text), 0);
    who.generation = 4; /* renewed just now: a store waits for the map that says so */
    ck_assert_int_eq(rights_admit(&r, &who, text), -TC_E_AGAIN);
}
END_TEST

static const struct {
    const char *list, *address;
    bool ok, in;
} addresses[] = {
    {"", "192.0.2.1", true, true},
    {"192.0.2.1", "192.0.2.1", true, true},
    {"192.0.2.1", "192.0.2.2", true, false},
    {"192.0.2.1", "::ffff:192.0.2.1", true, true},
    {"192.0.2.0/25", "192.0.2.127", true, true},
    {"192.0.2.0/25", "192.0.2.128", true, false},
    {"0.0.0.0/0", "198.51.100.1", true, true},
    {"0.0.0.0/0", "2001:db8::1", true, false},
    {"10.0.0.0/8,2001:db8::/33", "2001:db8:7fff::1", true, true},
    {"10.0.0.0/8,2001:db8::/33", "2001:db8:8000::1", true, false},
    {"10.0.0.0/33", "10.0.0.1", false, false},
    {"10.0.0.0/", "10.0.0.1", false, false},
    {"10.0.0.0/8x", "10.0.0.1", false, false},
    {"10.0.0", "10.0.0.1", false, false},
    {"10.0.0.1,", "10.0.0.2", false, false},
    {",10.0.0.1", "10.0.0.2", false, false},
    {"web1", "10.0.0.1", false, false},
    {"10.0.0.1 ", "10.0.0.2", false, false},
    {"aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa", "10.0.0.1", false, false},
};

START_TEST(lists_of_addresses)
{
    struct wire_str list = wire_str_of(addresses[_i].list);
    uint8_t a[16];

    ck_assert(address_parse(addresses[_i].address, a));
    ck_assert_int_eq(addresses_ok(list), addresses[_i].ok);
    ck_assert_int_eq(addresses_have(list, a), addresses[_i].in);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("rights");
    TCase *t = tcase_create("rights");
    SRunner *r = srunner_create(s);

    tcase_add_test(t, every_message);
    tcase_add_test(t, for_one_directory);
    tcase_add_test(t, in_a_batch);
    tcase_add_test(t, who_is_let_in);
    tcase_add_loop_test(t, lists_of_addresses, 0, (int)ARRAY_SIZE(addresses));
    suite_add_tcase(s, t);
    srunner_run_all(r, CK_ENV);
    srunner_free(r);
    return 0;
}
