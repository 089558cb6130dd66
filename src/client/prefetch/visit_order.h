/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Recognizes the order in which a program visits the entries of a large directory, and predicts the next ones from the cached listing.
 * grep and tar follow the listing, cp sorts by inode number, and ls, rsync and the shell sort by name. A prediction is only a hint, and
 * may name inodes that have left the directory.
 */
#pragma once

#include "client/inodes/inodes.h"

/* A program visits @i in @d. The previous entry of that kind had the cookie @previous. */
void visit_order_note(struct tc_client *c, struct inode *d, enum entry_kind kind, uint64_t previous, const struct inode *i);
/* Returns the prediction, or NULL if the last visits followed no order. */
struct visit_order *visit_order_of(struct tc_client *c, const struct inode *d, enum entry_kind kind);
void visit_orders_drop(struct tc_client *c);
