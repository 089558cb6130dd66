/* SPDX-License-Identifier: Apache-2.0 */
/* Shared by tus_serve.c (requests and their bodies) and tus_open.c (what comes before a body). */
#pragma once

#include "gateway/upload/hidden.h"
#include "gateway/upload/tus.h"

#define TUS_STATE "user.tercet.upload." /* and a number: who takes an upload over writes the next one, and removes this */
#define TUS_STATE_SIZE 40
#define TUS_ID_LEN 32

enum tus_what { TUS_CREATE, TUS_LOOK, TUS_APPEND, TUS_END };

struct tus {
    struct files *f;
    struct exchange *x; /* NULL: over */
    struct user *user;
    struct tus *next, **at; /* in f->tus */
    enum tus_what what;
    char id[TUS_ID_LEN + 1], info_name[TUS_ID_LEN + 5];

    struct walk own, target; /* target: as it is before anything is made */
    struct tc_call *call;
    uint64_t info_ino;
    struct tc_file *info;
    bool locked;
    struct tus_state state;
    uint64_t turn; /* the number of the attribute with our state */
    struct path path;
    struct hidden *hidden;

    bool body;     /* is taken */
    bool busy;     /* a sync, or what follows it, is under way */
    bool ended;    /* all of the body came */
    bool fresh;    /* nobody knows its name yet */
    bool answered;
    bool closed;
    struct env_timer idle;
    uint64_t heard;
};

/* A call has ended that comes before the body. False: there is nothing more to do. */
bool tus_goes_on(struct tus *t, int status);
/* Who may still be told something, for the last time? NULL: nobody. */
struct exchange *tus_asker(struct tus *t);
void tus_succeed(struct tus *t);
/* The operation is over; what it has is given back. The exchange may last longer. */
void tus_end(struct tus *t);

void tus_take_body(struct tus *t);
/* The next of: what came is made durable, its name, the answer, more of the body. */
void tus_next(struct tus *t);
/* Give it its name; then it has an answer. */
void tus_place(struct tus *t);
void tus_on_room(void *arg, int status);

/* The attribute's name. */
void tus_state_name(const struct tus *t, char out[TUS_STATE_SIZE]);
void tus_set_names(struct tus *t, const char *id);

/* Begin. One that is there has its names set. */
void tus_create(struct tus *t);
void tus_open(struct tus *t);
