/* SPDX-License-Identifier: Apache-2.0 */
#include "gateway/files/attributes.h"

#include <string.h>
#include <sys/xattr.h>

static void end(struct attributes *a, int status)
{
    a->call = NULL;
    free(TAKE(a->names));
    a->done(a, status);
}

static void next(struct attributes *a);

static void on_set(void *arg, int status)
{
    struct attributes *a = arg;

    if (status < 0 && status != -TC_E_EXIST)
        end(a, status);
    else
        next(a);
}

static void on_value(void *arg, int status, const void *data, size_t len)
{
    struct attributes *a = arg;
    const char *name = a->names + a->at;
    bool is_acl = strcmp(name, ACL_ACCESS) == 0;

    a->at += strlen(name) + 1;
    a->has_acl = a->has_acl || (is_acl && status == 0);
    if (status == -TC_E_NODATA) /* removed meanwhile */
        next(a);
    else if (status < 0)
        end(a, status);
    else
        a->call = tc_setxattr(a->f->client, a->to, name, data, len, a->inherits && !is_acl ? XATTR_CREATE : 0, on_set, a);
}

static bool is_copied(const struct attributes *a, const char *name)
{
    if (a->inherits)
        return a->inherits(a, name);
    return strncmp(name, "user.", 5) == 0 || strcmp(name, ACL_ACCESS) == 0 || strcmp(name, ACL_DEFAULT) == 0;
}

static void next(struct attributes *a)
{
    while (a->at < a->len && !is_copied(a, a->names + a->at))
        a->at += strlen(a->names + a->at) + 1;
    if (a->at < a->len)
        a->call = tc_getxattr(a->f->client, a->from, a->names + a->at, on_value, a);
    else
        end(a, 0);
}

static void on_names(void *arg, int status, const void *data, size_t len)
{
    struct attributes *a = arg;

    if (status < 0) {
        end(a, status);
        return;
    }
    a->names = tc_malloc(len + 1);
    if (len > 0)
        memcpy(a->names, data, len);
    a->names[len] = '\0';
    a->len = len;
    next(a);
}

void attributes_copy(struct attributes *a)
{
    a->call = tc_listxattr(a->f->client, a->from, on_names, a);
}
