/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests automatic edits of the configuration file. Metadata servers are added, moved and removed, while the text that people wrote is
 * preserved and no concurrent change is lost.
 */
#include <check.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/config/config_updater.h"
#include "common/env/os_env.h"

static const char conf[] = CONFIG_MANAGED_MARK
                           " init.\n[cluster]\nname = office\n\n[meta.1]\nendpoint = tcp://10.0.0.1:7101\ndata = /d/meta-1\n"
                           "\n[Meta.2] ; the old one\nendpoint = tcp://10.0.0.2:7101\ndata = /d/meta-2\n"
                           "[storage.1]\nendpoint = tcp://10.0.0.1:7201\ndata = /srv/1\n# mine\nzone = cellar\n";
static const struct config_member today[] = {{1, "tcp://10.0.0.1:7101"}, {3, "tcp://[fd00::3]:7101"}};
static char dir[] = "/tmp/tercet-test-XXXXXX", path[64];

static struct config *read_conf(const char *text)
{
    struct config *c;
    char err[600] = "";

    ck_assert_msg(config_parse(text, "conf", &c, err, sizeof err) == 0, "%s", err);
    return c;
}

static char *with_today(const char *own)
{
    struct config *c = read_conf(conf);
    char *text = config_text_members(tc_strdup(conf), c, today, 2, own, NULL);

    config_free(c);
    return text;
}

START_TEST(members)
{
    char *text = with_today("10.0.0.1");
    struct config *c = read_conf(text);

    ck_assert_uint_eq(c->n_metas, 2);
    ck_assert(!config_meta(c, 2) && strstr(text, "# mine"));
    ck_assert_str_eq(config_meta(c, 3)->endpoint, today[1].endpoint);
    ck_assert_str_eq(config_meta(c, 3)->data, "/d/meta-3");
    ck_assert_str_eq(config_storage(c, 1)->zone, "cellar");
    config_free(c);
    free(text);
    text = with_today("10.0.0.2"); /* about to join */
    c = read_conf(text);
    ck_assert_uint_eq(c->n_metas, 3);
    config_free(c);
    free(text);
}
END_TEST

START_TEST(moved_member)
{
    static const struct config_member moved[] = {{1, "tcp://10.0.0.11:7101"}, {2, "tcp://10.0.0.12:7101"}};
    struct config *c = read_conf(conf);
    char *text = config_text_members(tc_strdup(conf), c, moved, 2, "10.0.0.1", NULL);

    config_free(c);
    text = config_text_set(text, "storage", 1, "zone", "attic");
    text = config_text_set(text, "storage", 1, "listen", "tcp://*:1");
    c = read_conf(text);
    ck_assert_str_eq(config_meta(c, 1)->endpoint, "tcp://10.0.0.1:7101"); /* only an administrator changes the host's own */
    ck_assert_str_eq(config_meta(c, 2)->endpoint, moved[1].endpoint);
    ck_assert_str_eq(config_meta(c, 2)->data, "/d/meta-2");
    ck_assert_str_eq(config_storage(c, 1)->endpoint, "tcp://10.0.0.1:7201");
    ck_assert_str_eq(config_storage(c, 1)->zone, "attic");
    ck_assert(!config_storage(c, 1)->listen && strstr(text, "; the old one"));
    config_free(c);
    free(text);
}
END_TEST

START_TEST(one_at_a_time)
{
    char why[600] = "", *now;
    struct stat st;

    ck_assert_int_eq(config_text_replace(path, NULL, "a", why, sizeof why), 0);
    ck_assert_int_eq(chmod(path, 0640), 0);
    ck_assert_int_eq(config_text_replace(path, NULL, "b", why, sizeof why), -TC_E_AGAIN);
    ck_assert_int_eq(config_text_replace(path, "b", "c", why, sizeof why), -TC_E_AGAIN);
    ck_assert(strstr(why, path));
    ck_assert_int_eq(config_text_replace(path, "a", "d", why, sizeof why), 0);
    ck_assert(stat(path, &st) == 0 && (st.st_mode & 07777) == 0640);
    now = config_text_read(path);
    ck_assert_str_eq(now, "d");
    free(now);
    ck_assert_int_eq(unlink(path), 0);
    ck_assert(!config_text_read(path));
}
END_TEST

/* ---- a daemon's part ---- */

struct daemon {
    struct env *env;
    unsigned looks;
};

static uint32_t group(void *arg, struct config_member *ret)
{
    struct daemon *d = arg;

    memcpy(ret, today, sizeof today);
    if (++d->looks == 4) /* the third was as the second: the file was written after it */
        os_env_stop(d->env, 0);
    return d->looks == 1 ? 1 : 2; /* at first it has not applied all */
}

static char *kept(const char *text)
{
    struct daemon d = {0};
    struct config_updater *k;
    char why[600];

    ck_assert_int_eq(config_text_replace(path, NULL, text, why, sizeof why), 0);
    ck_assert_int_eq(os_env_new(&(struct os_env_options){.threads = 1}, &d.env), 0);
    k = config_updater_new(d.env, path, "tcp://10.0.0.1:7101", group, &d, NS_PER_MS);
    ck_assert_int_eq(os_env_run(d.env), 0);
    config_updater_free(k);
    os_env_free(d.env);
    text = config_text_read(path);
    ck_assert_int_eq(unlink(path), 0);
    return (char *)(uintptr_t)text;
}

START_TEST(kept_as_the_group_is)
{
    char *want = with_today("10.0.0.1"), *text = kept(conf);

    ck_assert_str_eq(text, want);
    free(text);
    free(want);
    text = kept(conf + strlen(CONFIG_MANAGED_MARK)); /* a person's */
    ck_assert_str_eq(text, conf + strlen(CONFIG_MANAGED_MARK));
    free(text);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("config-text");
    TCase *t = tcase_create("all");
    SRunner *sr;

    log_setup(LOG_LEVEL_ERR, STDERR_FILENO);
    if (!mkdtemp(dir))
        return 1;
    snprintf(path, sizeof path, "%s/conf", dir);
    tcase_add_test(t, members);
    tcase_add_test(t, moved_member);
    tcase_add_test(t, one_at_a_time);
    tcase_add_test(t, kept_as_the_group_is);
    suite_add_tcase(s, t);
    sr = srunner_create(s);
    srunner_run_all(sr, CK_ENV);
    srunner_free(sr);
    return rmdir(dir) == 0 ? 0 : 1;
}
