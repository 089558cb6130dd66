/* SPDX-License-Identifier: Apache-2.0 */
/* Checks that the digests with which replicas compare their placement groups hide no difference between them (PROTOCOL 6.6). */
#pragma once

#include "sim/cluster.h"

/* Fails the run unless every digest matches its node's listing, and nodes with equal digests have equal listings. */
void check_digests(struct cluster *c);
