/* SPDX-License-Identifier: Apache-2.0 */
/* Implements rights.h: address lists, admission of keys, permissions, and the confinement of a key to one directory tree (a "share"). */
#include "common/auth/rights.h"

#include <arpa/inet.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "common/base/test_rules.h"
#include "common/wire/messages/clients.h"
#include "common/wire/messages/clock.h"
#include "common/wire/messages/history_list.h"
#include "common/wire/messages/secrets.h"
#include "common/wire/messages/stripe_audit.h"
#include "common/wire/messages/stripes.h"

#define MAPPED_BITS 96 /* the length of the prefix of an IPv4-mapped address */

/* ---- addresses ---- */

bool address_parse(const char *text, uint8_t ret[16])
{
    static const uint8_t mapped[12] = {[10] = 0xff, [11] = 0xff};
    uint8_t six[16], four[4];

    if (inet_pton(AF_INET, text, four) == 1) {
        memcpy(ret, mapped, sizeof mapped);
        memcpy(ret + sizeof mapped, four, sizeof four);
        return true;
    }
    if (inet_pton(AF_INET6, text, six) != 1)
        return false;
    memcpy(ret, six, sizeof six);
    return true;
}

static bool is_four(const uint8_t a[16])
{
    static const uint8_t mapped[12] = {[10] = 0xff, [11] = 0xff};

    return memcmp(a, mapped, sizeof mapped) == 0;
}

const char *address_text(const uint8_t a[16], char out[46])
{
    const char *r = is_four(a) ? inet_ntop(AF_INET, a + 12, out, 46) : inet_ntop(AF_INET6, a, out, 46);

    return r ? out : strcpy(out, "?");
}

bool address_is_loopback(const uint8_t a[16])
{
    static const uint8_t six[16] = {[15] = 1};

    return is_four(a) ? a[12] == 127 : memcmp(a, six, sizeof six) == 0;
}

/* Parses the next "ADDRESS[/BITS]" of @list, and advances *@at past it. */
static bool next_range(struct wire_str list, uint32_t *at, uint8_t ret[16], unsigned *ret_bits)
{
    char text[64], *slash, *end;
    uint32_t n = 0;
    unsigned long bits;

    while (*at < list.n && list.p[*at] != ',' && n + 1 < sizeof text)
        text[n++] = list.p[(*at)++];
    text[n] = '\0';
    if (*at < list.n && list.p[(*at)++] != ',')
        return false;
    slash = strchr(text, '/');
    if (slash)
        *slash++ = '\0';
    if (!address_parse(text, ret))
        return false;
    *ret_bits = 128;
    if (!slash)
        return true;
    bits = strtoul(slash, &end, 10);
    if (*slash < '0' || *slash > '9' || *end || bits > (is_four(ret) ? 32 : 128))
        return false;
    *ret_bits = (unsigned)bits + (is_four(ret) ? MAPPED_BITS : 0);
    return true;
}

bool addresses_ok(struct wire_str list)
{
    uint8_t a[16];
    unsigned bits;
    uint32_t at = 0;

    if (list.n > 0 && list.p[list.n - 1] == ',')
        return false;
    while (at < list.n) {
        if (!next_range(list, &at, a, &bits))
            return false;
    }
    return true;
}

static bool same_bits(const uint8_t *a, const uint8_t *b, unsigned bits)
{
    unsigned whole = bits / 8, rest = bits % 8;

    return memcmp(a, b, whole) == 0 && (rest == 0 || (a[whole] ^ b[whole]) >> (8 - rest) == 0);
}

bool addresses_have(struct wire_str list, const uint8_t address[16])
{
    uint8_t a[16];
    unsigned bits;
    uint32_t at = 0;

    while (at < list.n && next_range(list, &at, a, &bits)) {
        if (same_bits(a, address, bits))
            return true;
    }
    return list.n == 0;
}

/* ---- keys ---- */

const struct key_info *rights_key(const struct rights *r, uint64_t id)
{
    uint32_t lo = 0, hi = r->n_keys;

    while (lo < hi) {
        uint32_t mid = lo + (hi - lo) / 2;

        if (r->keys[mid].id == id)
            return &r->keys[mid];
        if (r->keys[mid].id < id)
            lo = mid + 1;
        else
            hi = mid;
    }
    return NULL;
}

static int admit_key(const struct key_info *k, const struct env_sender *who, char text[RIGHTS_TEXT_MAX])
{
    int n = (int)MIN(k->name.n, 64U);
    char day[16] = "", address[46];
    time_t at = (time_t)(k->revoked / NS_PER_S);
    struct tm tm;

    if (k->revoked && TC_RULE(REVOKED)) {
        if (gmtime_r(&at, &tm))
            (void)strftime(day, sizeof day, "%Y-%m-%d", &tm);
        snprintf(text, RIGHTS_TEXT_MAX, "key %.*s was revoked on %s", n, k->name.p, day);
        return -TC_E_ACCES;
    }
    if (who->generation > k->newest) {
        snprintf(text, RIGHTS_TEXT_MAX, "the file for key %.*s is newer than the cluster's key list, perhaps after a restore; run "
                 "\"tercet key renew %.*s\" on a server", n, k->name.p, n, k->name.p);
        return -TC_E_AGAIN;
    }
    if (who->generation < k->oldest) {
        snprintf(text, RIGHTS_TEXT_MAX,
                 "key %.*s was renewed, and this is the old file; run \"tercet key renew %.*s\" on a server to get a new one",
                 n, k->name.p, n, k->name.p);
        return -TC_E_ACCES;
    }
    if (!addresses_have(k->from, who->address)) {
        snprintf(text, RIGHTS_TEXT_MAX, "key %.*s may only be used from %.*s, not from %s", n, k->name.p, (int)MIN(k->from.n, 200U),
                 k->from.p, address_text(who->address, address));
        return -TC_E_ACCES;
    }
    return 0;
}

int rights_admit(const struct rights *r, const struct env_sender *who, char text[RIGHTS_TEXT_MAX])
{
    const struct key_info *k;

    switch (who->kind) {
    case SENDER_SERVER:
        return 0;
    case SENDER_CLIENT:
        k = r->known ? rights_key(r, who->key) : NULL;
        if (k)
            return admit_key(k, who, text);
        snprintf(text, RIGHTS_TEXT_MAX, "this key is not in the cluster's key list, perhaps after a restore of an older backup; run "
                 "\"tercet key add NAME\" on a server");
        return -TC_E_AGAIN;
    case SENDER_PLAIN:
        if (!TC_RULE(PLAINTEXT))
            return 0;
        if (!r->known) /* Otherwise any unauthenticated sender could initialize a server that has a key. */
            return r->keyed ? -TC_E_PERM : 0;
        if (r->plaintext == PLAINTEXT_EVERYWHERE ||
            (r->plaintext == PLAINTEXT_LOOPBACK && address_is_loopback(who->address)))
            return 0;
        return -TC_E_PERM;
    default:
        return -TC_E_UNREACHABLE;
    }
}

/* Returns the permission that a request needs. For some types it depends on the request's content. */
static enum right least(uint32_t type, const void *msg)
{
    const struct msg_desc *d = msg_find(type);

    switch (type) {
    case MSG_WRITE:
        return ((const struct write_req *)msg)->session ? d->right : RIGHT_SERVERS;
    case MSG_SCRUB:
        return ((const struct scrub_req *)msg)->action == SCRUB_REPORT ? d->right : RIGHT_ADMIN;
    case MSG_STATUS:
        return ((const struct status_req *)msg)->back.n ? RIGHT_ADMIN : d->right; /* the server connects to the addresses given */
    case MSG_MAKE:
        return ((const struct make_req *)msg)->share ? RIGHT_ADMIN : d->right;
    default:
        return d ? d->right : RIGHT_SERVERS;
    }
}

/* ---- keys that are confined to a share ---- */

static bool in_share(const struct key_info *k, uint64_t ino)
{
    return ino_share(ino) == ino_share(k->root) && ino_count(ino) >= k->floor;
}

/* Whether every inode that @msg names is in the share of @key. */
static bool names_only(const struct key_info *key, const struct wire_schema *schema, const void *msg)
{
    for (uint32_t i = 0; i < schema->n_fields; i++) {
        const struct wire_field *f = &schema->fields[i];
        const void *m = wire_member(f, msg);
        const struct wire_list *l = m;

        if (f->kind == WIRE_ino && *(const uint64_t *)m && !in_share(key, *(const uint64_t *)m))
            return false;
        if (f->kind == WIRE_SUB && wire_has(f, msg) && !names_only(key, f->sub, m))
            return false;
        for (uint32_t k = 0; f->kind == WIRE_LIST && k < l->n; k++) {
            if (!names_only(key, f->sub, (const uint8_t *)l->items + (size_t)k * f->sub->size))
                return false;
        }
    }
    return true;
}

/* The same for a batch of metadata operations, which contains their requests in encoded form. */
static bool stream_names_only(const struct key_info *key, const struct stream_req *req)
{
    struct wire_arena arena = {0};
    bool ok = true;

    for (uint32_t i = 0; i < req->ops.n && ok; i++) {
        const struct stream_op *op = &req->ops.items[i];
        const struct wire_schema *schema = op->type == STREAM_OP_END ? &empty_msg_schema : schema_of(op->type, WIRE_REQUEST);
        union {
            max_align_t align;
            uint8_t bytes[1024];
        } body;

        wire_arena_reset(&arena);
        ok = schema && schema->size <= sizeof body && wire_decode(slice_of(op->body.p, op->body.n), schema, &arena, &body) == 0 &&
             names_only(key, schema, &body);
    }
    wire_arena_fini(&arena);
    return ok;
}

/* The same for trash entries to delete. The list alternates between a directory and an entry that was deleted from it. */
static bool drops_only(const struct key_info *key, const struct trash_req *req)
{
    for (uint32_t i = 0; i < req->drop.n; i += 2) {
        if (!in_share(key, req->drop.items[i]))
            return false;
    }
    return true;
}

/* A confined key may not make requests about the whole filesystem, and its other requests may name only inodes of its share. */
static int ask_in_share(const struct key_info *key, uint32_t type, const void *msg)
{
    const struct msg_desc *d = msg_find(type);

    if (type == MSG_STATUS || type == MSG_STORE_STATUS || type == MSG_SCRUB || type == MSG_CLIENT_LIST || type == MSG_CLOCK ||
        type == MSG_HISTORY_LIST || type == MSG_CHUNK_STRIPES ||
        (type == MSG_STRIPE_READ && !((const struct stripe_read_req *)msg)->session) ||
        (type == MSG_READ && !((const struct read_req *)msg)->session) || (type == MSG_USAGE && ((const struct usage_req *)msg)->quotas))
        return -TC_E_PERM;
    if (!TC_RULE(SHARE_NAMED))
        return 0;
    if (!names_only(key, d->request, msg) || (type == MSG_STREAM && !stream_names_only(key, msg)) ||
        (type == MSG_TRASH && !drops_only(key, msg)))
        return -TC_E_ACCES;
    return 0;
}

static int may(const struct key_info *k, enum right least)
{
    switch (least) {
    case RIGHT_ANY:
    case RIGHT_READ:
        return 0;
    case RIGHT_WRITE:
        return k->flags & KEY_WRITE ? 0 : -TC_E_PERM;
    case RIGHT_ADMIN:
        return k->flags & KEY_ADMIN && !k->root ? 0 : -TC_E_PERM;
    default:
        return -TC_E_PERM;
    }
}

bool rights_is_admin(const struct rights *r, const struct env_sender *who)
{
    const struct key_info *k = who->kind == SENDER_CLIENT ? rights_key(r, who->key) : NULL;

    return k ? may(k, RIGHT_ADMIN) == 0 : who->kind == SENDER_SERVER || who->kind == SENDER_PLAIN;
}

int rights_check(const struct rights *r, const struct env_sender *who, uint32_t type, const void *msg)
{
    const struct key_info *k;
    int err;

    if (who->kind == SENDER_PLAIN && (type == MSG_KEY_ADMIN || (type == MSG_MAKE && ((const struct make_req *)msg)->share)))
        return -TC_E_PERM; /* A key that was obtained this way would outlast a later ban on plaintext. */
    if (type == MSG_SECRETS && who->kind != SENDER_SERVER) /* also where plaintext is allowed */
        return -TC_E_PERM;
    if (who->kind != SENDER_CLIENT || !TC_RULE(RIGHTS))
        return 0;
    k = rights_key(r, who->key);
    if (!k)
        return -TC_E_PERM;
    err = may(k, least(type, msg));
    return err == 0 && k->root ? ask_in_share(k, type, msg) : err;
}
