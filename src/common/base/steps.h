/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Measures the steps of a daemon's event loop, and logs the slow ones with their cause (PROTOCOL 19.2).
 *
 * A *step* is one callback of the loop, and a *turn* is all the steps between two polls. A step consists of *parts*, each with a cause: a
 * request, a log entry or a background task. The loop names the first part after the message that it delivers, or after the source file
 * that scheduled the callback. Code that does several things in one step calls step_part() for each. The cause of a step is that of its
 * longest part.
 *
 * The state belongs to the process, and only the thread that runs the measured loop may use it. Until steps_start() has been called, which
 * never happens in the simulator, the library or a command, nothing is measured and every function here does nothing. What is measured is
 * only ever reported; no decision may depend on it.
 */
#pragma once

#include "common/base/stats.h"
#include "common/base/work.h"

#define STEP_SLOW_NS (50 * NS_PER_MS)
#define STEPS_KEPT 16u /* slow steps */
#define STEP_CAUSE_SIZE 64u
#define STEP_CLIENT_SIZE 128u
#define STEP_PATH_SIZE 512u
#define STEP_TEXT_SIZE 256u

enum step_kind { STEP_TASK, STEP_REQUEST, STEP_REPLY, STEP_ENTRY };

struct step_cause {
    enum step_kind kind;
    const char *name; /* a static string; that of a task may be a __FILE__ */
    uint64_t client;  /* a session on a server, and a thread in a mount; 0 if there is none */
    uint64_t ino;     /* 0 if there is none */
};

/* Ends the current part of the step, and begins another. */
void step_part(enum step_kind kind, const char *name);
/* These two say more about the current part. */
void step_rename(enum step_kind kind, const char *name);
void step_about(uint64_t client, uint64_t ino);
/* Makes @call a part of its own. */
#define STEP_TASK_RUN(name, call) (step_part(STEP_TASK, name), call)

struct slow_step {
    uint64_t number;   /* It counts the slow steps and turns of the process, from 1. */
    uint64_t ended_at; /* env_now() */
    uint64_t elapsed_ns, cpu_ns;
    uint32_t steps; /* more than 1: it is a turn, none of whose steps was slow, and the rest describes the longest of them */
    struct work work;
    uint64_t ino;
    char cause[STEP_CAUSE_SIZE], client[STEP_CLIENT_SIZE], path[STEP_PATH_SIZE]; /* The last two may be empty, or contain any bytes. */
};

/* Whether it was slow because of its own CPU time. Otherwise it was blocked, for example by a disk, or the kernel ran something else. */
static inline bool step_computed(const struct slow_step *s)
{
    return s->cpu_ns >= STEP_SLOW_NS;
}

struct step_stats {
    struct stats_hist steps, turns; /* elapsed time */
    uint64_t longest_step_cpu_ns, longest_turn_cpu_ns;
    char longest_cause[STEP_CAUSE_SIZE];
    uint64_t computed, waited;           /* the numbers of slow steps and turns */
    struct slow_step recent[STEPS_KEPT]; /* latest first; steps that waited can displace only half of those that computed */
};

/* NULL if this process measures nothing. */
const struct step_stats *steps_stats(void);
/* The latest slow step for @i == 0, the one before it for 1, and so on. Returns NULL after the last one that is kept. */
const struct slow_step *steps_recent(unsigned i);
/* Of the slow steps that ended at or after @since, the one that took longest, or NULL. */
const struct slow_step *steps_longest_since(uint64_t since);
/* Formats a cause, such as "request READDIR" or "task storage/repair/scrub". */
void step_cause_text(const struct step_cause *c, char out[STEP_CAUSE_SIZE]);
/* Describes @s for an event, as "a step of 400 ms ...". The path is left out, because events can be read without an admin key. */
void step_text(const struct slow_step *s, char out[STEP_TEXT_SIZE]);

/* What the daemon adds. Either function may be NULL. */
struct step_observer {
    /* Fills in the client and the path of a slow step, just after it has ended. */
    void (*describe)(void *arg, const struct step_cause *cause, struct slow_step *out);
    /* Called at the end of every part. */
    void (*charge)(void *arg, const struct step_cause *cause, uint64_t ns);
};
/* Replaces the observer. @observer is borrowed, and may be NULL. */
void steps_observe(const struct step_observer *observer, void *arg);

/* ---- for the loop (env/os_step.c) and for tests ---- */

/* Starts measuring from zero, with the clock of env_now() and the CPU clock of the calling thread, both in ns. */
void steps_start(uint64_t (*now)(void), uint64_t (*cpu)(void));
void steps_begin(uint64_t now, const char *task);
/* Logs the running step, which has exceeded WORK_STEP_MAX with @work. */
void steps_log_excess(const struct work *work);
void steps_end(const struct work *work);
void steps_turn_end(void);
