/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tercet damaged accept: repairs unconfirmed ranges from the replica that has survived (PROTOCOL 4.13).
 *
 *   search ──► plan ──(--yes)──► ACCEPT_CHUNKS to every node ──► search ──► check the planned ranges
 *                                     ▲                            │
 *                                     └── some remain unconfirmed ─┘
 *
 * A node repairs a chunk in all generations, so the plan has every name that shares a selected chunk. The request is repeated only while
 * no chunk has more unconfirmed data, or more holes, than the plan showed.
 */
#include <inttypes.h>
#include <stdio.h>

#include "cli/cluster/cmd_damaged.h"
#include "common/wire/messages/accept.h"

#define PAUSE_MS_MIN 250u
#define PAUSE_MS_MAX 8000u /* The pause doubles while there is no progress, and the command gives up after this one. */

struct target {
    bool selected;
    uint64_t planned[2], left[2]; /* unconfirmed bytes under all names: of data, and of holes */
};

struct acceptance {
    struct context *c;
    struct damaged first, latest;
    struct target *targets; /* for each of first.chunks */
    struct damage_report plan;
    uint64_t others; /* selected chunks without an unconfirmed range */
    struct status_pool pool;
};

/* The part of an unconfirmed range that lies in one chunk. */
struct piece {
    size_t range;
    uint64_t offset, length;
    struct target *target;
};

/* Advances @p, which starts zeroed, to the next piece of @f in a chunk of the first search. Returns false at the end. */
static bool piece_next(const struct acceptance *a, const struct damaged_file *f, struct piece *p)
{
    for (; p->range < f->ranges.n; p->range++) {
        const struct damaged_range *r = &f->ranges.items[p->range];

        while (r->unconfirmed && p->offset + p->length < r->offset + r->length) {
            const struct chunk_id *found;

            p->offset = MAX(p->offset + p->length, r->offset);
            p->length = MIN(r->offset + r->length - p->offset, DATA_CHUNK_BYTES - p->offset % DATA_CHUNK_BYTES);
            found = bsearch(&(struct chunk_id){r->of_inode, (uint32_t)(p->offset / DATA_CHUNK_BYTES)}, a->first.chunks,
                            a->first.report.corrupt_chunks, sizeof(*found), chunk_id_cmp);
            if (found) {
                p->target = &a->targets[found - a->first.chunks];
                return true;
            }
        }
    }
    return false;
}

int damaged_search_all_nodes(struct context *c, struct damaged *out)
{
    int status = damaged_search(c, out);

    if (status == 0 && out->report.unanswered_nodes.n)
        return cli_fail(c->cli, FAIL_UNREACHABLE, "storage node %" PRIu64 " is down, unreachable or of an older version, and may have "
                        "newer data; start or upgrade it, or replace its disk, and try again", out->report.unanswered_nodes.items[0]);
    if (status == 0 && out->report.nodes_with_gaps.n)
        return cli_fail(c->cli, FAIL_AGAIN, "storage node %" PRIu64 " is still identifying the entries that its index has lost; try again "
                        "when `tercet status` no longer reports that", out->report.nodes_with_gaps.items[0]);
    return status;
}

/* ---- the plan ---- */

static int select_path(struct acceptance *a, const char *path)
{
    size_t n = strlen(path);
    bool any = false;

    while (n && path[n - 1] == '/')
        n--;
    STATUS_FOREACH(f, a->first.report.files) {
        if (!*path || strncmp(f->path, path, n) != 0 || (f->path[n] && f->path[n] != '/'))
            continue;
        for (struct piece p = {0}; piece_next(a, f, &p);)
            any = p.target->selected = true;
    }
    if (!any)
        return cli_fail(a->c->cli, FAIL_NOT_FOUND, "%s has no unconfirmed range; give a path as `tercet damaged` prints it, without the "
                        "mount point", cli_quote(path));
    return 0;
}

static void plan_file(struct acceptance *a, const struct damaged_file *f)
{
    struct damaged_file planned = {.path = f->path, .snapshot = f->snapshot, .in_trash = f->in_trash, .inode = f->inode, .size = f->size,
                                   .version = f->version};
    struct damaged_range *last = NULL;

    for (struct piece p = {0}; piece_next(a, f, &p);) {
        const struct damaged_range *r = &f->ranges.items[p.range];

        if (!p.target->selected)
            continue;
        if (!last || p.offset == r->offset || last->offset + last->length != p.offset) {
            last = STATUS_APPEND(&a->pool, planned.ranges);
            *last = *r;
            last->offset = p.offset;
        }
        last->length = p.offset + p.length - last->offset;
        planned.unconfirmed_bytes += p.length;
        p.target->planned[r->hole] += p.length;
    }
    if (f->gap_length) {
        STATUS_SET(&planned, gap_offset, f->gap_offset);
        STATUS_SET(&planned, gap_length, f->gap_length);
    }
    if (last)
        *STATUS_APPEND(&a->pool, a->plan.files) = planned;
}

static int plan_make(struct acceptance *a)
{
    const struct cli *cli = a->c->cli;
    const struct damage_report *found = &a->first.report;
    int status = 0;

    a->targets = tc_calloc(found->corrupt_chunks + 1, sizeof(*a->targets));
    for (int i = 0; i < cli->n_args && status == 0; i++)
        status = select_path(a, cli->args[i]);
    for (size_t i = 0; i < found->corrupt_chunks && !cli->n_args; i++)
        a->targets[i].selected = true;
    STATUS_FOREACH(f, found->files)
        plan_file(a, f);
    /* A chunk without an unconfirmed range can hold up a transition too, but only a complete list shows that it has none. */
    for (struct target *t = a->targets; t < a->targets + found->corrupt_chunks; t++) {
        if (t->selected && !t->planned[0] && !t->planned[1]) {
            t->selected = found->complete;
            a->others += t->selected;
        }
        a->plan.corrupt_chunks += t->selected;
    }
    a->plan.truncated = found->truncated;
    a->plan.complete = found->complete;
    return status;
}

static void plan_print(const struct acceptance *a)
{
    uint64_t holes = 0;
    bool gaps = false;
    char size[16];

    for (size_t i = 0; i < a->first.report.corrupt_chunks; i++)
        holes += a->targets[i].planned[1];
    STATUS_FOREACH(f, a->plan.files) {
        damaged_print_file(f);
        gaps = gaps || f->gap_length;
    }
    if (a->plan.files.n)
        printf("\nThese ranges will be repaired from the surviving replica; files that share a chunk are repaired together. If that\n"
               "replica missed a write, they will contain older data. This cannot be undone.\n");
    if (holes)
        printf("The replica has no data for %s of them, which will read as zeros, or in a clone as the data of its source.\n",
               format_bytes(holes, size));
    if (gaps)
        printf("The holes that are not listed individually will read as zeros too.\n");
    STATUS_FOREACH(n, storage_query_leader(&a->first.verify.c.d)->nodes) { /* PROTOCOL 6.12 */
        if (n->kept_chunks && a->plan.files.n)
            printf("Storage node %u keeps former replicas, which are not consulted and may be deleted after the repair.\n", n->node);
    }
    if (a->others)
        printf("%" PRIu64 " corrupt chunk%s without an unconfirmed range will be repaired as far as possible, which changes no file.\n",
               a->others, plural(a->others));
    if (a->plan.truncated)
        printf("There is too much damage to list it all. Further ranges in the same chunks may be affected, and may become zeros.\n");
    else if (!a->plan.corrupt_chunks)
        printf("There is nothing to accept.\n");
    (void)fflush(stdout);
}

/* ---- carrying it out ---- */

static int send_to_nodes(struct context *c, struct storage_query *query, const struct accept_chunks_req *body)
{
    for (const struct map_store *s = query->map->stores; s < query->map->stores + query->map->n_stores; s++) {
        int r = map_store_there(query->map, s->store) ? storage_query_call(query, s, MSG_ACCEPT_CHUNKS, body, NULL) : 0;

        if (r == -TC_E_BAD_MESSAGE)
            return cli_fail(c->cli, FAIL_TOO_OLD, "storage node %u runs an older version; upgrade it and try again", s->node);
        if (r < 0)
            return cli_fail(c->cli, failure_of(r), "cannot start the repair on storage node %u: %s", s->node, tc_strerror(r));
    }
    return 0;
}

static int send_selected(struct acceptance *a)
{
    struct chunk_id chunks[ACCEPT_CHUNKS_MAX];
    int status = 0;

    for (size_t i = 0; i < a->first.report.corrupt_chunks && status == 0;) {
        struct accept_chunks_req req = {.chunks.items = chunks};

        for (; i < a->first.report.corrupt_chunks && req.chunks.n < ACCEPT_CHUNKS_MAX; i++) {
            if (a->targets[i].selected)
                chunks[req.chunks.n++] = a->first.chunks[i];
        }
        status = send_to_nodes(a->c, &a->first.verify.c.d, &req);
    }
    return status;
}

/* Searches again, and adds the bytes of the selected chunks that are still unconfirmed to *@out. */
static int count_left(struct acceptance *a, uint64_t *out)
{
    int status;

    damaged_fini(&a->latest);
    memset(&a->latest, 0, sizeof a->latest);
    status = damaged_search_all_nodes(a->c, &a->latest);
    for (size_t i = 0; i < a->first.report.corrupt_chunks; i++)
        a->targets[i].left[0] = a->targets[i].left[1] = 0;
    STATUS_FOREACH(f, a->latest.report.files) {
        for (struct piece p = {0}; status == 0 && piece_next(a, f, &p);) {
            bool hole = f->ranges.items[p.range].hole;

            if (!p.target->selected)
                continue;
            *out += p.length;
            p.target->left[hole] += p.length;
            if (p.target->left[hole] > p.target->planned[hole])
                status = cli_fail(a->c->cli, FAIL_AGAIN, "%s has damage that the plan did not show; run the command again for a new plan",
                                  cli_quote(f->path));
        }
    }
    return status;
}

static bool ranges_overlap(const struct damaged_file *x, const struct damaged_file *y)
{
    STATUS_FOREACH(r, x->ranges) {
        STATUS_FOREACH(s, y->ranges) {
            if (r->offset < s->offset + s->length && s->offset < r->offset + r->length)
                return true;
        }
    }
    return false;
}

/* The surviving replica may have turned out to be corrupt, and a clone's hole may have exposed damage in its source. */
static int check_readable(const struct acceptance *a)
{
    STATUS_FOREACH(now, a->latest.report.files) {
        STATUS_FOREACH(f, a->plan.files) {
            if (f->inode == now->inode && strcmp(f->path, now->path) == 0 && ranges_overlap(f, now))
                return cli_fail(a->c->cli, FAIL_CORRUPT, "part of %s is still unreadable, because the repair found more corruption; see "
                                "`tercet damaged`", cli_quote(f->path));
        }
    }
    if (!a->latest.report.complete || (!a->plan.complete && !a->c->cli->n_args))
        return cli_fail(a->c->cli, FAIL_INCOMPLETE, "there is too much damage to check it all at once; see `tercet damaged` for the rest");
    return 0;
}

static int carry_out(struct acceptance *a)
{
    uint64_t pause_ms = PAUSE_MS_MIN, least = UINT64_MAX, left = 0;
    char size[16];
    int status = send_to_nodes(a->c, &a->first.verify.c.d, &(struct accept_chunks_req){0}); /* Nothing changes unless all nodes obey. */

    while (status == 0 && pause_ms <= PAUSE_MS_MAX) {
        uint64_t work;

        status = send_selected(a);
        if (status != 0)
            break;
        (void)fiber_sleep_ms(a->c->f, pause_ms);
        left = 0;
        status = count_left(a, &left);
        work = left + a->latest.report.corrupt_chunks;
        if (status == 0 && !left && (!a->others || !work || work >= least))
            return check_readable(a);
        pause_ms *= work < least ? 1 : 2;
        least = MIN(least, work);
    }
    if (status != 0)
        return status;
    return cli_fail(a->c->cli, FAIL_INCOMPLETE, "%s could not be repaired; stop any program that writes to these files, check `tercet "
                    "status` and the logs of the storage nodes, and try again", format_bytes(left, size));
}

static void result_print(const struct acceptance *a)
{
    uint64_t corrupt = a->latest.report.corrupt_chunks;

    if (a->plan.files.n)
        printf("The accepted ranges of %zu file%s are readable again. Check their contents.\n", a->plan.files.n, plural(a->plan.files.n));
    if (corrupt)
        printf("%" PRIu64 " chunk%s a corrupt replica; see `tercet damaged`.\n", corrupt, corrupt == 1 ? " still has" : "s still have");
    else
        printf("No corrupt chunks remain.\n");
}

int damaged_accept(struct context *c, bool confirmed)
{
    struct acceptance *a = tc_calloc(1, sizeof(*a));
    int status = damaged_search_all_nodes(c, &a->first);

    a->c = c;
    if (status == 0)
        status = plan_make(a);
    if (status == 0 && c->json)
        json_print(status_write(damage_report_schema(), &a->plan, STATUS_ALWAYS));
    else if (status == 0)
        plan_print(a);
    if (status == 0 && (a->plan.corrupt_chunks || a->plan.truncated)) {
        status = confirmed ? carry_out(a) : cli_fail(c->cli, FAIL_UNCONFIRMED, "nothing was changed. To proceed, add --yes");
        if (status == 0 && !c->json)
            result_print(a);
    }
    status_pool_fini(&a->pool);
    damaged_fini(&a->first);
    damaged_fini(&a->latest);
    free(a->targets);
    free(a);
    return status;
}
