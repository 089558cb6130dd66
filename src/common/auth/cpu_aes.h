/* SPDX-License-Identifier: Apache-2.0 */
/* Detects CPUs without AES instructions. AES-GCM is the only cipher, so encryption works on them but limits the throughput. */
#pragma once

#include <stdbool.h>

#define CPU_AES_WARNING                                                                                                               \
    "this CPU has no AES instructions, so encrypted traffic will be slow; in a virtual machine, choose a CPU model that has them"

/* Returns false on architectures other than amd64 and arm64, where it cannot tell. */
bool cpu_aes_missing(void);
