/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests automatic edits of the configuration file. Metadata servers are added, moved and removed, while the text that people wrote is
 * preserved and no concurrent change is lost. The atomic replacement that this relies on keeps permissions and leaves nothing behind.
 */
#include <check.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/config/config_updater.h"
#include "common/env/os_env.h"
#include "common/env/vfs_tree.h"
#include "common/host/atomic_file.h"

static const char conf[] = CONFIG_MANAGED_MARK
                           " init.\n[cluster]\nname = office\n\n[meta.1]\nendpoint = tcp://10.0.0.1:7101\ndata = /d/meta-1\n"
                           "\n[ Meta.2 ] ; the old one\nendpoint = tcp://10.0.0.2:7101\ndata = /d/meta-2\n"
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

/* ---- atomic replacement: each case runs in an empty working directory ---- */

#define PUT(name, text, ...) atomic_file_write(AT_FDCWD, name, text, strlen(text), (struct atomic_file_options){__VA_ARGS__})
#define ACL "system.posix_acl_access"

/* user::rw-, user:4244:r--, group::---, mask::r--, other::--- */
static const uint8_t acl[] = {2, 0, 0, 0, 1, 0, 6, 0, 255, 255, 255, 255, 2, 0, 4, 0, 0x94, 0x10, 0, 0, 4, 0, 0, 0, 255, 255, 255, 255,
                              16, 0, 4, 0, 255, 255, 255, 255, 32, 0, 0, 0, 255, 255, 255, 255};

static void enter(void)
{
    ck_assert(mkdir(path, 0755) == 0 && chdir(path) == 0);
}

static void leave(void)
{
    ck_assert(seteuid(getuid()) == 0 && chdir("/") == 0);
    ck_assert_int_eq(vfs_tree_remove(vfs_posix(), path), 0);
}

static void expect_file(const char *name, const char *text, mode_t mode)
{
    char *now = config_text_read(name);
    struct stat st;

    ck_assert_pstr_eq(now, text);
    ck_assert_int_eq(lstat(name, &st), 0);
    ck_assert_uint_eq(st.st_mode, S_IFREG | mode);
    free(now);
}

static void expect_owner(const char *name, uid_t uid, gid_t gid)
{
    struct stat st;

    ck_assert(stat(name, &st) == 0 && st.st_uid == uid && st.st_gid == gid);
}

static int count_entries(void)
{
    DIR *d = opendir(".");
    int n = -2;

    while (readdir(d))
        n++;
    closedir(d);
    return n;
}

START_TEST(keeps_the_mode)
{
    mode_t mask = umask(077);

    ck_assert_int_eq(PUT("f", "a", .mode = 0644), 0);
    umask(mask);
    ck_assert_int_eq(PUT("f", "b"), 0);
    expect_file("f", "b", 0644);
    ck_assert_int_eq(PUT("f", "c", .exclusive = true), -EEXIST);
    expect_file("f", "b", 0644);
    ck_assert_int_eq(PUT("f", "d", .secret = true), 0);
    expect_file("f", "d", 0600);
    ck_assert(chmod("f", 0440) == 0 && PUT("f", "e", .secret = true) == 0);
    expect_file("f", "e", 0440);
    ck_assert(mkfifo("pipe", 0600) == 0 && PUT("pipe", "a") == -EINVAL && PUT(".", "a") == -EISDIR && PUT("no/f", "a") == -ENOENT);
    ck_assert_int_eq(count_entries(), 2);
    ck_assert_int_eq(unlink("pipe"), 0);
}
END_TEST

START_TEST(keeps_links)
{
    ck_assert(mkdir("d", 0700) == 0 && symlink("d/second", "first") == 0 && symlink("../f", "d/second") == 0);
    ck_assert(PUT("first", "a", .exclusive = true) == 0 && PUT("first", "b") == 0);
    expect_file("f", "b", 0600);
    ck_assert_int_eq(PUT("first", "c", .no_follow = true), 0);
    expect_file("f", "b", 0600);
    expect_file("first", "c", 0600);
    ck_assert(symlink("loop", "loop") == 0 && PUT("loop", "a") == -ELOOP);
    ck_assert(unlink("loop") == 0 && unlink("d/second") == 0);
}
END_TEST

START_TEST(keeps_the_acl)
{
    uint8_t now[sizeof acl];

    ck_assert(PUT("with", "a") == 0 && PUT("without", "a", .mode = 0640) == 0);
    if (setxattr("with", ACL, acl, sizeof acl, 0) < 0) {
        ck_assert_int_eq(errno, EOPNOTSUPP);
        return;
    }
    ck_assert_int_eq(PUT("with", "b", .secret = true), 0);
    ck_assert(getxattr("with", ACL, now, sizeof now) == sizeof acl && memcmp(now, acl, sizeof acl) == 0);
    ck_assert(setxattr(".", "system.posix_acl_default", acl, sizeof acl, 0) == 0 && PUT("without", "b") == 0);
    ck_assert(getxattr("without", ACL, now, sizeof now) < 0 && errno == ENODATA);
    expect_file("without", "b", 0640);
}
END_TEST

START_TEST(keeps_the_owner)
{
    ck_assert(PUT("theirs", "a", .mode = 0660) == 0 && chown("theirs", 4242, 4243) == 0 && PUT("theirs", "b") == 0);
    expect_owner("theirs", 4242, 4243);
    ck_assert(PUT("roots", "a", .mode = 0660, .group = 4243) == 0 && PUT("other", "a", .mode = 0664, .group = 4245) == 0);

    /* A member of the group cannot give files away. Root does not need to own a file, but the others would be locked out. */
    ck_assert(chmod(".", 0777) == 0 && setgroups(1, &(gid_t){4243}) == 0 && seteuid(4244) == 0);
    ck_assert(PUT("theirs", "c") == -EPERM && PUT("other", "c") == -EPERM && PUT("roots", "c") == 0);
    expect_file("theirs", "b", 0660);
    expect_owner("roots", 4244, 4243);
    ck_assert_int_eq(PUT("new", "a", .mode = 0640, .group = 4245), 0);
    expect_file("new", "a", 0600);
    ck_assert_int_eq(count_entries(), 4);
    ck_assert(mkdir("drop", 0300) == 0 && PUT("drop/f", "a") == 0);
}
END_TEST

START_TEST(distrusts_shared_directories)
{
    ck_assert(chmod(".", 01777) == 0 && PUT("mine", "a") == 0 && PUT("file", "", .mode = 0660) == 0 && symlink("mine", "link") == 0);
    ck_assert(chown("file", 4242, 4242) == 0 && lchown("link", 4242, 4242) == 0);
    ck_assert(PUT("file", "b") == 0 && PUT("link", "b") == 0);
    expect_owner("file", 0, getegid());
    expect_file("file", "b", 0600);
    expect_file("mine", "a", 0600);
}
END_TEST

START_TEST(leaves_nothing_behind)
{
    struct atomic_file f;
    struct rlimit limit;
    int r;

    ck_assert_int_eq(PUT("f", "a"), 0);
    ck_assert(getrlimit(RLIMIT_FSIZE, &limit) == 0 && signal(SIGXFSZ, SIG_IGN) != SIG_ERR);
    r = setrlimit(RLIMIT_FSIZE, &(struct rlimit){3, limit.rlim_max}) == 0 ? PUT("f", "a short write") : 0;
    if (setrlimit(RLIMIT_FSIZE, &limit) < 0) /* Check's assertions write to a file. */
        abort();
    ck_assert_int_eq(r, -EFBIG);
    expect_file("f", "a", 0600);
    ck_assert_int_eq(count_entries(), 1);

    if (fork() == 0)
        _exit(atomic_file_begin(&f, AT_FDCWD, "f", (struct atomic_file_options){}));
    ck_assert(wait(&r) > 0 && r == 0 && count_entries() == 2);
    ck_assert(PUT("f", "b") == 0 && count_entries() == 1);

    /* The temporary file of a writer that is still alive stays. */
    ck_assert(atomic_file_begin(&f, AT_FDCWD, "f", (struct atomic_file_options){}) == 0 && write(f.fd, "slow", 4) == 4);
    ck_assert_int_eq(PUT("f", "c"), 0);
    expect_file("f", "c", 0600);
    ck_assert(atomic_file_commit(&f) == 0 && count_entries() == 1);
    expect_file("f", "slow", 0600);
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
    TCase *t = tcase_create("all"), *atomic = tcase_create("atomic");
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
    tcase_add_checked_fixture(atomic, enter, leave);
    tcase_set_timeout(atomic, 120);
    tcase_add_test(atomic, keeps_the_mode);
    tcase_add_test(atomic, keeps_links);
    tcase_add_test(atomic, keeps_the_acl);
    tcase_add_test(atomic, leaves_nothing_behind);
    if (geteuid() == 0) {
        tcase_add_test(atomic, keeps_the_owner);
        tcase_add_test(atomic, distrusts_shared_directories);
    }
    suite_add_tcase(s, atomic);
    sr = srunner_create(s);
    srunner_run_all(sr, CK_ENV);
    srunner_free(sr);
    return rmdir(dir) == 0 ? 0 : 1;
}
