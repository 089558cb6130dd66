/* SPDX-License-Identifier: Apache-2.0 */
/* Audits the digest of every placement group on every running storage node, and compares the nodes with each other. */
#include "sim/checks/check_digests.h"

#include "sim/checks/digest_audit.h"

void check_digests(struct cluster *c)
{
    for (uint32_t pg = 0; pg < c->opt.pg_count; pg++) {
        struct digest_audit audits[STORES_MAX] = {0};

        for (unsigned i = 0; i < c->opt.n_store; i++) {
            if (c->stores[i].server)
                audits[i] = digest_audit(storage_server_chunks(c->stores[i].server), pg);
            if (audits[i].wrong)
                cluster_fail(c, "the digest of placement group %u on storage node %u does not match its chunks", pg, c->stores[i].id);
            for (unsigned k = 0; k < i && audits[i].digest; k++) {
                if (audits[k].digest == audits[i].digest && audits[k].listing != audits[i].listing)
                    cluster_fail(c, "storage nodes %u and %u have the same digest of placement group %u, but different chunks",
                                 c->stores[k].id, c->stores[i].id, pg);
            }
        }
    }
}
