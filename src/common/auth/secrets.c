/* SPDX-License-Identifier: Apache-2.0 */
/* Implements secrets.h. The reply lists the secrets that the server has afterwards, even if the new file was refused. */
#include "common/auth/secrets.h"

#include <sodium.h>
#include <stdio.h>
#include <string.h>

#include "common/auth/keyfile.h"

static int replace(struct env *env, struct wire_bin file, struct secrets_answer *ret)
{
    char text[KEYFILE_TEXT_MAX + 1] = "";
    int r;

    if (file.n > KEYFILE_TEXT_MAX || memchr(file.p, 0, file.n)) {
        snprintf(ret->text, sizeof ret->text, "the request does not hold a key file");
        return -TC_E_INVAL;
    }
    memcpy(text, file.p, file.n);
    r = env_secrets_replace(env, text, ret->text, sizeof ret->text);
    sodium_memzero(text, sizeof text);
    return r;
}

int secrets_serve(struct env *env, const struct secrets_req *req, struct secrets_answer *ret)
{
    struct env_secrets have;
    int r;

    *ret = (struct secrets_answer){0};
    r = req->file.n ? replace(env, req->file, ret) : 0;
    env_secrets(env, true, &have);
    for (uint32_t i = 0; i < have.n; i++)
        ret->items[i] = (struct secret_info){.number = have.numbers[i], .fingerprint = have.fingerprints[i]};
    ret->res = (struct secrets_res){.secrets = {ret->items, have.n}, .text = wire_str_of(ret->text)};
    return r;
}
