/* SPDX-License-Identifier: Apache-2.0 */
/* Compares barriers (namespace/barrier.h) with an evaluation of every directory for every user, on random paths. */
#include <check.h>
#include <xxhash.h>

#include "namespace/barrier.h"

enum { USERS = 4, GROUPS = 3, ACLS = 3, DEEPEST = 14, PATHS = 200000 };

struct path {
    unsigned n;
    struct dir_access dirs[DEEPEST];
};

static uint32_t draw(uint32_t below)
{
    static uint64_t count;

    count++;
    return (uint32_t)(XXH3_64bits(&count, sizeof(count)) % below);
}

static struct dir_access any_dir(void)
{
    static const uint32_t modes[] = {0700, 0750, 0750, 0750, 0710, 0711, 0751, 0755, 0755, 0777};

    return (struct dir_access){modes[draw(ARRAY_SIZE(modes))], draw(USERS), draw(GROUPS), draw(ACLS)};
}

static struct barrier barrier_of(const struct path *p)
{
    struct barrier b = {0};

    for (unsigned i = 0; i < p->n; i++)
        barrier_add(&b, p->dirs[i]);
    return b;
}

/* The ACL with the hash N gives the user N the permissions of the group. */
static bool may_search(const struct path *p, uint32_t uid, uint32_t gid)
{
    for (const struct dir_access *d = p->dirs; d < p->dirs + p->n; d++) {
        if (d->uid != uid && !(d->mode & (d->gid == gid || d->acl_hash == uid ? S_IXGRP : S_IXOTH)))
            return false;
    }
    return true;
}

START_TEST(every_opening_is_noticed)
{
    unsigned opened = 0, full = 0;

    for (unsigned i = 0; i < PATHS; i++) {
        struct path then = {.n = 1 + draw(DEEPEST)}, now;
        struct barrier before, after;
        bool exposes = false;

        for (unsigned k = 0; k < then.n; k++)
            then.dirs[k] = any_dir();
        now = then;
        now.dirs[draw(now.n)] = any_dir();
        before = barrier_of(&then);
        after = barrier_of(&now);
        for (uint32_t who = GROUPS; who < USERS * GROUPS; who++)
            exposes = exposes || (may_search(&now, who / GROUPS, who % GROUPS) && !may_search(&then, who / GROUPS, who % GROUPS));
        if (barrier_is_lost(&before, &before, 0) || (exposes && !barrier_is_lost(&before, &after, 0)))
            ck_abort_msg("path %u is misjudged", i);
        opened += exposes;
        full += before.n == BARRIER_DIRS_MAX;
    }
    ck_assert(opened > 0 && full > 0);
}
END_TEST

START_TEST(a_stricter_directory_anywhere_is_a_counterpart)
{
    const struct barrier team = barrier_of(&(struct path){2, {{0755, 1, 1, 0}, {02770, 1, 1, 0}}});
    const struct barrier closed = barrier_of(&(struct path){3, {{0700, 1, 2, 0}, {0755, 1, 1, 0}, {0750, 1, 1, 0}}});
    const struct barrier foreign = barrier_of(&(struct path){1, {{0700, 2, 2, 0}}});

    ck_assert(closed.n == 1 && !barrier_is_lost(&team, &closed, 0) && barrier_is_lost(&closed, &team, 0));
    ck_assert(barrier_is_lost(&team, &foreign, 0) && !barrier_is_lost(&team, &foreign, 2));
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
    tcase_add_test(tc, a_stricter_directory_anywhere_is_a_counterpart);
    suite_add_tcase(suite, tc);
    r = srunner_create(suite);
    srunner_run_all(r, CK_ENV);
    failed = srunner_ntests_failed(r);
    srunner_free(r);
    return failed ? 1 : 0;
}
