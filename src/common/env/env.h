/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The one door through which logic sees the outside: clock, randomness, messages and disk.
 *
 * An env belongs to one process, or to one simulated node. Everything runs on its loop: callbacks of
 * timers, tasks, messages and finished jobs are called one at a time, never from inside the call that
 * asked for them. Only env_job.run (and vfs calls in it) may run on another thread.
 *
 * Implementations: os_env (os_env.h: poll loop, ZeroMQ, threads, files) and sim_env (tests/sim: one
 * thread, one seed, simulated network, disks and clocks).
 *
 * The network's contract is weak on purpose: a message may be dropped, doubled, delayed, reordered.
 */
#pragma once

#include "common/base/base.h"
#include "common/base/buf.h"
#include "common/base/error.h"
#include "common/env/vfs.h"

struct env;
struct net_port;

/* A deadline. Zero-initialise, set fn; owned by the caller, who cancels it before freeing it. */
struct env_timer {
    void (*fn)(struct env_timer *t);
    uint64_t at;     /* ns, env_now() clock; valid while armed */
    size_t heap_pos; /* 1-based place in the env's heap; 0: not armed */
    uint64_t order;  /* the env's own: ties fire in the order they were set */
    const char *origin; /* the source file that last set it, which names the cause of a slow step (steps.h) */
};

/* Work for the next turn of the loop. Zero-initialise, set fn. Deferring a queued task does nothing. */
struct env_task {
    void (*fn)(struct env_task *t);
    struct env_task *next; /* the env's own */
    bool queued;
    const char *origin; /* as in a timer */
};

/* Blocking work. run() on a disk thread (may use vfs, kv; no env call but env_vfs), then done() on the
 * loop, exactly once. Owned by the caller until done() is called; done() may free or resubmit it. */
struct env_job {
    void (*run)(struct env_job *j);
    void (*done)(struct env_job *j);
    struct env_job *next; /* the env's own */
    struct env_queue *queue;
    const char *origin; /* as in a timer */
};

/* Jobs of one serial queue run one at a time, in order; those of a parallel one (serial = false) all at
 * once, as threads are free. Zero-initialise with env_queue_init(). Must outlive its jobs. */
struct env_queue {
    bool serial;
    bool apart;   /* set after init: jobs do not wait for a free thread (all may hang); for few jobs, and not serial */
    bool quick;   /* set after init: a job takes a moment, and somebody waits for it; for serial queues, of which one is busy at a time */
    bool running; /* the env's own, from here on */
    struct env_job *head, **tail;
    void *impl;
};

/* Called for each message. @peer names who sent it on a listening port (use it with env_send; it dies
 * with the connection: a send to a dead peer fails with UNREACHABLE); 0 on a connected port. Borrows
 * @head and @payload (NULL if none) for the call; take references to keep them. */
typedef void net_on_msg_fn(void *arg, uint64_t peer, struct buf *head, struct buf *payload);

/* What the kernel knows of the wall clock: whatever keeps it right tells the kernel. */
struct env_clock {
    bool known;
    uint64_t error; /* ns that it may be off at most */
};

/* Who sent something to a listening port: the key that the connection has shown. */
enum env_sender_kind {
    SENDER_GONE = 0, /* the connection is no more: nobody is there to be answered */
    SENDER_PLAIN,    /* none */
    SENDER_SERVER,   /* the cluster's */
    SENDER_CLIENT,
};
struct env_sender {
    enum env_sender_kind kind;
    uint64_t key; /* CLIENT: its number ... */
    uint32_t generation;
    uint32_t secret;     /* the number of the secret that its key is derived from; 0: none */
    uint8_t address[16]; /* IPv6, or IPv4 within it; all zero: not known */
};

#define ENV_KEY_BYTES 32
#define ENV_SECRETS_MAX 8

/* The secrets in a server's key file, the current one first. A fingerprint tells secrets apart without revealing them. */
struct env_secrets {
    uint32_t n, numbers[ENV_SECRETS_MAX];
    uint64_t fingerprints[ENV_SECRETS_MAX];
    const char *unusable; /* why the daemon could not restart with that file as it is now, or NULL; valid until the step ends */
};

/* What the transport of a connected port has moved, including parts of messages. A new connection counts from zero. */
struct env_flow {
    uint64_t delivered; /* bytes that have reached the peer's machine */
    uint64_t received;  /* bytes that have reached this machine */
    bool backlogged;    /* More than a few packets are still to be delivered. */
};

struct env_ops {
    uint64_t (*now)(struct env *e);
    uint64_t (*realtime)(struct env *e);
    void (*clock)(struct env *e, struct env_clock *ret);
    uint64_t (*random)(struct env *e);
    void (*timer_set)(struct env *e, struct env_timer *t, uint64_t at);
    void (*timer_cancel)(struct env *e, struct env_timer *t);
    void (*defer)(struct env *e, struct env_task *t);
    void (*defer_cancel)(struct env *e, struct env_task *t);
    void (*queue_init)(struct env *e, struct env_queue *q, bool serial);
    void (*job_submit)(struct env *e, struct env_queue *q, struct env_job *j);
    void (*work_submit)(struct env *e, struct env_job *j); /* These two are needed only if env.offload_min is set. */
    void (*work_cancel)(struct env *e, struct env_job *j);
    int (*listen)(struct env *e, const char *endpoint, net_on_msg_fn *fn, void *arg, struct net_port **ret_port);
    int (*connect)(struct env *e, const char *endpoint, net_on_msg_fn *fn, void *arg, struct net_port **ret_port);
    int (*send)(struct net_port *p, uint64_t peer, struct buf *head, struct buf *payload);
    void (*port_close)(struct net_port *p);
    void (*sender)(struct net_port *p, uint64_t peer, struct env_sender *ret);
    void (*refuse)(struct net_port *p, uint64_t peer, const char *text);
    int (*derive)(struct env *e, uint64_t key, uint32_t generation, uint32_t *ret_secret, uint8_t ret[ENV_KEY_BYTES]);
    void (*open_to)(struct env *e, bool plain);
    void (*keys_only)(struct env *e);
    bool (*backlogged)(struct net_port *p, uint64_t peer, uint64_t bytes); /* NULL: never */
    bool (*has_room)(struct net_port *p); /* may be NULL: always */
    bool (*flow)(struct net_port *p, struct env_flow *ret); /* may be NULL: it is never known */
    bool (*is_local)(struct env *e, const char *endpoint); /* may be NULL: never */
    void (*doubt)(struct net_port *p);                     /* may be NULL: there are no host names */
    void (*secrets)(struct env *e, bool reload, struct env_secrets *ret); /* These two may be NULL: there is no key file. */
    int (*secrets_replace)(struct env *e, const char *text, char *why, size_t why_size);
};

struct env {
    const struct env_ops *ops;
    struct vfs *vfs;
    uint64_t offload_min; /* the fewest bytes that are worth a worker; 0 if there are no workers */
};

struct net_port {
    struct env *env;
    /*
     * The owner of a connected port may set this. The loop calls it with the argument of env_connect() when a connection has ended, so
     * that its requests can be sent again at once. It is only a hint: messages can be lost without it, and answered in spite of it.
     */
    void (*on_reset)(void *arg);
};

/* Monotonic time in ns, suspend included (CLOCK_BOOTTIME). Constant within one callback is allowed. */
static inline uint64_t env_now(struct env *e)
{
    return e->ops->now(e);
}

/* Wall clock in ns since 1970; may jump. */
static inline uint64_t env_realtime(struct env *e)
{
    return e->ops->realtime(e);
}

static inline void env_clock(struct env *e, struct env_clock *ret)
{
    e->ops->clock(e, ret);
}

static inline uint64_t env_random(struct env *e)
{
    return e->ops->random(e);
}

/* Arm (or move) @t to fire at @at; a time in the past fires in the next turn. */
#define env_timer_set(...) env_timer_set_from(__FILE__, __VA_ARGS__)
static inline void env_timer_set_from(const char *origin, struct env *e, struct env_timer *t, uint64_t at)
{
    t->origin = origin;
    e->ops->timer_set(e, t, at);
}

/* Harmless if not armed. */
static inline void env_timer_cancel(struct env *e, struct env_timer *t)
{
    e->ops->timer_cancel(e, t);
}

static inline bool env_timer_armed(const struct env_timer *t)
{
    return t->heap_pos != 0;
}

#define env_defer(...) env_defer_from(__FILE__, __VA_ARGS__)
static inline void env_defer_from(const char *origin, struct env *e, struct env_task *t)
{
    t->origin = origin;
    e->ops->defer(e, t);
}

/* Take @t out of the queue if it is in it: whoever owns a task calls this before freeing it. */
static inline void env_defer_cancel(struct env *e, struct env_task *t)
{
    if (t->queued)
        e->ops->defer_cancel(e, t);
}

static inline void env_queue_init(struct env *e, struct env_queue *q, bool serial)
{
    e->ops->queue_init(e, q, serial);
}

#define env_job_submit(...) env_job_submit_from(__FILE__, __VA_ARGS__)
static inline void env_job_submit_from(const char *origin, struct env *e, struct env_queue *q, struct env_job *j)
{
    j->origin = origin;
    e->ops->job_submit(e, q, j);
}

/* Whether a pass over so many bytes should be left to a worker. */
static inline bool env_offloads(const struct env *e, uint64_t bytes)
{
    return e->offload_min && bytes >= e->offload_min;
}

/*
 * Gives a job to the workers, after env_offloads() has agreed. Its run() only computes or copies, and must not wait for the loop. Such jobs
 * finish in any order.
 */
#define env_work_submit(...) env_work_submit_from(__FILE__, __VA_ARGS__)
static inline void env_work_submit_from(const char *origin, struct env *e, struct env_job *j)
{
    j->origin = origin;
    e->ops->work_submit(e, j);
}

/* Takes such a job back, and waits if it is running. Its done() is not called. This is harmless for a zeroed or finished job. */
static inline void env_work_cancel(struct env *e, struct env_job *j)
{
    if (e->offload_min)
        e->ops->work_cancel(e, j);
}

static inline struct vfs *env_vfs(struct env *e)
{
    return e->vfs;
}

/*
 * Open a server's port on @endpoint ("tcp://host:port"). Errors: ADDRINUSE, INVAL, ...
 * The port delivers messages of every peer that connects.
 */
TC_MUST_CHECK static inline int env_listen(struct env *e, const char *endpoint, net_on_msg_fn *fn, void *arg,
                                           struct net_port **ret_port)
{
    return e->ops->listen(e, endpoint, fn, arg, ret_port);
}

/* Open a client's port to @endpoint: connects, and reconnects with jittered back-off, in the background. */
TC_MUST_CHECK static inline int env_connect(struct env *e, const char *endpoint, net_on_msg_fn *fn, void *arg,
                                            struct net_port **ret_port)
{
    return e->ops->connect(e, endpoint, fn, arg, ret_port);
}

/* Whether @endpoint is on this machine. It never blocks: for a host name, the answer is false until the name has been resolved. */
static inline bool env_is_local(struct env *e, const char *endpoint)
{
    return e->ops->is_local && e->ops->is_local(e, endpoint);
}

/*
 * Send one message; never blocks. Takes both references, even on error (@payload may be NULL).
 * 0 means queued, nothing more. Errors: BACKPRESSURE (window full: dropped), UNREACHABLE (no such peer).
 */
static inline int env_send(struct net_port *p, uint64_t peer, struct buf *head, struct buf *payload)
{
    return p->env->ops->send(p, peer, head, payload);
}

/* Whether more than @bytes wait to be sent on this listening port, some of them to @peer. A slow peer thus holds up only itself. */
static inline bool env_backlogged(struct net_port *p, uint64_t peer, uint64_t bytes)
{
    return p->env->ops->backlogged && p->env->ops->backlogged(p, peer, bytes);
}

/* Would a connected port take a message now, without BACKPRESSURE? */
static inline bool env_has_room(struct net_port *p)
{
    return !p->env->ops->has_room || p->env->ops->has_room(p);
}

/* Tells a slow link from a silent peer. It returns false until the peer has sent something on the present connection. */
static inline bool env_flow(struct net_port *p, struct env_flow *ret)
{
    return p->env->ops->flow && p->env->ops->flow(p, ret);
}

/*
 * Reports that a connected port may not lead to the server that is meant, because another has replied or its messages do not arrive. If
 * the endpoint has a host name, that is resolved again, and the port moves if it has another address. Call this for every such sign.
 */
static inline void env_doubt(struct net_port *p)
{
    if (p && p->env->ops->doubt)
        p->env->ops->doubt(p);
}

/* Who is @peer of a listening port? Good for as long as the peer's number: a message that waited asks again. */
static inline void env_sender(struct net_port *p, uint64_t peer, struct env_sender *ret)
{
    p->env->ops->sender(p, peer, ret);
}

/* End the connection of @peer, which has shown a client's key; @text says to its user why. */
static inline void env_refuse(struct net_port *p, uint64_t peer, const char *text)
{
    p->env->ops->refuse(p, peer, text);
}

/* The key of a client, made from this server's secret, whose number is *ret_secret. NOENT: this process has none. */
TC_MUST_CHECK static inline int env_derive(struct env *e, uint64_t key, uint32_t generation, uint32_t *ret_secret,
                                           uint8_t ret[ENV_KEY_BYTES])
{
    return e->ops->derive(e, key, generation, ret_secret, ret);
}

/* With @reload, a key file that has changed is read first. A client has no secrets. */
static inline void env_secrets(struct env *e, bool reload, struct env_secrets *ret)
{
    *ret = (struct env_secrets){0};
    if (e->ops->secrets)
        e->ops->secrets(e, reload, ret);
}

/* Makes @text this server's key file, durably, if that is a step of a rotation (PROTOCOL 12.6). Blocking. @why explains an error. */
TC_MUST_CHECK static inline int env_secrets_replace(struct env *e, const char *text, char *why, size_t why_size)
{
    return e->ops->secrets_replace ? e->ops->secrets_replace(e, text, why, why_size) : -TC_E_NOENT;
}

/* Has this process the servers' key? */
static inline bool env_keyed(struct env *e)
{
    uint32_t secret;
    uint8_t key[ENV_KEY_BYTES];

    return e->ops->derive(e, 0, 0, &secret, key) == 0;
}

/* A server that has a key says whether it may speak to one that has none; at first it may not. */
static inline void env_open_to(struct env *e, bool plain)
{
    e->ops->open_to(e, plain);
}

/*
 * Servers let in nobody without a key. A client that has one, or gets one, says nothing without it any more. A server ends what it
 * still says without one through loopback.
 */
static inline void env_keys_only(struct env *e)
{
    e->ops->keys_only(e);
}

/* Accepts NULL. No callback of this port comes after it. */
static inline void env_port_close(struct net_port *p)
{
    if (p)
        p->env->ops->port_close(p);
}
