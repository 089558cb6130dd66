/* SPDX-License-Identifier: Apache-2.0 */
#include "gateway/transfer.h"

#include <string.h>
#include <strings.h>
#include <sys/stat.h>

#include "gateway/destination.h"

/* May what has the destination's name be replaced? Else it is answered, if somebody waits. */
static bool allowed(struct transfer *t)
{
    const struct facts *from = &t->from.it, *to = &t->to.it;
    struct exchange *x = t->x;

    if (t->to.path.dir && !S_ISDIR(from->mode)) {
        if (x)
            exchange_error(x, 409, "not_directory", "write its new name behind the / of the Destination",
                           "the Destination names a directory, and this is none");
        return false;
    }
    if (to->ino == 0)
        return true;
    if ((t->copies && to->ino == from->ino) ||
        (t->to.dir.facts.ino == t->from.dir.facts.ino && strcmp(place_name(&t->to), place_name(&t->from)) == 0)) {
        if (x)
            exchange_error(x, 403, "same", "name another Destination", "source and Destination are the same");
        return false;
    }
    if (path_is_above(&t->to.path, &t->from.path)) {
        if (x)
            exchange_error(x, 403, "above", "name another Destination", "the source is in the Destination, and would be replaced with it");
        return false;
    }
    if (t->keeps || (S_ISDIR(to->mode) && !t->replaces)) {
        if (x && t->keeps)
            exchange_error(x, 412, "exists", "choose another name, or send Overwrite: T", "the Destination exists");
        else if (x)
            exchange_error(x, 409, "is_directory",
                           "write the new name behind it; Overwrite: T replaces the directory and all that is in it",
                           "the Destination is a directory");
        return false;
    }
    return true;
}

static void on_to(struct place *p, int status)
{
    struct transfer *t = container_of(p, struct transfer, to);

    if (t->x && status == -TC_E_NOENT)
        exchange_error(t->x, 409, "no_parent", "make it first, with MKCOL", "the directory of the Destination does not exist");
    else if (t->x && status < 0)
        exchange_failed(t->x, status);
    t->done(t, status == 0 && allowed(t) && t->x);
}

static void on_from(struct place *p, int status)
{
    struct transfer *t = container_of(p, struct transfer, from);

    if (status == 0 && p->it.ino == 0)
        status = -TC_E_NOENT;
    else if (status == 0 && p->path.dir && !S_ISDIR(p->it.mode))
        status = -TC_E_NOTDIR;
    if (t->x && status < 0)
        exchange_failed(t->x, status);
    else if (t->x)
        t->expect = change_expects(t->x, &p->it);
    if (t->x && status == 0 && t->copies && S_ISLNK(p->it.mode))
        place_follow(p, t->x);
    else if (t->x && status == 0 && change_allowed(t->x, &p->it))
        place_find(&t->to, t->x);
    else
        t->done(t, false);
}

void transfer_look(struct transfer *t)
{
    place_look(&t->to);
}

void transfer_failed(struct transfer *t, int status)
{
    if (status == -TC_E_INVAL)
        exchange_error(t->x, 403, "inside", "name another Destination", "a directory cannot go into itself");
    else
        exchange_failed(t->x, status);
}

/* False: it is answered. */
static bool read_destination(struct exchange *x, struct path *ret)
{
    const char *text = exchange_header(x, "Destination"), *why = "no value";
    enum destination is = text ? destination_parse(text, exchange_header(x, "Host"), ret, &why) : DESTINATION_BAD;

    if (is == DESTINATION_ELSEWHERE) {
        exchange_error(x, 502, "other_server", "give the path alone, as /files/NAME", "the Destination is on %s", why);
        return false;
    }
    if (is == DESTINATION_BAD) {
        exchange_error(x, 400, "bad_destination", "send Destination: /files/NAME, each name encoded by itself",
                       "the header Destination has %s", why);
        return false;
    }
    if (ret->n > 0)
        return true;
    exchange_error(x, 403, "is_root", "write the new name behind it", "the Destination is the root directory");
    path_fini(ret);
    return false;
}

bool transfer_start(struct transfer *t, struct path *p)
{
    const char *overwrite = exchange_header(t->x, "Overwrite"), *depth = exchange_header(t->x, "Depth");
    struct path to;

    t->keeps = overwrite && strcasecmp(overwrite, "F") == 0;
    t->replaces = overwrite && strcasecmp(overwrite, "T") == 0;
    if (overwrite && !t->keeps && !t->replaces) {
        exchange_error(t->x, 400, "bad_overwrite", "send T or F", "the header Overwrite is neither T nor F");
        path_fini(p);
        return false;
    }
    if (depth && strcasecmp(depth, "infinity") != 0 && !(t->copies && strcmp(depth, "0") == 0)) {
        exchange_error(t->x, 400, "bad_depth", "leave it out", "the header Depth is not infinity%s", t->copies ? " or 0" : "");
        path_fini(p);
        return false;
    }
    if (!read_destination(t->x, &to)) {
        path_fini(p);
        return false;
    }
    t->from = (struct place){.f = t->f, .path = *p, .done = on_from};
    t->to = (struct place){.f = t->f, .path = to, .done = on_to};
    place_find(&t->from, t->x);
    return true;
}

void transfer_drop(struct transfer *t)
{
    place_drop(&t->from);
    place_drop(&t->to);
}

bool transfer_over(struct transfer *t)
{
    struct tc_call *call = place_call(&t->from);

    t->x = NULL;
    if (!call)
        call = place_call(&t->to);
    if (call)
        tc_client_cancel(t->f->client, call);
    return call != NULL;
}
