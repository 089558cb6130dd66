/* SPDX-License-Identifier: Apache-2.0 */
/* Implements changes.h. The rules are written from PROTOCOL 11.9, and share no code with the client or the state machine. */
#include "sim/checks/changes.h"

uint64_t name_key(uint64_t dir, const void *name, size_t len)
{
    uint64_t key = dir * UINT64_C(0x9e3779b97f4a7c15);

    for (size_t k = 0; k < len; k++)
        key = (key ^ ((const uint8_t *)name)[k]) * UINT64_C(0x100000001b3);
    return key ? key : 1;
}

size_t change_begin(const struct client *cl)
{
    struct cluster *c = cl->c;

    if (c->n_changes == c->changes_cap) {
        c->changes_cap = c->changes_cap ? 2 * c->changes_cap : 1024;
        c->changes = tc_realloc(c->changes, c->changes_cap * sizeof(*c->changes));
    }
    c->changes[c->n_changes] = (struct recorded_change){.life = cl->life, .begun = sim_now(c->s), .ended = UINT64_MAX};
    return c->n_changes++;
}

void change_add_inode(struct recorded_change *x, uint64_t ino)
{
    for (size_t k = 0; k < CHANGE_INOS; k++) {
        if (!x->inos[k] || x->inos[k] == ino) {
            x->inos[k] = ino;
            return;
        }
    }
    x->any_inode = true;
}

/* Whether the lists have a value other than 0 in common. */
static bool overlap(const uint64_t *a, size_t n_a, const uint64_t *b, size_t n_b)
{
    for (size_t i = 0; i < n_a; i++) {
        for (size_t k = 0; k < n_b; k++) {
            if (a[i] && a[i] == b[k])
                return true;
        }
    }
    return false;
}

#define OVERLAP(a, b) overlap(a, ARRAY_SIZE(a), b, ARRAY_SIZE(b))

bool change_touches(const struct recorded_change *x, uint64_t ino)
{
    const uint64_t one[] = {ino};

    return OVERLAP(x->dirs, one) || OVERLAP(x->inos, one);
}

/* Changes of different names in one directory do not conflict, unless @op deletes that directory. */
static bool conflicts(const struct recorded_change *op, const struct recorded_change *other)
{
    return OVERLAP(op->names, other->names) || OVERLAP(op->inos, other->inos) || OVERLAP(op->dirs, other->inos) || other->any_inode ||
           (op->deletes && OVERLAP(op->inos, other->dirs));
}

bool change_is_contradicted(struct cluster *c, const struct recorded_change *op)
{
    for (const struct recorded_change *other = c->changes; other < c->changes + c->n_changes; other++) {
        const struct life *l = &c->lives[other->life];
        const uint64_t ended = other->writes && l->outage ? MAX(other->ended, l->ended) : other->ended;

        if (other->state != CHANGE_FAILED && ended >= op->begun && !life_same_process(c, other->life, op->life) && conflicts(op, other))
            return true;
    }
    return false;
}

bool change_depends_on(const struct recorded_change *op, const struct recorded_change *lost)
{
    if (lost->ended < op->begun)
        return false;
    if (op->number < lost->number) /* It has made way for the lost one. */
        return op->takes_name && lost->adds_name && overlap(op->names, 1, lost->names, ARRAY_SIZE(lost->names));
    return conflicts(op, lost) || (lost->adds_name && op->deletes) || (lost->may_protect && op->adds_name);
}

bool operation_was_lost(const struct client *cl, uint64_t ino, uint64_t name, uint64_t from, uint64_t to)
{
    const struct cluster *c = cl->c;

    for (size_t k = c->n_changes; k-- > 0 && c->changes[k].begun >= from;) {
        const struct recorded_change *op = &c->changes[k];

        if (op->number && op->state == CHANGE_FAILED && op->begun <= to && c->lives[op->life].client == cl->index &&
            change_touches(op, ino) && (!name || op->names[0] == name))
            return true;
    }
    return false;
}
