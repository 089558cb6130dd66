/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets the in-memory database fail as RocksDB does when one of its blocks is corrupt. The database still opens, but a lookup of a *bad* row
 * fails with DAMAGED, an iterator stops there with that error, and kv_check() reports it. A row is bad if it has a special value, so it
 * stays bad across restarts until it is overwritten or deleted.
 */
#pragma once

#include "common/store/kv.h"

/* Call this for each database that kv_open_mem() has opened. */
void kv_faults_install(struct kv *kv);
/* The value that makes a row bad. */
struct slice kv_faults_bad_value(void);
/* While @on is set, bad rows can be read like any others. */
void kv_faults_bypass(bool on);
