/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A point-in-time view of the metadata database, for backups and dumps. Each read fetches the next piece of rows on a worker thread, while
 * the server keeps applying log entries, and passes it to a callback on the event loop. The view may be closed during a read.
 */
#pragma once

#include "common/env/env.h"
#include "common/store/kv.h"
#include "common/wire/schema.h"

struct db_view;

/* @piece has `rows`, `count` and `next`, which are borrowed for the call. The callback may read on or close the view. */
typedef void db_view_fn(void *arg, int status, const struct dump_res *piece);

struct db_view *db_view_open(struct env *env, struct env_queue *jobs, struct kv *kv, db_view_fn *fn, void *arg);
/* Reads the rows from the key @from on, or from the start if it is empty. Only one read may be in flight. */
void db_view_read(struct db_view *v, struct wire_bin from);
/* No callback follows, and the database may be closed. */
void db_view_close(struct db_view *v);
