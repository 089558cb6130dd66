/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An env's key: reloading it periodically, deriving client keys, and deciding whether plaintext is allowed.
 */
#include "common/env/os_keys.h"

#include "common/auth/cpu_aes.h"
#include "common/auth/own_key.h"
#include "common/base/log.h"

bool os_keys_may_plain(const struct os_keys *k)
{
    if (own_key()->n == 0)
        return true;
    return own_key()->lines[0].server ? k->open : k->began_plain && !k->ever_keyed && !k->keys_only;
}

static void use_own_key(struct os_keys *k)
{
    secure_context_set_keys(k->home, own_key());
    if (own_key()->n > 0 && cpu_aes_missing())
        LOG_WARN("net", CPU_AES_WARNING);
}

static void look(struct os_keys *k)
{
    own_key_reload();
    if (own_key_version() == k->version)
        return;
    k->version = own_key_version();
    secure_ports_rekey(k);
    use_own_key(k);
}

void os_env_look_key(struct env *e)
{
    look(os_env_of(e)->keys);
}

static void on_look(struct env_timer *t)
{
    struct os_keys *k = container_of(t, struct os_keys, look);

    look(k);
    env_timer_set(&k->env->base, t, env_now(&k->env->base) + OWN_KEY_RELOAD_NS);
}

void os_keys_open(struct os_env *e)
{
    struct os_keys *k = tc_calloc(1, sizeof *k);

    e->keys = k;
    k->env = e;
    k->home = secure_context_new(env_random(&e->base));
    k->handshakes.seed = env_random(&e->base);
    k->began_plain = own_key()->n == 0;
    k->version = own_key_version();
    use_own_key(k);
    k->look.fn = on_look;
    if (own_key_watched())
        env_timer_set(&e->base, &k->look, env_now(&e->base) + OWN_KEY_RELOAD_NS);
}

void os_keys_close(struct os_env *e)
{
    struct os_keys *k = e->keys;

    if (!k)
        return;
    secure_ports_free(k);
    payloads_close(k);
    secure_context_free(k->home);
    free(k);
    e->keys = NULL;
}

int os_net_derive(struct env *env TC_UNUSED, uint64_t key, uint32_t generation, uint32_t *ret_secret, uint8_t ret[ENV_KEY_BYTES])
{
    const struct keyfile *k = own_key();

    if (k->n == 0 || !k->lines[0].server)
        return -TC_E_NOENT;
    *ret_secret = k->lines[0].secret;
    keyfile_derive(&k->lines[0], key, generation, ret);
    return 0;
}

void os_keys_secrets(struct env *env, bool reload, struct env_secrets *ret)
{
    const struct keyfile *k = own_key();

    if (reload)
        os_env_look_key(env);
    ret->unusable = own_key_unusable();
    for (; ret->n < k->n && k->lines[0].server; ret->n++) {
        ret->numbers[ret->n] = k->lines[ret->n].secret;
        ret->fingerprints[ret->n] = keyfile_fingerprint(&k->lines[ret->n]);
    }
}

int os_keys_secrets_replace(struct env *env, const char *text, char *why, size_t why_size)
{
    int r = own_key_rotate(text, why, why_size);

    os_env_look_key(env);
    return r;
}

void os_net_open_to(struct env *env, bool plain)
{
    struct os_keys *k = os_env_of(env)->keys;

    if (k->open == plain)
        return;
    k->open = plain;
    if (!os_keys_may_plain(k))
        secure_ports_end_plaintext(k);
}

void os_net_keys_only(struct env *env)
{
    struct os_keys *k = os_env_of(env)->keys;

    if (k->keys_only)
        return;
    k->keys_only = true;
    if (!os_keys_may_plain(k))
        secure_ports_end_plaintext(k);
}
