/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How right this machine's clock is. Numbers in, a state out: whoever asks the kernel, the leader and time servers is elsewhere.
 * No decision of Tercet needs it; it informs, and never sets a clock.
 *
 * Clocks are compared as distances from this machine's monotonic clock (env_now). So one that is set is noticed at once, and a
 * measurement stays good when this machine's own clock is set.
 *
 * The references, best first: time servers, if configured; the clock of most metadata members (the group's), which the
 * leader tells. The kernel knows whether something keeps the clock right, but not against whom.
 */
#pragma once

#include "common/clock/sntp.h"
#include "common/env/env.h"
#include "common/wire/schema.h"

enum { CLOCK_MEMBERS_MAX = 16, CLOCK_READINGS = 20, CLOCK_POINTS = 30, CLOCK_RUNNING = 3 };
#define CLOCK_APART ((int64_t)(2 * NS_PER_S)) /* clocks that are nearer agree */
#define CLOCK_FAR ((int64_t)(60 * NS_PER_S))    /* who is off by more does not lead if another can */
#define CLOCK_LOOK_NS (2 * NS_PER_S)           /* clock_watch_look() is due */

/* What another clock said. */
struct clock_reading {
    int64_t at;     /* it, when env_now() was 0 here */
    uint64_t error; /* that @at is off at most; half the round trip */
    uint64_t taken; /* env_now(); 0: never */
};

/* The last readings of one clock, of which the best counts. One that contradicts them all begins anew. */
struct clock_readings {
    struct clock_reading all[CLOCK_READINGS];
    unsigned n;
};
void clock_reading_add(struct clock_readings *c, const struct clock_reading *r);
/* With what its age adds to its error. False: there is none, or all are older than @age. */
bool clock_reading_best(const struct clock_readings *c, uint64_t now, uint64_t age, struct clock_reading *ret);
/* A clock that stood at @from and @to while a question was under way from @sent until now. */
struct clock_reading clock_reading_of(uint64_t sent, uint64_t now, int64_t from, int64_t to);

/* The middle of those of @at[@n] that agree; sorts @at. False: they are no majority of @total. */
bool clock_of_majority(int64_t *at, unsigned n, unsigned total, int64_t *ret);

/* A metadata member, as the leader knows it. */
struct clock_member {
    int64_t at;    /* as in a reading */
    bool known;    /* @at is, and of now: what is silent has no say */
    bool able;     /* to lead */
    uint64_t rank; /* of those able the highest is best */
};
/* Who is to lead instead of @self, whose clock is minutes off that of a majority: one that agrees with the majority. -1: nobody. */
int clock_successor(const struct clock_member *m, unsigned n, unsigned self);

struct clock_point {
    uint64_t when;
    int64_t at;
};

struct clock_line { /* one reference over time: its slope is the drift of this machine's clock */
    struct clock_point points[CLOCK_POINTS];
    unsigned n;
};

enum clock_server_says { CLOCK_SERVER_SILENT, CLOCK_SERVER_GOOD, CLOCK_SERVER_DISAGREES, CLOCK_SERVER_UNSYNCED, CLOCK_SERVER_REFUSES };

struct clock_server {
    char name[SNTP_HOST_MAX + 8]; /* as configured */
    struct clock_readings readings;
    unsigned missed; /* answers, in a row */
    enum clock_server_says says;
};

struct clock_watch {
    uint64_t warn; /* ns */
    uint64_t kernel_at;
    struct env_clock kernel;
    struct clock_reading group, servers; /* the references now */
    struct clock_line group_line, servers_line;
    unsigned group_off, servers_off; /* measurements running that found this clock off */
    struct clock_server *server;
    unsigned n_servers;
};

/* @warn_ns: off by more than that is worth a warning; 0: a second. */
void clock_watch_init(struct clock_watch *w, uint64_t warn_ns);
void clock_watch_fini(struct clock_watch *w);
void clock_watch_name_servers(struct clock_watch *w, const struct sntp_server *list, unsigned n);

/* Every CLOCK_LOOK_NS: asks the kernel now and then, compares this machine's clock with the group's. */
void clock_watch_look(struct clock_watch *w, struct env *env);
/* The group's clock, as the leader told it. */
void clock_watch_group(struct clock_watch *w, const struct clock_reading *r);
/* What server @i said; NULL: nothing, or nothing good (@says). */
void clock_watch_heard(struct clock_watch *w, unsigned i, const struct clock_reading *r, enum clock_server_says says);
/* All servers that were asked have answered or will not. True: look again soon, this clock may be off. */
bool clock_watch_round(struct clock_watch *w, struct env *env);

/* The state as others are told it. */
void clock_watch_state(const struct clock_watch *w, struct env *env, struct clock_state *ret);
const char *clock_source_name(uint32_t source);
const char *clock_server_name(enum clock_server_says says);
