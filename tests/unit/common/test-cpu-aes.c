/* SPDX-License-Identifier: Apache-2.0 */
/* Tests the warning about CPUs without AES instructions, for any CPU. tools/test-arm64 also runs the programs on such an emulated CPU. */
#include <check.h>
#include <stdio.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/auth/cpu_aes.h"
#include "common/auth/own_key.h"
#include "common/base/log.h"
#include "common/env/os_env.h"

#define KEY "tercet-server 1 AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAE\n"

static bool pretend_missing;
static unsigned long hidden_capabilities;
static int warnings;

bool real_cpu_aes_missing(void) __asm__("__real_cpu_aes_missing");
bool wrap_cpu_aes_missing(void) __asm__("__wrap_cpu_aes_missing");
unsigned long real_getauxval(unsigned long type) __asm__("__real_getauxval");
unsigned long wrap_getauxval(unsigned long type) __asm__("__wrap_getauxval");

bool wrap_cpu_aes_missing(void)
{
    return pretend_missing;
}

unsigned long wrap_getauxval(unsigned long type)
{
    return real_getauxval(type) & ~(type == AT_HWCAP ? hidden_capabilities : 0);
}

static bool kernel_reports_aes(void)
{
    FILE *f = fopen("/proc/cpuinfo", "re");
    char word[64];
    bool found = false;

    ck_assert_ptr_nonnull(f);
    while (!found && fscanf(f, "%63s", word) == 1)
        found = strcmp(word, "aes") == 0;
    fclose(f);
    return found;
}

START_TEST(detection_agrees_with_the_kernel)
{
    ck_assert_int_eq(real_cpu_aes_missing(), !kernel_reports_aes());
#if defined(__aarch64__)
    hidden_capabilities = HWCAP_AES;
    ck_assert(real_cpu_aes_missing());
    hidden_capabilities = 0;
#endif
}
END_TEST

static void count_warning(void *arg TC_UNUSED, const char *line)
{
    warnings += strstr(line, "level=warn") && strstr(line, CPU_AES_WARNING);
}

static void write_key(const char *path)
{
    FILE *f = fopen(path, "we");

    ck_assert_ptr_nonnull(f);
    ck_assert_int_ge(fputs(KEY, f), 0);
    ck_assert_int_eq(fclose(f), 0);
}

/* The process has its key from the start, or gets it while it runs. */
START_TEST(warns_once_when_encrypting)
{
    char dir[] = "/tmp/test-cpu-aes-XXXXXX", path[64], err[256];
    bool key_at_start = _i & 1;
    struct env *env;

    pretend_missing = _i & 2;
    warnings = 0;
    log_set_sink(count_warning, NULL);
    umask(077);
    ck_assert_ptr_nonnull(mkdtemp(dir));
    snprintf(path, sizeof path, "%s/key", dir);
    if (key_at_start)
        write_key(path);
    ck_assert_int_eq(own_key_open(path, false, true, err, sizeof err), 0);
    ck_assert_int_eq(os_env_new(&(struct os_env_options){.threads = 1}, &env), 0);
    ck_assert_int_eq(warnings, pretend_missing && key_at_start);

    if (!key_at_start)
        write_key(path);
    for (int i = 0; i < 2; i++) {
        os_env_look_key(env);
        ck_assert_int_eq(warnings, pretend_missing);
    }
    os_env_free(env);
    ck_assert_int_eq(unlink(path), 0);
    ck_assert_int_eq(rmdir(dir), 0);
}
END_TEST

int main(void)
{
    Suite *s = suite_create("cpu-aes");
    TCase *tc = tcase_create("cpu-aes");
    SRunner *sr = srunner_create(s);
    int failed;

    tcase_add_test(tc, detection_agrees_with_the_kernel);
    tcase_add_loop_test(tc, warns_once_when_encrypting, 0, 4);
    suite_add_tcase(s, tc);
    srunner_run_all(sr, CK_ENV);
    failed = srunner_ntests_failed(sr);
    srunner_free(sr);
    return getenv("CK_TAP_LOG_FILE_NAME") ? 0 : failed != 0;
}
