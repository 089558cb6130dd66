/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Estimates the offset and drift of this host's clock, for status reports and warnings. Other modules query the leader and the time
 * servers, and pass their readings in. Correctness never depends on the result, and no clock is ever set. The only decision made here is
 * that of clock_successor(), which picks another metadata server to lead when the leader's clock is far off.
 *
 * A reading is the offset of another clock from this host's monotonic clock (env_now). A step of either wall clock is therefore noticed at
 * once, and readings remain valid when the local clock is set.
 *
 * The preferred reference is the time on which a majority of the responding time servers agree. The next is the "group's clock", on which a
 * majority of the metadata servers agree and which the leader reports. The kernel only tells whether something such as an NTP daemon
 * synchronizes the clock.
 */
#pragma once

#include "common/clock/sntp.h"
#include "common/env/env.h"
#include "common/wire/schema.h"

/*
 * The most metadata servers whose clocks are compared, readings that are kept of one clock, and points that are kept for estimating drift.
 * This host's clock is reported as off only after CLOCK_RUNNING consecutive measurements have found it so.
 */
enum { CLOCK_MEMBERS_MAX = 16, CLOCK_READINGS = 20, CLOCK_POINTS = 30, CLOCK_RUNNING = 3 };
#define CLOCK_APART ((int64_t)(2 * NS_PER_S)) /* Clocks that are closer than this agree. */
#define CLOCK_FAR ((int64_t)(60 * NS_PER_S))  /* A leader that is further off hands over if it can. */
#define CLOCK_LOOK_NS (2 * NS_PER_S)          /* the interval between comparisons with the group's clock (clock_watch_look()) */

/* One measurement of another clock. */
struct clock_reading {
    int64_t at;     /* the offset, in ns: the other clock's time minus env_now() */
    uint64_t error; /* the maximum error of that offset, in ns, which is at least half the round trip */
    uint64_t taken; /* env_now() at the measurement; 0 if there was none */
};

/* The latest readings of one clock. A reading that contradicts the best of them discards them all, because that clock has been set. */
struct clock_readings {
    struct clock_reading all[CLOCK_READINGS];
    unsigned n;
};
void clock_reading_add(struct clock_readings *c, const struct clock_reading *r);
/* Returns the reading with the smallest error, which grows with its age. Returns false if none is younger than @age. */
bool clock_reading_best(const struct clock_readings *c, uint64_t now, uint64_t age, struct clock_reading *ret);
/* Makes a reading from a query that was sent at @sent and answered at @now, and that the other clock timed at @from and @to. */
struct clock_reading clock_reading_of(uint64_t sent, uint64_t now, int64_t from, int64_t to);

/* Returns the median of those of the @n offsets in @at that agree, or false if they are no majority of @total. It sorts @at. */
bool clock_of_majority(int64_t *at, unsigned n, unsigned total, int64_t *ret);

/* A metadata server's clock, as the leader knows it. */
struct clock_member {
    int64_t at;    /* as in a reading */
    bool known;    /* whether `at` is known and recent; a silent server does not count */
    bool able;     /* whether it could become the leader */
    uint64_t rank; /* Among the able servers, the highest rank is preferred. */
};
/*
 * If the clock of the leader @self is more than CLOCK_FAR from that of a majority, returns the index of a server that agrees with the
 * majority and should take over. Otherwise, or if there is no such server, returns -1.
 */
int clock_successor(const struct clock_member *m, unsigned n, unsigned self);

/* The offset `at` of a reference clock, as in a reading, at the env_now() time `when`. */
struct clock_point {
    uint64_t when;
    int64_t at;
};

struct clock_line { /* One reference over time; its slope gives the drift of this host's clock. */
    struct clock_point points[CLOCK_POINTS];
    unsigned n;
};

/* The status of a time server. DISAGREES means that it answers, but is not part of a majority that agrees. */
enum clock_server_says { CLOCK_SERVER_SILENT, CLOCK_SERVER_GOOD, CLOCK_SERVER_DISAGREES, CLOCK_SERVER_UNSYNCED, CLOCK_SERVER_REFUSES };

struct clock_server {
    char name[SNTP_HOST_MAX + 8]; /* as configured */
    struct clock_readings readings;
    unsigned missed; /* consecutive queries without a usable answer */
    enum clock_server_says says;
};

struct clock_watch {
    uint64_t warn; /* the offset that causes a warning, in ns */
    uint64_t kernel_at; /* when the kernel was last queried */
    struct env_clock kernel; /* its answer */
    struct clock_reading group, servers; /* the current readings of the two references */
    struct clock_line group_line, servers_line;
    unsigned group_off, servers_off; /* consecutive measurements that found this clock off */
    struct clock_server *server; /* the configured time servers */
    unsigned n_servers;
};

/* An offset above @warn_ns causes a warning; 0 selects one second. */
void clock_watch_init(struct clock_watch *w, uint64_t warn_ns);
void clock_watch_fini(struct clock_watch *w);
/* Sets the list of time servers. Call it at most once. */
void clock_watch_name_servers(struct clock_watch *w, const struct sntp_server *list, unsigned n);

/* Call this every CLOCK_LOOK_NS. It compares this host's clock with the group's, and occasionally queries the kernel. */
void clock_watch_look(struct clock_watch *w, struct env *env);
/* Records a reading of the group's clock that the leader has reported. */
void clock_watch_group(struct clock_watch *w, const struct clock_reading *r);
/* Records the reading of time server @i. If there was no usable answer, @r is NULL and @says tells why. */
void clock_watch_heard(struct clock_watch *w, unsigned i, const struct clock_reading *r, enum clock_server_says says);
/*
 * Ends a round of queries to the time servers. Returns true if they should be queried again soon, because this round found the clock off
 * and fewer than CLOCK_RUNNING consecutive rounds have done so.
 */
bool clock_watch_round(struct clock_watch *w, struct env *env);

/* Returns the state of the clock as it is reported to others. */
void clock_watch_state(const struct clock_watch *w, struct env *env, struct clock_state *ret);
