/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the parts of the real env share: os_env.c (timers, tasks, jobs, turns of the loop), os_wait.c (what it waits for,
 * and how), os_inline_jobs.c (jobs that the loop does itself), os_net.c (ZeroMQ), os_listener.c (where its ports listen)
 * and os_resolver.c (whom they connect to). Nobody else includes this.
 */
#pragma once

#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/epoll.h>
#include <time.h>

#include <uthash.h>

#include "common/env/resolver.h"
#include "common/env/os_env.h"

/* A port that has stopped holding new messages keeps those that it has accepted for this long. The handshakes of TCP, ZeroMQ and TLS take
 * four round trips, which is longer than OS_ENV_HOLD_MS for a distant peer. */
#define HELD_GRACE_NS (300 * NS_PER_MS)

struct os_port;
struct os_keys;

struct os_fd {
    int fd;
    short events;
    bool dead; /* removed during dispatch; swept before the next poll */
    void (*fn)(void *arg, short revents);
    void *arg;
};

struct os_signal {
    void (*fn)(void *arg, int signo);
    void *arg;
};

/* A machine that ports connect to by its name. Lives as long as the env. */
struct os_host {
    struct resolver_query *ask;
    struct host_addresses found; /* the last good answer */
    int err;                 /* of the last answer */
    uint64_t asked_at;
    bool wanted; /* to be asked for as soon as others are done */
    UT_hash_handle hh;
    char host[HOST_MAX_BYTES];
};

#define OS_ADDRESS_SIZE 256 /* of "tcp://HOST:PORT" */
#define OS_SIGNAL_MAX 65
#define OS_EVENTS_MAX 32

struct os_env {
    struct env base;
    struct os_env_options opt;

    /* The clock is read once per callback that asks, and at every call while the loop does not run. */
    uint64_t now;
    bool now_valid, running;
    bool measured; /* by os_env_measure_steps() */
    uint8_t random[256];
    size_t random_left;

    struct env_timer **heap; /* 1-based: heap[0] is unused */
    size_t heap_n, heap_cap;
    uint64_t timer_order;

    struct env_task *task_head, **task_tail;
    size_t n_tasks;

    /* Disk threads. Everything here, and q->head/tail/running, under @lock. */
    pthread_mutex_t lock;
    pthread_cond_t work, apart_over;
    pthread_t *threads;
    uint32_t n_threads, n_idle;
    uint32_t n_apart; /* jobs of queues apart that run, each on a thread made for it */
    struct env_job *todo_head, **todo_tail;
    struct env_job *done_head, **done_tail;
    bool quit;

    struct os_workers *workers; /* NULL if there are none */

    /* Jobs that the loop does itself (os_inline_jobs.c). The three bools below under @lock. */
    bool has_quick;
    pthread_t loopers[2];
    uint32_t n_loopers;
    struct env_job *own;
    uint64_t own_after; /* none before: one took long */
    uint64_t own_n;
    atomic_uint_fast64_t own_busy; /* the number of the one that is being done; 0: none */
    atomic_int watchers;           /* who sleep on watch_fd */
    int watch_fd;
    pthread_cond_t loop_cond;
    bool shared;    /* the loop is the loopers' */
    bool loop_free; /* one of them is to run it */
    bool loop_over; /* and has ended it */

    /* Wakes the loop. A waker writes only if the loop says that it sleeps. */
    int event_fd;
    atomic_bool sleeping;
    atomic_bool done_any;
    atomic_bool stopping;
    int stop_code;

    int signal_fd;
    struct os_signal signals[OS_SIGNAL_MAX];

    struct os_fd *fds;
    size_t n_fds, cap_fds;

    void *zmq;
    struct os_port **ports;
    size_t n_ports, cap_ports;
    struct os_port *dirty; /* the ports that must be read; a turn does not look at the others */
    size_t n_dirty;

    struct os_keys *keys; /* os_keys.h */

    struct os_host *names;
    int names_fd; /* while there are names */
    uint32_t n_asks;

    struct pollfd *polls; /* event_fd, signal_fd, ports, fds */
    size_t cap_polls;
    int epoll_fd; /* of these, by their place */
    struct epoll_event events[OS_EVENTS_MAX]; /* the last turn's */
    int n_events;
    bool no_pwait2;
    bool polls_stale;

    /* Busy polling (os_wait.c). */
    uint64_t busy_ns; /* 0: never */
    bool (*awaits)(void *arg);
    void *awaits_arg;
    uint8_t short_waits[2]; /* in a row, without and with an answer awaited */
    uint64_t shy_until; /* others want the processor: not before then */
    long preemptions; /* involuntary context switches of the loop, when it last asked */
};

static inline uint64_t os_clock(clockid_t id)
{
    struct timespec ts;

    clock_gettime(id, &ts);
    return (uint64_t)ts.tv_sec * NS_PER_S + (uint64_t)ts.tv_nsec;
}

static inline struct os_env *os_env_of(struct env *e)
{
    return container_of(e, struct os_env, base);
}

/* ---- os_env.c ---- */

void os_turn(struct os_env *e);
void os_job_give(struct os_env *e, struct env_job *j); /* to the disk threads */
void os_job_over(struct os_env *e, struct env_job *j); /* done() is due */
void os_jobs_done(struct os_env *e);                   /* calls them */
void os_jobs_announce(struct os_env *e);               /* From any thread: the workers have finished one. */

/* ---- os_workers.c ---- */

void os_work_submit(struct env *env, struct env_job *j);
void os_work_cancel(struct env *env, struct env_job *j);
void os_workers_done(struct os_workers *w); /* These two accept NULL. */
void os_workers_free(struct os_workers *w);

/* ---- os_inline_jobs.c ---- */

void os_inline_free(struct os_env *e); /* env.quit is set */
/* May there be such jobs? Then os_inline_run() runs the loop until os_env_stop(). */
bool os_inline_start(struct os_env *e);
void os_inline_run(struct os_env *e);
/* On the loop, with the lock: it does @j itself, or gives it to the disk threads, before its next turn. False: it does not. */
bool os_inline_take(struct os_env *e, struct env_job *j);

/* ---- os_wait.c ---- */

/* Is there nothing to be done now, inside or outside? */
bool os_is_idle(struct os_env *e);

/* Wait for the outside: fills polls[].revents. Returns the number of ready descriptors. */
int os_wait(struct os_env *e);
/* After descriptors or ports came or went (polls_stale). */
void os_wait_rebuild(struct os_env *e);

/* ---- os_net.c ---- */

int os_net_init(struct os_env *e);
void os_net_fini(struct os_env *e);
int os_net_listen(struct env *env, const char *endpoint, net_on_msg_fn *fn, void *arg,
                  struct net_port **ret_port);
int os_net_connect(struct env *env, const char *endpoint, net_on_msg_fn *fn, void *arg,
                   struct net_port **ret_port);
int os_net_send(struct net_port *p, uint64_t peer, struct buf *head, struct buf *payload);
/* For a connected port: counts @bytes that will be sent later towards the window, or stops doing so if they are negative. */
void os_net_reserve(struct net_port *p, int64_t bytes);
int os_net_send_admitted(struct net_port *p, struct buf *head, struct buf *payload); /* whether or not the window is full */
void os_net_close(struct net_port *p);
/* Less than the window waits for this peer. */
bool os_net_has_room(struct net_port *p, uint64_t peer);
bool os_net_backlogged(struct net_port *p, uint64_t peer, uint64_t bytes);
bool os_net_flow(struct net_port *p, struct env_flow *ret);
/* A connected port has its connection. */
bool os_net_stands(struct net_port *p);
bool os_net_is_loopback(struct net_port *p); /* connected: to an address of this machine alone */
/* Whose connection brought @head, which a port delivers now. Zero: not known. */
void os_msg_address(const struct buf *head, uint8_t ret[16]);
int os_msg_fd(const struct buf *head);
void *os_net_socket(struct net_port *p); /* ZeroMQ's */
/* Implements env_doubt(). The port's on_reset is called, from inside this or any sending call, when it leaves an address. */
void os_net_doubt(struct net_port *p);
int os_socket_error(void); /* of the last ZeroMQ call */
/* Formats an address for ZeroMQ, and selects its family for the next bind or connect of @socket. "*" includes IPv4. */
void os_socket_address(void *socket, const char *host, const char *port, char out[OS_ADDRESS_SIZE]);

/* ---- os_flow.c ---- */

/* Implements env_flow() for the socket @fd, if that is connected to @address ("tcp://HOST:PORT"). */
bool os_socket_flow(int fd, const char *address, struct env_flow *ret);

/* ---- os_listener.c ---- */

struct os_listener;
/* Binds @socket to @endpoint, and replaces that with the first address that was bound. Free the result with free(). */
TC_MUST_CHECK int os_listener_new(struct os_env *e, void *socket, char endpoint[OS_ADDRESS_SIZE], struct os_listener **ret);
void os_listener_follow(struct os_listener *l, const struct os_host *n); /* There is an answer for @n, which may be another name. */
void os_listener_stop(struct os_listener *l);                            /* accepts NULL */

/* ---- os_net_secure.c: the same for those who use env.h, with keys ---- */

int os_secure_listen(struct env *env, const char *endpoint, net_on_msg_fn *fn, void *arg, struct net_port **ret_port);
int os_secure_connect(struct env *env, const char *endpoint, net_on_msg_fn *fn, void *arg, struct net_port **ret_port);
bool os_secure_has_room(struct net_port *p);
int os_secure_send(struct net_port *p, uint64_t peer, struct buf *head, struct buf *payload);
bool os_secure_backlogged(struct net_port *p, uint64_t peer, uint64_t bytes);
bool os_secure_flow(struct net_port *p, struct env_flow *ret);
void os_secure_doubt(struct net_port *p);
void os_secure_close(struct net_port *p);
struct net_port *os_secure_raw(struct net_port *p); /* os_net.c's own */
bool os_secure_hold_nothing(struct net_port *p); /* true: nor is os_net.c to do it */
void os_net_sender(struct net_port *p, uint64_t peer, struct env_sender *ret);
void os_net_refuse(struct net_port *p, uint64_t peer, const char *text);
void os_keys_secrets(struct env *e, bool reload, struct env_secrets *ret);
int os_keys_secrets_replace(struct env *e, const char *text, char *why, size_t why_size);
int os_net_derive(struct env *e, uint64_t key, uint32_t generation, uint32_t *ret_secret, uint8_t ret[ENV_KEY_BYTES]);
void os_net_open_to(struct env *e, bool plain);
void os_net_keys_only(struct env *e);
/* Free ports closed during the turn. */
void os_net_sweep(struct os_env *e);
int os_port_fd(const struct os_port *p);
/* ZeroMQ's descriptor is an edge: a port that was sent on, or not read to its end, must be read again
 * before the loop may sleep. */
void os_port_mark_dirty(struct os_port *p);
void os_ports_look(struct os_env *e); /* reads the dirty ports */
/* There is an answer for @n: its ports connect, or go on to another address. */
void os_net_found(struct os_env *e, struct os_host *n);

/* ---- os_resolver.c ---- */

bool os_host_is_local(struct env *env, const char *endpoint);
struct os_host *os_host_find(struct os_env *e, const char *host); /* NULL if it has not been used */
/* New ones are asked for at once. */
struct os_host *os_host_get(struct os_env *e, const char *host);
/* Who connects to it had no success for a while: has it another address? Calls as often as one likes ask once a second. */
void os_host_refresh(struct os_env *e, struct os_host *n);
void os_hosts_free(struct os_env *e);

/* os_step.c: every callback of the loop runs between these two calls. @task is a static string that names it. */
void os_step_begin(struct os_env *e, const char *task);
void os_step_end(struct os_env *e);
void os_turn_end(struct os_env *e);
