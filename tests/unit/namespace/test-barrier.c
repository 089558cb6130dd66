/* SPDX-License-Identifier: Apache-2.0 */
/* Compares barriers (namespace/barrier.h) with an evaluation of every directory for every user, on random paths. */
#include <check.h>
#include <xxhash.h>

#include "namespace/acl.h"
#include "namespace/barrier.h"
#include "namespace/lineage.h"

enum { USERS = 4, GROUPS = 3, DEEPEST = 14, PATHS = 100000, ENTRIES_MAX = 4 + USERS + GROUPS + ACCESS_GRANTS_MAX };

struct dir {
    uint32_t mode, uid, gid, entries;
    uint8_t acl[4 + (8 * ENTRIES_MAX)];
};

struct path {
    unsigned n;
    struct dir dirs[DEEPEST];
};

static uint32_t draw(uint32_t below)
{
    static uint64_t count;

    count++;
    return (uint32_t)(XXH3_64bits(&count, sizeof(count)) % below);
}

static uint8_t any_bits(void)
{
    static const uint8_t bits[] = {0, 1, 2, 4, 5, 5, 5, 7};

    return bits[draw(ARRAY_SIZE(bits))];
}

static void entry_add(struct dir *d, uint8_t tag, uint32_t bits, uint32_t id)
{
    uint8_t *at = d->acl + 4 + (8 * (size_t)d->entries++);

    d->acl[0] = 2;
    at[0] = tag;
    at[2] = (uint8_t)bits;
    at[4] = (uint8_t)id;
}

/* Bit N of @users or @groups names that ID. Without @random, each entry grants reading and searching. */
static struct dir with_acl(struct dir d, uint32_t users, uint32_t groups, bool random)
{
    entry_add(&d, ACL_USER_OBJ, 7, 0);
    for (uint32_t id = 0; users >> id; id++) {
        if ((users >> id) & 1)
            entry_add(&d, ACL_USER, random ? any_bits() : 5, id);
    }
    entry_add(&d, ACL_GROUP_OBJ, random ? any_bits() : 5, 0);
    for (uint32_t id = 0; groups >> id; id++) {
        if ((groups >> id) & 1)
            entry_add(&d, ACL_GROUP, random ? any_bits() : 5, id);
    }
    entry_add(&d, ACL_MASK, (d.mode >> 3) & 7, 0);
    entry_add(&d, ACL_OTHER, d.mode & 7, 0);
    return d;
}

static struct dir any_dir(void)
{
    const struct dir d = {.mode = 0700U | (uint32_t)any_bits() << 3 | any_bits(), .uid = draw(USERS), .gid = draw(GROUPS)};
    const uint32_t too_many = draw(8) ? 0 : ((1U << ACCESS_GRANTS_MAX) - 1) << USERS;

    return draw(2) ? d : with_acl(d, draw(1U << USERS) | too_many, draw(1U << GROUPS), true);
}

static struct wire_bin acl_of(const struct dir *d)
{
    return (struct wire_bin){d->acl, d->entries ? 4 + (8 * d->entries) : 0};
}

static struct barrier barrier_of(const struct path *p)
{
    struct barrier b = {0};

    for (const struct dir *d = p->dirs; d < p->dirs + p->n; d++)
        barrier_add(&b, dir_access_make(d->mode, d->uid, d->gid, acl_of(d)));
    return b;
}

static bool permits(const struct path *p, const struct identity *who, uint32_t want)
{
    for (const struct dir *d = p->dirs; d < p->dirs + p->n; d++) {
        const struct ancestor a = {.mode = d->mode, .uid = d->uid, .gid = d->gid, .acl = acl_of(d)};

        if (ancestor_permits(&a, who, want) != SEARCH_ALLOWED)
            return false;
    }
    return true;
}

/* It tries every user but root, with every set of groups. */
static bool exposes(const struct path *then, const struct path *now)
{
    for (uint32_t n = 1U << GROUPS; n < (USERS + 1U) << GROUPS; n++) {
        uint32_t groups[GROUPS];
        struct identity who = {.uid = n >> GROUPS, .gid = GROUPS, .groups_known = true, .groups = groups};

        for (uint32_t gid = 0; gid < GROUPS; gid++) {
            if ((n >> gid) & 1)
                groups[who.n_groups++] = gid;
        }
        if ((permits(now, &who, 1) && !permits(then, &who, 1)) || (permits(now, &who, 4) && !permits(then, &who, 4)))
            return true;
    }
    return false;
}

START_TEST(every_opening_is_noticed)
{
    unsigned opened = 0, full = 0;

    for (unsigned i = 0; i < PATHS; i++) {
        struct path then = {.n = 1 + draw(draw(4) ? 2 : DEEPEST)}, now;
        struct barrier before, after;
        bool is_opened;

        for (unsigned k = 0; k < then.n; k++)
            then.dirs[k] = any_dir();
        now = then;
        now.dirs[draw(now.n)] = any_dir();
        before = barrier_of(&then);
        after = barrier_of(&now);
        is_opened = exposes(&then, &now);
        if (barrier_is_lost(&before, &before, 0) || (is_opened && !barrier_is_lost(&before, &after, 0)))
            ck_abort_msg("path %u is misjudged", i);
        opened += is_opened;
        full += before.n == BARRIER_DIRS_MAX;
    }
    ck_assert(opened > 0 && full > 0);
}
END_TEST

static bool is_lost(struct dir then, struct dir now, uint32_t caller)
{
    const struct barrier before = barrier_of(&(struct path){1, {then}}), after = barrier_of(&(struct path){1, {now}});

    return barrier_is_lost(&before, &after, caller);
}

START_TEST(harmless_changes_keep_the_barrier)
{
    const struct dir public = {.mode = 0755, .uid = 1, .gid = 1}, team = {.mode = 02770, .uid = 1, .gid = 1};
    const struct dir closed = {.mode = 0700, .uid = 1, .gid = 2}, foreign = {.mode = 0700, .uid = 2, .gid = 2};

    ck_assert(barrier_of(&(struct path){3, {team, public, closed}}).n == 1 && !is_lost(team, closed, 0) && is_lost(closed, team, 0));
    ck_assert(is_lost(team, foreign, 0) && !is_lost(team, foreign, 2));
    ck_assert(!is_lost(with_acl(public, 4, 0, false), public, 0) && !is_lost(with_acl(public, 0xfffff, 0, false), public, 0));
    ck_assert(!is_lost(with_acl(team, 12, 4, false), with_acl(team, 4, 0, false), 0) && !is_lost(with_acl(team, 4, 0, false), team, 0));
    ck_assert(is_lost(team, with_acl(team, 4, 0, false), 0));
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("barrier");
    TCase *tc = tcase_create("all");
    SRunner *r;
    int failed;

    tcase_set_timeout(tc, 60);
    tcase_add_test(tc, every_opening_is_noticed);
    tcase_add_test(tc, harmless_changes_keep_the_barrier);
    suite_add_tcase(suite, tc);
    r = srunner_create(suite);
    srunner_run_all(r, CK_ENV);
    failed = srunner_ntests_failed(r);
    srunner_free(r);
    return failed ? 1 : 0;
}
