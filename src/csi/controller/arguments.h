/* SPDX-License-Identifier: Apache-2.0 */
/* Interprets the arguments that several of the controller's calls share. Nothing here touches the filesystem. */
#pragma once

#include "csi/server/call.h"

/* The parameters of a StorageClass. */
struct parameters {
    uint64_t uid, gid, mode;
    uint64_t trash_s; /* the retention, or TRASH_INHERITED */
    const char *class_name; /* the storage class, or NULL to inherit it */
    const char *claim_namespace, *claim_name; /* NULL unless the provisioner has added them */
};
#define TRASH_INHERITED UINT64_MAX
#define PARAMETERS_DEFAULT {.mode = 0777, .trash_s = TRASH_INHERITED}

/* Whether Kubernetes itself adds this key to the parameters, to describe the claim. */
bool parameter_is_metadata(const char *key);
/* Returns why the parameter is refused, or NULL. */
const char *parameter_parse(struct parameters *out, const char *key, const char *value);

/* Whether @claim is "NAMESPACE/NAME" with names that Kubernetes allows, which makes it safe in a path. */
bool claim_is_valid(const char *claim);

/* protobuf-c gives the entries of every map a type of their own. Sets @problem to why the parameters of @request are refused, or NULL. */
#define PARAMETERS_PARSE(request, out, problem)                                                                 \
    do {                                                                                                        \
        (problem) = NULL;                                                                                       \
        for (size_t i_ = 0; i_ < (request)->n_parameters && !(problem); i_++)                                   \
            (problem) = parameter_parse(out, (request)->parameters[i_]->key, (request)->parameters[i_]->value); \
    } while (0)

/* Returns why one of the capabilities is unsupported, or NULL. */
const char *capabilities_problem(Csi__V1__VolumeCapability *const *capabilities, size_t n);

/* The sizes in bytes that a request accepts. */
struct size_range {
    int64_t min, max;
};
/* Returns 0, or -1 after failing the call. @range may be NULL. */
TC_MUST_CHECK int size_range_parse(struct call *call, const Csi__V1__CapacityRange *range, struct size_range *ret);

/* Returns 0, or -1 after failing the call because the name of a new volume or snapshot is empty or has a control character. */
TC_MUST_CHECK int name_check(struct call *call, const char *name);
/* The ID of the volume or snapshot with this name: the name itself, unless it is unfit for a file name or has the maximum length. */
char *id_of_name(const char *name);
