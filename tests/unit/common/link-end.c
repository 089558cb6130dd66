/* SPDX-License-Identifier: Apache-2.0 */
/* Sets up and runs the event loop, the key and the peer's contexts for the tests of encrypted connections. */
#include "unit/common/link-end.h"

#include <check.h>
#include <string.h>
#include <unistd.h>

struct env *env;
void *context, *other_end;
struct secure_context *home;
int pass_ms;

void use_key(const char *text)
{
    char path[] = "/tmp/test-links-XXXXXX", err[256];
    bool server = strncmp(text, "tercet-server", 13) == 0;
    int fd = mkstemp(path);

    ck_assert_int_eq(write(fd, text, strlen(text)), (int)strlen(text));
    ck_assert_int_eq(close(fd), 0);
    ck_assert_int_eq(own_key_open(path, true, server, err, sizeof err), 0);
    ck_assert_int_eq(unlink(path), 0);
}

void link_begin(const char *key)
{
    use_key(key);
    home = secure_context_new(2);
    ck_assert_int_eq(os_env_new(&(struct os_env_options){.threads = 1}, &env), 0);
    context = zmq_ctx_new();
    pass_ms = 50;
}

void link_end(void)
{
    env = os_env_free(env);
    home = secure_context_free(home);
    if (other_end)
        (void)zmq_close(other_end);
    (void)zmq_ctx_term(context);
}

static void on_time(struct env_timer *t TC_UNUSED)
{
    os_env_stop(env, 0);
}

void pass(void)
{
    struct env_timer t = {.fn = on_time};

    env_timer_set(env, &t, env_now(env) + (uint64_t)pass_ms * NS_PER_MS);
    (void)os_env_run(env);
}
