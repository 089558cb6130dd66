/* SPDX-License-Identifier: Apache-2.0 */
/* MOVE, which is one rename even for a whole directory, and the steps that it shares with COPY (copy.c). */
#include "gateway/files/transfer.h"

#include <string.h>
#include <strings.h>

#include "gateway/http/destination.h"

static int read_headers(struct transfer *t)
{
    struct exchange *x = t->rq->x;
    const char *overwrite = exchange_header(x, "Overwrite"), *depth = exchange_header(x, "Depth");
    const char *text = exchange_header(x, "Destination"), *why = "it is missing";
    struct path *to = files_own_path(t->rq->f, (struct path){0});
    enum destination is = text ? destination_parse(text, exchange_header(x, "Host"), to, &why) : DESTINATION_BAD;

    t->to_path = to;
    t->keeps = overwrite && strcasecmp(overwrite, "F") == 0;
    t->move.overwrite = overwrite && strcasecmp(overwrite, "T") == 0;
    if (overwrite && !t->keeps && !t->move.overwrite)
        return exchange_error(x, 400, "bad_overwrite", "send Overwrite: T or Overwrite: F", "the Overwrite header must be T or F");
    if (depth && strcasecmp(depth, "infinity") != 0 && !(t->copies && strcmp(depth, "0") == 0))
        return exchange_error(x, 400, "bad_depth", "omit the header", "the Depth header must be infinity%s", t->copies ? " or 0" : "");
    if (is == DESTINATION_ELSEWHERE)
        return exchange_error(x, 502, "other_server", "give only the path, as in /files/NAME", "the destination is on %s", why);
    if (is == DESTINATION_BAD)
        return exchange_error(x, 400, "bad_destination", "send Destination: /files/PATH, with each name percent-encoded separately",
                              "invalid Destination header: %s", why);
    if (to->n == 0)
        return exchange_error(x, 403, "is_root", "add the new name to the destination", "the destination is the root directory");
    return 0;
}

static int find_source(struct transfer *t)
{
    struct pathfs_path p;
    int r = files_find(t->rq, t->from_path, 0, &p);

    if (r < 0)
        return r;
    t->move.from = pathfs_last(&p);
    if (t->copies && S_ISLNK(p.node.mode)) {
        t->move.from.dir = 0;
        r = files_find(t->rq, t->from_path, PATHFS_FOLLOW, &p);
    }
    t->source = p.node;
    t->move.from.expect = change_expects(t->rq->x, &p.node);
    return r < 0 ? r : change_check(t->rq->x, &p.node);
}

int transfer_find(struct transfer *t, const struct path *from)
{
    struct pathfs_path p;
    int r = read_headers(t);

    t->from_path = from;
    r = r < 0 ? r : find_source(t);
    if (r < 0)
        return r;
    r = files_resolve(t->rq, t->to_path, PATHFS_OPTIONAL, &p);
    if (r == -TC_E_NOENT)
        return exchange_error(t->rq->x, 409, "no_parent", "create the directory first", "the destination directory does not exist");
    if (r < 0)
        return r;
    t->to_dir = *pathfs_parent(&p);
    t->move.to = pathfs_last(&p);
    t->move.target = p.node;
    t->move.top = p.dirs[0].ino;
    t->move.user = files_user(t->rq);
    return transfer_check(t);
}

int transfer_check(const struct transfer *t)
{
    const struct pathfs_move *m = &t->move;
    struct exchange *x = t->rq->x;

    if (t->to_path->dir && !S_ISDIR(t->source.mode))
        return exchange_error(x, 409, "not_directory", "add the new file name to the Destination header",
                              "the destination ends with a slash, but the source is not a directory");
    if (!m->target.ino)
        return 0;
    if ((t->copies && m->target.ino == t->source.ino) || (m->to.dir == m->from.dir && strcmp(m->to.name, m->from.name) == 0))
        return exchange_error(x, 403, "same", "choose another destination", "the source and the destination are the same");
    if (path_is_above(t->to_path, t->from_path))
        return exchange_error(x, 403, "above", "choose another destination",
                              "the destination cannot be replaced because it contains the source");
    if (t->keeps)
        return exchange_error(x, 412, "exists", "choose another name, or send Overwrite: T", "the destination already exists");
    if (S_ISDIR(m->target.mode) && !m->overwrite)
        return exchange_error(x, 409, "is_directory",
                              "add the new name to the destination, or send Overwrite: T to replace the whole directory",
                              "the destination is an existing directory");
    return 0;
}

int transfer_respond(const struct transfer *t, int status)
{
    struct exchange *x = t->rq->x;

    if (exchange_status(x))
        return status;
    if (status == 0)
        exchange_empty(x, t->move.replaced ? 204 : 201);
    else if (t->move.partly)
        return files_partly_deleted(x, "the old destination", status);
    else if (t->move.lost)
        return exchange_error(x, 409, "destination_deleted", "repeat the request, or restore the old destination with ?restore",
                              "the old destination was deleted, but could not be replaced: %s", tc_strerror(status));
    else if (t->move.unprotected)
        return exchange_error(x, 409, "not_versioned", "upload it again, or lock it with tercet lock file",
                              "the file has its new name, but it is not a version yet and has no retention: %s", tc_strerror(status));
    else if (status == -TC_E_MLINK && S_ISREG(t->source.mode))
        return exchange_error(x, 409, "too_many", "copy the file instead",
                              "the file has other hard links, perhaps in the trash, so a bucket or a quota refuses it");
    else if (status == -TC_E_INVAL)
        return exchange_error(x, 403, "inside", "choose another destination", "a directory cannot be moved into itself");
    return status;
}

/* If both are names of one file, a rename would leave both. CHANGED means that another client renamed it between the two lookups. */
static int move_once(struct transfer *t)
{
    struct pathfs_name source = {.dir = t->move.from.dir, .name = t->move.from.name, .expect = node_expected(&t->source)};
    int r = -TC_E_CHANGED;

    if (t->move.target.ino == t->source.ino) {
        t->move.replaced = true;
        r = pathfs_unlink(t->rq->f, source, false, t->move.user);
    }
    return r == -TC_E_CHANGED ? pathfs_move(t->rq->f, &t->move) : r;
}

int files_move(struct request *rq, const struct path *path)
{
    struct transfer t = {.rq = rq};
    int r = transfer_find(&t, path);

    while (r == 0 && (r = move_once(&t)) == PATHFS_MOVE_AGAIN)
        r = transfer_check(&t);
    return transfer_respond(&t, r);
}
