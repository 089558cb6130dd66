/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Implements unsaved.h. A request that has been sent but not answered counts as lost, although the servers may have applied it. Files are
 * identified by inode number, because the client caches no names during an outage.
 */
#include "client/unsaved.h"

#include <stdio.h>

#include "client/inodes/discards.h"
#include "client/writeback/writeback_internal.h"
#include "common/base/log.h"

#define LISTED_MAX 1000 /* A large cache must not flood the log. */

/* Unlike LOG_ERR(), this is not rate-limited. */
#define LOG_EACH(msg, ...) log_write(&(struct log_site){0}, LOG_LEVEL_ERR, "client", msg, " " __VA_ARGS__)

static void log_operation(const struct writeback_record *r)
{
    const struct wire_schema *schema = msg_find(r->type)->request;
    void *request = tc_calloc(1, schema->size);
    struct wire_arena arena = {0};
    char *text = NULL;
    size_t len = 0;
    FILE *f = open_memstream(&text, &len);

    ASSERT(f);
    if (wire_decode((struct slice){r->body, r->len}, schema, &arena, request) == 0)
        wire_print(f, schema, request);
    (void)fclose(f);
    LOG_EACH("a metadata operation was lost", "op=%s ino=%lu %s", msg_name(r->type), (unsigned long)r->ino, text);
    wire_arena_fini(&arena);
    free(request);
    free(text);
}

static uint64_t report_operations(const struct writeback *s)
{
    const struct writeback_record *r;
    uint64_t n = 0;

    for (uint64_t at = s->log->from; (r = writeback_record_next(s, &at, s->log->to)); at += r->size) {
        if (r->type != STREAM_OP_END && n++ < LISTED_MAX)
            log_operation(r);
    }
    return n;
}

void unsaved_add(struct tc_client *c, uint64_t ino)
{
    inode_get(c, ino)->mapped++;
}

uint64_t tc_unsaved(const struct tc_client *c)
{
    return c->dirty_bytes + c->flight_bytes + (c->mapped || c->loss.saved || !writeback_idle(c) ? 1 : 0);
}

bool unsaved_exists(const struct tc_client *c)
{
    const struct inode *i = c->x_list;

    if (tc_unsaved(c))
        return true;
    while (i && !inode_unsaved(i))
        i = i->x_next;
    return i != NULL;
}

bool unsaved_is_arriving(const struct tc_client *c)
{
    for (const struct inode *i = c->inodes; i; i = i->hh.next) {
        if (i->outside.discarding)
            return true;
    }
    return c->mapped > 0;
}

struct unsaved unsaved_report(struct tc_client *c)
{
    struct unsaved total = {.operations = c->writeback ? report_operations(c->writeback) : 0};
    struct inode *i, *tmp;

    HASH_ITER(hh, c->inodes, i, tmp)
    {
        if ((inode_unsaved(i) || i->mapped > 0) && total.files++ < LISTED_MAX)
            LOG_EACH("buffered writes to a file were lost", "ino=%lu", (unsigned long)i->ino);
    }
    return total;
}

uint64_t unsaved_discarded(const struct tc_client *c)
{
    return c->stats.errors;
}

uint64_t unsaved_untold(const struct tc_client *c)
{
    return discards_count(c);
}

bool unsaved_has_untold_loss(const struct tc_client *c)
{
    return discards_count(c) > 0 || (c->writeback && c->writeback->lost.unreported);
}

void unsaved_flush_unheard(struct tc_file *f)
{
    if (!f->told_discard)
        return;
    discards_add(f->ino, f->told_discard);
    f->ino->unheard = f->told_discard;
    f->told_discard = 0;
}
