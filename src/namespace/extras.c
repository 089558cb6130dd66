/* SPDX-License-Identifier: Apache-2.0 */
/* Implements extras.h. */
#include "namespace/extras.h"

#include <sys/stat.h>

#include "namespace/acl.h"

#define VALUE_MAX 516u   /* an ACL of 64 entries */
#define VALUES_END 1536u /* The rest is for names. */
#define OMITTED 0xffffu

struct extra {
    struct wire_str name;
    struct wire_bin value;
    bool omitted;
};

void extras_add(struct extras_builder *b, struct wire_str name, struct wire_bin value)
{
    const bool omitted = value.n > VALUE_MAX || b->n + name.n + value.n > VALUES_END;
    const uint32_t stated = omitted ? OMITTED : value.n, len = omitted ? 0 : value.n;
    uint8_t *at = b->bytes + b->n;

    if (name.n > UINT8_MAX || b->n + 3 + name.n + len > EXTRAS_MAX) {
        b->overflowed = true;
        return;
    }
    *at++ = (uint8_t)name.n;
    at = mempcpy(at, name.p, name.n);
    *at++ = (uint8_t)stated;
    *at++ = (uint8_t)(stated >> 8);
    if (len)
        memcpy(at, value.p, len);
    b->n += 3 + name.n + len;
}

struct wire_bin extras_built(const struct extras_builder *b)
{
    return b->overflowed || !b->n ? (struct wire_bin){} : (struct wire_bin){b->bytes, b->n};
}

/* Takes the next entry off *@rest. If it returns false, *@rest is empty unless it is malformed. */
static bool next(struct wire_bin *rest, struct extra *ret)
{
    const uint32_t head = rest->n ? 3u + rest->p[0] : UINT32_MAX;
    uint32_t stated, len;

    if (rest->n < head)
        return false;
    stated = rest->p[head - 2] | (uint32_t)rest->p[head - 1] << 8;
    len = stated == OMITTED ? 0 : stated;
    if (rest->n - head < len)
        return false;
    *ret = (struct extra){{(const char *)rest->p + 1, rest->p[0]}, {rest->p + head, len}, stated == OMITTED};
    *rest = (struct wire_bin){rest->p + head + len, rest->n - head - len};
    return true;
}

static bool are_complete(const struct attr *a)
{
    struct wire_bin rest = a->extras;
    uint32_t names = 0;

    for (struct extra e; next(&rest, &e);)
        names += e.name.n > 0;
    return rest.n == 0 && a->extras.n <= EXTRAS_MAX && names == a->xattrs;
}

enum extra_state extras_find(const struct attr *a, const char *name, struct wire_bin *ret_value)
{
    struct wire_bin rest = a->extras;

    if (!are_complete(a))
        return EXTRA_UNKNOWN;
    for (struct extra e; next(&rest, &e);) {
        if (e.name.n != strlen(name) || memcmp(e.name.p, name, e.name.n) != 0)
            continue;
        if (ret_value && !e.omitted)
            *ret_value = e.value;
        return e.omitted ? EXTRA_UNKNOWN : EXTRA_PRESENT;
    }
    return *name ? EXTRA_ABSENT : EXTRA_UNKNOWN;
}

int extras_list(const struct attr *a, char out[EXTRAS_MAX])
{
    struct wire_bin rest = a->extras;
    char *at = out;

    if (!are_complete(a))
        return -TC_E_NODATA;
    for (struct extra e; next(&rest, &e);) {
        if (e.name.n == 0)
            continue;
        at = mempcpy(at, e.name.p, e.name.n);
        *at++ = '\0';
    }
    return (int)(at - out);
}

uint32_t extras_inherit(struct extras_builder *b, struct wire_bin default_acl, uint32_t *mode)
{
    uint8_t access[EXTRAS_MAX];
    bool stored;

    ASSERT(default_acl.n <= sizeof(access));
    memcpy(access, default_acl.p, default_acl.n);
    stored = acl_inherit(access, default_acl.n, mode);
    if (stored)
        extras_add(b, wire_str_of(ACL_ACCESS), (struct wire_bin){access, default_acl.n});
    if (S_ISDIR(*mode))
        extras_add(b, wire_str_of(ACL_DEFAULT), default_acl);
    return (uint32_t)stored + S_ISDIR(*mode);
}

void extras_chmod(struct extras_builder *b, const struct attr *a, uint32_t mode)
{
    struct wire_bin acl;
    const bool has_acl = extras_find(a, ACL_ACCESS, &acl) == EXTRA_PRESENT;

    b->n = 0;
    if (!a->extras.n || !are_complete(a) || (has_acl && acl_check(acl) < 0))
        return;
    b->n = a->extras.n;
    memcpy(b->bytes, a->extras.p, b->n);
    if (has_acl)
        acl_chmod(b->bytes + (acl.p - a->extras.p), acl.n, mode);
}
