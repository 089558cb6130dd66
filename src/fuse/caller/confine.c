/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks that the directories named in a trash or clone ioctl are ones that the caller can reach, and may write to where required
 * (confine.h). It follows each directory's ancestors up to a place that the caller demonstrably has access to.
 */
#include "fuse/caller/confine.h"

#include <sodium.h>
#include <sys/stat.h>

#include "common/wire/messages/retention.h"
#include "common/wire/messages/schedule.h"
#include "common/wire/messages/versioning.h"
#include "fuse/caller/caller.h"

#define LISTED_MAX 4096u
#define LISTED_NS (600 * NS_PER_S)

/*
 * The attributes of a deleted directory do not always name the directory that it was deleted from: a tree that was deleted as a whole has
 * the root as its parent, and a restored parent has a new inode number. The answers to recent listings do.
 */
struct listed_dir {
    uint64_t ino, from, until;
    uint32_t uid;
};

struct confinement {
    uint8_t key[crypto_auth_KEYBYTES]; /* authenticates proofs; each daemon generates its own */
    struct listed_dir listed[LISTED_MAX];
};

static struct confinement *confinement_of(struct tc_mount *m)
{
    if (!m->confinement) {
        m->confinement = tc_calloc(1, sizeof(*m->confinement));
        crypto_auth_keygen(m->confinement->key);
    }
    return m->confinement;
}

/* ---- deleted directories ---- */

void confine_listed(const struct fop *op, const void *answer, size_t len)
{
    struct confinement *c = confinement_of(op->m);
    struct wire_arena a = {0};
    struct trash_list_res res;
    uint32_t uid = caller_uid_for_servers(op->req);
    bool decoded = wire_decode(slice_of(answer, len), &trash_list_res_schema, &a, &res) == 0;

    for (uint32_t i = 0; decoded && i < res.items.n; i++) {
        const struct trash_item *it = &res.items.items[i];

        if (S_ISDIR(it->mode))
            c->listed[it->ino % LISTED_MAX] = (struct listed_dir){
                .ino = it->ino, .from = it->dir, .until = env_now(op->m->env) + LISTED_NS, .uid = uid};
    }
    wire_arena_fini(&a);
}

/* The directory that @dir was deleted from, directly or with its ancestors, as far as this user has listed that. Otherwise @dir. */
static uint64_t deleted_from(const struct fop *op, uint32_t uid, uint64_t dir)
{
    const struct confinement *c = confinement_of(op->m);

    for (unsigned n = 0; n < LISTED_MAX; n++) {
        const struct listed_dir *l = &c->listed[dir % LISTED_MAX];

        if (l->ino != dir || l->uid != uid || env_now(op->m->env) >= l->until)
            break;
        dir = l->from;
    }
    return dir;
}

/* ---- proofs ---- */

static struct tercet_proof proof_of(fuse_req_t req, uint64_t ino)
{
    const uint64_t signed_part[] = {ino, caller_uid_for_servers(req)};
    struct tercet_proof proof = {.ino = ino};

    static_assert(sizeof(proof.mac) == crypto_auth_BYTES, "the proof holds one authentication tag");
    (void)crypto_auth(proof.mac, (const uint8_t *)signed_part, sizeof(signed_part), confinement_of(mount_of(req))->key);
    return proof;
}

void confine_prove(fuse_req_t req, fuse_ino_t node)
{
    struct tercet_proof proof = proof_of(req, ino_of(mount_of(req), node));

    fuse_reply_ioctl(req, 0, &proof, sizeof(proof));
}

/* The directory whose proof follows the request in @message, or 0. */
static uint64_t proven_dir(fuse_req_t req, const struct tercet_message *message)
{
    struct tercet_proof given, valid;

    if (sizeof(message->body) - message->len < sizeof(given))
        return 0;
    memcpy(&given, message->body + message->len, sizeof(given));
    valid = proof_of(req, given.ino);
    return sodium_memcmp(given.mac, valid.mac, sizeof(valid.mac)) == 0 ? given.ino : 0;
}

bool confine_reaches_root(fuse_req_t req, fuse_ino_t node)
{
    struct caller_roots roots;

    if (node == FUSE_ROOT_ID)
        return true;
    if (!caller_roots(req, &roots, NULL))
        return false;
    for (uint32_t i = 0; i < roots.n; i++) {
        if (roots.ino[i] == mount_of(req)->root)
            return true;
    }
    return false;
}

bool confine_is_restricted(fuse_req_t req, fuse_ino_t node)
{
    return mount_of(req)->restrict_containers && !confine_reaches_root(req, node);
}

/* ---- requests ---- */

struct check {
    struct tercet_message message;
    confined_fn *run;
    struct identity who;
    struct caller_roots roots;
    struct caller_roots unhidden; /* These disregard a chroot, so they can forbid a change but make nothing reachable. */
    uint64_t proven;
    bool skip_missing; /* The servers ignore a directory that does not exist. */
    struct named {
        uint64_t ino;
        bool changed; /* by the request */
    } *dirs;
    uint32_t n_dirs, at;
};

static void check_free(void *state)
{
    struct check *c = state;

    free(c->who.groups);
    free(c->dirs);
    free(c);
}

static void add_dir(struct check *c, uint64_t ino, bool changed)
{
    for (uint32_t i = 0; i < c->n_dirs; i++) {
        if (c->dirs[i].ino == ino && c->dirs[i].changed == changed)
            return;
    }
    c->dirs = tc_realloc(c->dirs, (c->n_dirs + 1) * sizeof(*c->dirs));
    c->dirs[c->n_dirs++] = (struct named){ino, changed};
}

/* Collects the directories that the request names. The handler replaces all other inode numbers by the directory of the ioctl. */
static void collect(const struct fop *op, struct check *c)
{
    const struct tercet_message *m = &c->message;
    struct wire_arena a = {0};
    union {
        struct trash_req change;
        struct trash_list_req list;
        struct clone_tree_req clone;
        struct versioning_req restore;
    } q;

    if ((m->type != MSG_TRASH && m->type != MSG_TRASH_LIST && m->type != MSG_CLONE_TREE && m->type != MSG_VERSIONING) ||
        wire_decode(slice_of(m->body, m->len), schema_of(m->type, WIRE_REQUEST), &a, &q) < 0) {
        /* It names none, or the handler rejects it. */
    } else if (m->type == MSG_TRASH_LIST) {
        add_dir(c, q.list.dir ? deleted_from(op, c->who.uid, q.list.dir) : op->ino, false);
    } else if (m->type == MSG_CLONE_TREE) {
        add_dir(c, q.clone.id ? op->ino : q.clone.from, false); /* Later steps ignore the source. */
    } else if (m->type == MSG_VERSIONING) {
        add_dir(c, q.restore.bucket, false);
    } else if (q.change.op == TRASH_RESTORE) {
        add_dir(c, deleted_from(op, c->who.uid, q.change.dir), true);
        if (q.change.version_dir)
            add_dir(c, q.change.version_dir, false);
        if (ino_is_view(q.change.version) && !q.change.version_dir) /* the directory of the ioctl, as that snapshot has it */
            add_dir(c, (q.change.version - ino_count(q.change.version)) | ino_count(op->ino), false);
    } else {
        c->skip_missing = true;
        for (uint32_t i = 0; i < q.change.drop.n; i += 2)
            add_dir(c, deleted_from(op, c->who.uid, q.change.drop.items[i]), true);
    }
    wire_arena_fini(&a);
}

static bool has_read_only_root(const struct check *c)
{
    for (uint32_t i = 0; i < CALLER_ROOTS_MAX; i++) {
        if (c->roots.read_only[i] || c->unhidden.read_only[i])
            return true;
    }
    return false;
}

/* Whether the caller has the first directory of @l only through read-only mounts. */
static bool is_read_only(const struct caller_roots *roots, const struct lineage *l)
{
    bool covered = false;

    for (uint32_t i = 0; i < roots->n; i++) {
        if (lineage_find(l, &roots->ino[i], 1) == l->n)
            continue;
        if (!roots->read_only[i])
            return false;
        covered = true;
    }
    return covered;
}

static bool is_reachable(const struct fop *op, const struct check *c, const struct lineage *l)
{
    const uint64_t opened[] = {op->ino, c->proven};
    uint32_t mounted = lineage_find(l, c->roots.ino, c->roots.n), top = MIN(mounted, lineage_find(l, opened, c->proven ? 2 : 1));

    if (top == l->n)
        return false;
    /* A descriptor of a live directory does not show that the caller could reach that directory when a snapshot was taken. */
    if (l->items[top].ino != op->ino && l->items[top].ino != c->proven)
        top = MIN(mounted, l->n - 1);
    for (uint32_t i = 1; i <= top; i++) {
        if (ancestor_search(&l->items[i], &c->who) == SEARCH_DENIED)
            return false;
    }
    return true;
}

/* Whether the directory is permitted without a look at its ancestors. */
static bool is_evident(const struct fop *op, const struct check *c, const struct named *dir)
{
    if (dir->changed && has_read_only_root(c))
        return false;
    return dir->ino == op->ino || (c->proven && dir->ino == c->proven) || (c->who.privileged && c->roots.n && c->roots.ino[0] == INO_ROOT);
}

static void check_next(struct fop *op);

static void lineage_loaded(void *arg, int status, const struct lineage *l)
{
    struct fop *op = arg;
    struct check *c = op->state;

    if (status == 0 && !is_reachable(op, c, l))
        status = -TC_E_ACCES;
    if (status == 0 && c->dirs[c->at].changed && (is_read_only(&c->roots, l) || is_read_only(&c->unhidden, l))) {
        fuse_reply_err(op->req, EROFS);
        fop_end(op);
    } else if (status == 0 || (status == -TC_E_NOENT && c->skip_missing)) {
        c->at++;
        check_next(op);
    } else {
        c->message = (struct tercet_message){.status = status};
        fuse_reply_ioctl(op->req, 0, &c->message, sizeof(c->message));
        fop_end(op);
    }
}

static void check_next(struct fop *op)
{
    struct check *c = op->state;
    struct tc_mount *m = op->m;
    uint64_t before = m->handling;
    fuse_ino_t node = op->node;
    fuse_req_t req = op->req;

    while (c->at < c->n_dirs && is_evident(op, c, &c->dirs[c->at]))
        c->at++;
    if (c->at < c->n_dirs) {
        op->call = tc_lineage(m->client, c->dirs[c->at].ino, has_read_only_root(c) ? 0 : op->ino,
                              c->who.privileged ? 0 : TC_LINEAGE_ACLS, lineage_loaded, op);
        return;
    }
    m->handling = op->request; /* The handler continues the same request, which must take effect only once across a takeover. */
    op->state = NULL;
    fop_end(op);
    c->run(req, node, &c->message, &c->who);
    check_free(c);
    m->handling = before;
}

/* Whether the answer is the same for every user. */
static bool is_public(uint32_t type)
{
    return type == MSG_USAGE || type == MSG_SNAPSHOT_LIST || type == MSG_RETENTION_GET;
}

void confine(fuse_req_t req, fuse_ino_t node, const struct tercet_message *message, bool changes, confined_fn *run)
{
    struct fop *op = fop_new(req, node);
    struct check *c = tc_calloc(1, sizeof(*c));

    op->state = c;
    op->free_state = check_free;
    c->message = *message;
    c->run = run;
    c->proven = proven_dir(req, message);
    caller_identity(req, &c->who);
    if (!identity_suits_servers(&c->who) && !is_public(message->type)) {
        reply_status(op, -TC_E_PERM);
        return;
    }
    if (changes)
        add_dir(c, op->ino, true);
    collect(op, c);
    /* Without directories nothing is checked, and the caller's mount table need not be read. */
    if (c->n_dirs && !caller_roots(req, &c->roots, changes ? &c->unhidden : NULL) && changes) {
        reply_status(op, -TC_E_PERM);
        return;
    }
    check_next(op);
}
