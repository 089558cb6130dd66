/* SPDX-License-Identifier: Apache-2.0 */
/* The names in a storage node's data directory that both the node and the commands know. */
#pragma once

#define DAMAGED_MARK "damaged"         /* It makes the node quarantine its files at the next start. */
#define DISK_ERROR_MARK "disk-error"   /* The disk has failed. */
#define INDEX_SALVAGE_DIR "kv-corrupt" /* the old index, next to the new one while it is being salvaged */
