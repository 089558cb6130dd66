/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Replaces kv_rocks.c and kv_rocks_source.c in a build for clients, which has no RocksDB. The command is linked with parts of the servers
 * that refer to these functions, but it refuses every subcommand that would call them (`on_server` in cli/dispatch/command.h).
 */
#include "common/store/kv_salvage.h"

#define NO_ROCKSDB() ASSERT(!"this build has no RocksDB")

struct kv_options kv_options_within(struct kv_budget budget, struct vfs *vfs)
{
    return (struct kv_options){.cache_bytes = budget.cache, .vfs = vfs};
}

int kv_open_rocks(const char *path, const struct kv_options *opt, struct kv **ret_kv)
{
    (void)path, (void)opt, (void)ret_kv;
    NO_ROCKSDB();
    return -TC_E_OPNOTSUPP;
}

int kv_source_open_rocks(const char *path, struct kv_source **ret_source)
{
    (void)path, (void)ret_source;
    NO_ROCKSDB();
    return -TC_E_OPNOTSUPP;
}
