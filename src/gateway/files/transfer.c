/* SPDX-License-Identifier: Apache-2.0 */
#include "gateway/files/transfer.h"

#include <string.h>
#include <strings.h>
#include <sys/stat.h>

#include "gateway/http/destination.h"

#define RACES_MAX 32    /* attempts to take a name that other clients keep creating and deleting */
#define UNDO_SECONDS 60 /* for which a replaced tree can be restored after a failed rename, even where the trash is off */

/* May what has the destination's name be replaced? Else it is answered, if somebody waits. */
static bool allowed(struct transfer *t)
{
    const struct facts *from = &t->from.it, *to = &t->to.it;
    struct exchange *x = t->op.x;

    if (t->to.path.dir && !S_ISDIR(from->mode)) {
        if (x)
            exchange_error(x, 409, "not_directory", "add the new file name to the Destination header",
                           "the destination ends with a slash, but the source is not a directory");
        return false;
    }
    if (to->ino == 0)
        return true;
    if ((t->copies && to->ino == from->ino) ||
        (t->to.dir.facts.ino == t->from.dir.facts.ino && strcmp(place_name(&t->to), place_name(&t->from)) == 0)) {
        if (x)
            exchange_error(x, 403, "same", "choose another destination", "the source and the destination are the same");
        return false;
    }
    if (path_is_above(&t->to.path, &t->from.path)) {
        if (x)
            exchange_error(x, 403, "above", "choose another destination",
                           "the destination cannot be replaced because it contains the source");
        return false;
    }
    if (t->keeps || (S_ISDIR(to->mode) && !t->replaces)) {
        if (x && t->keeps)
            exchange_error(x, 412, "exists", "choose another name, or send Overwrite: T", "the destination already exists");
        else if (x)
            exchange_error(x, 409, "is_directory",
                           "add the new name to the destination, or send Overwrite: T to replace the whole directory",
                           "the destination is an existing directory");
        return false;
    }
    return true;
}

static void on_to(struct place *p, int status)
{
    struct transfer *t = container_of(p, struct transfer, to);

    if (t->op.x && status == -TC_E_NOENT)
        exchange_error(t->op.x, 409, "no_parent", "create the directory first", "the destination directory does not exist");
    else if (t->op.x && status < 0)
        exchange_failed(t->op.x, status);
    t->done(t, status == 0 && allowed(t) && t->op.x);
}

static void on_from(struct place *p, int status)
{
    struct transfer *t = container_of(p, struct transfer, from);

    if (status == 0 && p->it.ino == 0)
        status = -TC_E_NOENT;
    else if (status == 0 && p->path.dir && !S_ISDIR(p->it.mode))
        status = -TC_E_NOTDIR;
    if (t->op.x && status < 0)
        exchange_failed(t->op.x, status);
    else if (t->op.x)
        t->expect = change_expects(t->op.x, &p->it);
    if (t->op.x && status == 0 && t->copies && S_ISLNK(p->it.mode))
        place_follow(p, t->op.x);
    else if (t->op.x && status == 0 && change_allowed(t->op.x, &p->it))
        place_find(&t->to, t->op.x);
    else
        t->done(t, false);
}

/* ---- the rename ---- */

static void on_discarded(struct discard *d, int status);

static void on_restored(void *arg, int status, const void *data TC_UNUSED, size_t len TC_UNUSED)
{
    struct transfer *t = arg;

    t->lost = status < 0;
    t->renamed(t, t->status);
}

static void on_renamed(void *arg, int status)
{
    struct transfer *t = arg;
    const struct place *to = &t->to;

    /* Without Overwrite: T, the new occupant could be a reason to refuse, and a destination that was discarded would go unreported. */
    if (status == -TC_E_EXIST && (t->replaces || !t->discard.id) && t->raced++ < RACES_MAX) {
        t->replaced = true;
        place_look(&t->to);
    } else if (to->it.ino && (status == -TC_E_NOTEMPTY || status == -TC_E_ISDIR || status == -TC_E_NOTDIR)) {
        t->discard = (struct discard){.f = t->op.f, .dir = to->dir.facts.ino, .name = place_name(to), .user = t->user,
                                      .keep = UNDO_SECONDS, .done = on_discarded};
        discard_start(&t->discard);
    } else if (status < 0 && t->discard.id) {
        t->status = status;
        (void)tc_trash(t->op.f->client,
                       &(struct trash_req){.op = TRASH_RESTORE, .dir = to->dir.facts.ino, .id = t->discard.id, .to = to->dir.facts.ino,
                                           .name = wire_str_of(place_name(to))},
                       on_restored, t);
    } else {
        t->renamed(t, status);
    }
}

static void on_discarded(struct discard *d, int status)
{
    struct transfer *t = container_of(d, struct transfer, discard);

    if (status < 0 && status != -TC_E_NOENT) {
        t->renamed(t, status);
        return;
    }
    t->lost = status == 0;
    place_forget(&t->to);
    transfer_rename(t, t->source.dir, t->source.name, t->source.expect);
}

void transfer_rename(struct transfer *t, uint64_t dir, const char *name, const struct expected *expect)
{
    const struct place *to = &t->to;

    t->source.dir = dir;
    t->source.name = name;
    t->source.expect = expect;
    if (to->it.ino)
        t->replaced = true;
    (void)tc_rename_if(t->op.f->client, dir, name, to->dir.facts.ino, place_name(to), to->it.ino ? 0 : RENAME_NOREPLACE, expect, NULL,
                       DELETED_BY(t->user), on_renamed, t);
}

void transfer_answer(struct transfer *t, int status)
{
    if (status == 0)
        exchange_empty(t->op.x, t->replaced ? 204 : 201);
    else if (t->lost)
        exchange_error(t->op.x, 409, "destination_deleted", "repeat the request, or restore the old destination with ?restore",
                       "the old destination was deleted, but could not be replaced: %s", tc_strerror(status));
    else if (status == -TC_E_INVAL)
        exchange_error(t->op.x, 403, "inside", "choose another destination", "a directory cannot be moved into itself");
    else
        exchange_failed(t->op.x, status);
}

/* ---- the request ---- */

/* False: it is answered. */
static bool read_destination(struct exchange *x, struct path *ret)
{
    const char *text = exchange_header(x, "Destination"), *why = "it is missing";
    enum destination is = text ? destination_parse(text, exchange_header(x, "Host"), ret, &why) : DESTINATION_BAD;

    if (is == DESTINATION_ELSEWHERE) {
        exchange_error(x, 502, "other_server", "give only the path, as in /files/NAME", "the destination is on %s", why);
        return false;
    }
    if (is == DESTINATION_BAD) {
        exchange_error(x, 400, "bad_destination", "send Destination: /files/PATH, with each name percent-encoded separately",
                       "invalid Destination header: %s", why);
        return false;
    }
    if (ret->n > 0)
        return true;
    exchange_error(x, 403, "is_root", "add the new name to the destination", "the destination is the root directory");
    path_fini(ret);
    return false;
}

void transfer_start(struct transfer *t)
{
    const char *overwrite = exchange_header(t->op.x, "Overwrite"), *depth = exchange_header(t->op.x, "Depth");
    struct path to;

    t->keeps = overwrite && strcasecmp(overwrite, "F") == 0;
    t->replaces = overwrite && strcasecmp(overwrite, "T") == 0;
    if (overwrite && !t->keeps && !t->replaces) {
        exchange_error(t->op.x, 400, "bad_overwrite", "send Overwrite: T or Overwrite: F", "the Overwrite header must be T or F");
        return;
    }
    if (depth && strcasecmp(depth, "infinity") != 0 && !(t->copies && strcmp(depth, "0") == 0)) {
        exchange_error(t->op.x, 400, "bad_depth", "omit the header", "the Depth header must be infinity%s", t->copies ? " or 0" : "");
        return;
    }
    if (!read_destination(t->op.x, &to))
        return;
    t->user = user_ref(exchange_user(t->op.x));
    t->from = (struct place){.f = t->op.f, .path = t->op.path, .done = on_from};
    t->to = (struct place){.f = t->op.f, .path = to, .done = on_to};
    t->op.path = (struct path){0};
    place_find(&t->from, t->op.x);
}

void transfer_fini(void *state)
{
    struct transfer *t = state;

    place_drop(&t->from);
    place_drop(&t->to);
    user_unref(t->user);
}

bool transfer_cancel(void *state)
{
    struct transfer *t = state;
    struct tc_call *call = place_call(&t->from);

    if (!call)
        call = place_call(&t->to);
    if (call)
        tc_client_cancel(t->op.f->client, call);
    return call != NULL;
}
