/* SPDX-License-Identifier: Apache-2.0 */
/* Interprets names, sizes, capabilities and the parameters of a StorageClass (see arguments.h). */
#include "csi/controller/arguments.h"

#include <sodium.h>
#include <stdio.h>
#include <string.h>

#include "common/base/log.h"
#include "common/base/units.h"
#include "common/wire/classes.h"
#include "common/wire/schema.h"
#include "csi/capability.h"
#include "csi/ids.h"

#define METADATA_PREFIX "csi.storage.k8s.io/"
#define HASHED_PREFIX "sha256-"

bool parameter_is_metadata(const char *key)
{
    return strncmp(key, METADATA_PREFIX, strlen(METADATA_PREFIX)) == 0;
}

static const char *accept_if(bool valid, const char *key, const char *value, const char *expected)
{
    return valid ? NULL : tc_asprintf("invalid parameter %s=%s: expected %s", key, value, expected);
}

static bool take(struct parsed parsed, uint64_t max, uint64_t *out)
{
    *out = parsed.value;
    return !parsed.error && parsed.value <= max;
}

const char *parameter_parse(struct parameters *out, const char *key, const char *value)
{
    if (strcmp(key, "uid") == 0 || strcmp(key, "gid") == 0)
        return accept_if(take(parse_number(value), UINT32_MAX - 1, *key == 'u' ? &out->uid : &out->gid), key, value, "a numeric ID");
    if (strcmp(key, "mode") == 0) {
        bool octal = strlen(value) >= 3 && !value[strspn(value, "01234567")];

        out->mode = strtoull(value, NULL, 8);
        return accept_if(octal && out->mode <= 07777, key, value, "an octal mode such as 0770");
    }
    if (strcmp(key, "trash") == 0) {
        struct parsed duration = parse_duration(strcmp(value, "off") == 0 ? "0s" : value, NS_PER_S);
        bool clear = !duration.ambiguous || strcasestr(value, "mo"); /* The length of a month is no reason to refuse it. */
        bool good = take(duration, TRASH_KEEP_MAX, &out->trash_s) && clear;
        char note[DURATION_NOTE];

        if (good && duration_note("trash=", value, duration, NS_PER_S, note))
            LOG_WARN("csi", "a parameter may not be interpreted as intended", "note=\"%s\"", note);
        return accept_if(good, key, value, "off, or a duration of at most 366 days such as 30min, 12h or 6months");
    }
    if (strcmp(key, "class") == 0) {
        out->class_name = value;
        return accept_if(class_name_valid(wire_str_of(value)), key, value, "a name from `tercet class list`");
    }
    if (strcmp(key, METADATA_PREFIX "pvc/namespace") == 0)
        out->claim_namespace = value;
    if (strcmp(key, METADATA_PREFIX "pvc/name") == 0)
        out->claim_name = value;
    return parameter_is_metadata(key) ? NULL : tc_asprintf("unknown parameter %s: expected uid, gid, mode, trash or class", key);
}

bool claim_is_valid(const char *claim)
{
    int name = 0, end = 0;

    (void)sscanf(claim, "%*63[a-z0-9-]/%n%*253[a-z0-9.-]%n", &name, &end);
    return end && !claim[end] && claim[name] != '.';
}

const char *capabilities_problem(Csi__V1__VolumeCapability *const *capabilities, size_t n)
{
    const char *problem = NULL;

    for (size_t i = 0; i < n && !problem; i++)
        problem = capability_problem(capabilities[i]);
    return problem;
}

int size_range_parse(struct call *call, const Csi__V1__CapacityRange *range, struct size_range *ret)
{
    struct size_range sizes = {range ? range->required_bytes : 0, range && range->limit_bytes ? range->limit_bytes : INT64_MAX};

    if (sizes.min < 0 || sizes.max < 0)
        return call_fail(call, GRPC_INVALID_ARGUMENT, "capacity_range must not be negative");
    if (sizes.min > sizes.max)
        return call_fail(call, GRPC_OUT_OF_RANGE, "required_bytes is greater than limit_bytes");
    *ret = sizes;
    return 0;
}

/* The specification allows tabs and line breaks. In UTF-8, the control characters from U+0080 to U+009F begin with 0xc2. */
int name_check(struct call *call, const char *name)
{
    for (const unsigned char *c = (const unsigned char *)name; *c; c++) {
        if ((*c < ' ' && !strchr("\t\n\r", *c)) || *c == 0x7f || (*c == 0xc2 && c[1] <= 0x9f))
            return call_fail(call, GRPC_INVALID_ARGUMENT, "name must not contain control characters");
    }
    return *name ? 0 : call_fail(call, GRPC_INVALID_ARGUMENT, "name is required");
}

char *id_of_name(const char *name)
{
    unsigned char hash[crypto_hash_sha256_BYTES];
    char hex[2 * sizeof hash + 1];

    if (id_is_valid(name) && strlen(name) < CSI_ID_MAX && strncmp(name, HASHED_PREFIX, strlen(HASHED_PREFIX)) != 0)
        return tc_strdup(name);
    (void)crypto_hash_sha256(hash, (const unsigned char *)name, strlen(name));
    return tc_asprintf(HASHED_PREFIX "%s", sodium_bin2hex(hex, sizeof hex, hash, sizeof hash));
}
