/* SPDX-License-Identifier: Apache-2.0 */
/* Randomized tests add this offset to their fixed seeds, so that `tools/soak --unit` can give them new ones with TC_SEED_OFFSET. */
#pragma once

#include <stdint.h>
#include <stdlib.h>

static inline uint64_t seed_offset(void)
{
    const char *text = getenv("TC_SEED_OFFSET");

    return text ? strtoull(text, NULL, 10) : 0;
}
