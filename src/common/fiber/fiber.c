/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A stack is set up once with makecontext(), and is then reused for one fiber after another. Switches use _setjmp() and _longjmp(), because
 * swapcontext() makes a system call each time to restore the signal mask. The fortified _longjmp() refuses to jump to another stack.
 */
#undef _FORTIFY_SOURCE // NOLINT(clang-diagnostic-reserved-macro-identifier): it is a feature test macro

#include "common/fiber/fiber.h"

#include <setjmp.h>
#include <string.h>
#include <sys/mman.h>
#include <ucontext.h>
#include <utlist.h>

#include "common/base/work.h"

/* Only the pages that are touched use memory. The deepest user is jansson, which needs about 180 KiB for the most nested JSON. */
#define STACK_SIZE ((size_t)512 << 10)
#define GUARD_SIZE ((size_t)64 << 10)  /* inaccessible, so that an overflow faults; a multiple of every page size */
#define CROWD 2048                     /* With so many fibers, groups run one member at a time, because memory mappings are limited. */
#define SPARE_MAX 48                   /* stacks that are kept for reuse */

struct cleanup {
    fiber_cleanup_fn *fn; /* Exactly one of these two is set. */
    void (*drop)(void *object);
    void *arg;
};

/* A place at which execution can continue. AddressSanitizer needs the bounds of its stack. */
struct context {
    jmp_buf registers;
    const void *stack;
    size_t stack_size;
    void *fake_stack;
};

struct coroutine {
    struct fiber fiber;
    struct coroutine *prev, *next; /* in set->active or set->spare */
    char *mapping;
    struct context self, waker;
    enum { RUNNING, WAITING, ENDED } state;
    int (*run)(struct env *env); /* These two replace the stack of a fiber from fiber_adopt(). */
    void (*stop)(struct env *env, int code);

    const char *origin;
    fiber_fn *fn;
    void *arg;
    struct fiber_group *group;
    bool awaits;
    int status; /* of fiber_complete() */
    struct env_timer timer;
    struct work_budget budget; /* since it was last woken */
    struct cleanup *cleanups;
    size_t n_cleanups, cleanups_cap;
};

static struct coroutine *coroutine_of(const struct fiber *f)
{
    return container_of(f, struct coroutine, fiber);
}

/* ---- Switching stacks ---- */

/* These are NULL unless the process has AddressSanitizer. A program that loads libtercet may have it although the library does not. */
void asan_start_switch(void **ret_fake_stack, const void *stack, size_t size) __asm__("__sanitizer_start_switch_fiber")
    __attribute__((weak));
void asan_finish_switch(void *fake_stack, const void **ret_stack, size_t *ret_size) __asm__("__sanitizer_finish_switch_fiber")
    __attribute__((weak));
void asan_unpoison(const void *memory, size_t size) __asm__("__asan_unpoison_memory_region") __attribute__((weak));

static void announce_switch(struct context *from, const struct context *to)
{
    if (asan_start_switch)
        asan_start_switch(&from->fake_stack, to->stack, to->stack_size);
}

static void confirm_switch(const struct context *self, struct context *from)
{
    if (asan_finish_switch)
        asan_finish_switch(self->fake_stack, &from->stack, &from->stack_size);
}

/* Continues at @to, or at @entry if that is given, and returns when @to switches back. */
static void switch_to(struct context *self, struct context *to, const ucontext_t *entry)
{
    if (_setjmp(self->registers) == 0) {
        announce_switch(self, to);
        if (entry)
            (void)setcontext(entry);
        _longjmp(to->registers, 1);
    }
    confirm_switch(self, to);
}

/* makecontext() passes only ints, so the pointer arrives in two halves. */
static void coroutine_main(unsigned high, unsigned low)
{
    struct coroutine *c = (struct coroutine *)(uintptr_t)((uint64_t)high << 32 | low);

    confirm_switch(&c->self, &c->waker);
    for (;;) {
        int status;

        switch_to(&c->self, &c->waker, NULL);
        status = c->fn(&c->fiber, c->arg);
        if (c->group && c->group->status == 0)
            c->group->status = status;
        fiber_release(&c->fiber, 0);
        c->state = ENDED;
    }
}

/* Returns NULL if the process is out of address space or of memory mappings. */
static char *stack_map(void)
{
    char *mapping = mmap(NULL, GUARD_SIZE + STACK_SIZE, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK, -1, 0);

    if (mapping == MAP_FAILED)
        return NULL;
    if (mprotect(mapping, GUARD_SIZE, PROT_NONE) == 0)
        return mapping;
    (void)munmap(mapping, GUARD_SIZE + STACK_SIZE);
    return NULL;
}

static struct coroutine *coroutine_new(char *mapping)
{
    struct coroutine *c = tc_calloc(1, sizeof *c);
    ucontext_t entry;

    c->mapping = mapping;
    ASSERT(getcontext(&entry) == 0);
    c->self.stack = entry.uc_stack.ss_sp = c->mapping + GUARD_SIZE;
    c->self.stack_size = entry.uc_stack.ss_size = STACK_SIZE;
    entry.uc_link = NULL;
    makecontext(&entry, (void (*)(void))coroutine_main, 2, (unsigned)((uint64_t)(uintptr_t)c >> 32), (unsigned)(uintptr_t)c);
    switch_to(&c->waker, &c->self, &entry);
    return c;
}

static void coroutine_free(struct coroutine *c)
{
    while (c->n_cleanups > 0) { /* of a fiber that is abandoned */
        struct cleanup last = c->cleanups[--c->n_cleanups];

        if (last.drop)
            last.drop(last.arg);
    }
    if (c->fiber.set->env)
        env_timer_cancel(c->fiber.env, &c->timer);
    if (asan_unpoison) /* The frames that were never left must not affect the next mapping at this address. */
        asan_unpoison(c->self.stack, STACK_SIZE);
    (void)munmap(c->mapping, GUARD_SIZE + STACK_SIZE);
    free(c->cleanups);
    free(c);
}

/* ---- The life of a fiber ---- */

static void on_timer(struct env_timer *t)
{
    fiber_wake(&container_of(t, struct coroutine, timer)->fiber);
}

static struct fiber *fiber_new(const char *origin, struct fibers *set, fiber_fn *fn, void *arg, struct fiber_group *group)
{
    struct coroutine *c = set->spare;

    if (c) {
        set->spare = c->next;
        set->n_spare--;
    } else {
        char *mapping = stack_map();

        if (!mapping)
            return NULL;
        c = coroutine_new(mapping);
    }
    c->fiber = (struct fiber){.set = set, .env = set->env};
    c->state = WAITING;
    c->origin = origin;
    c->fn = fn;
    c->arg = arg;
    c->group = group;
    c->timer.fn = on_timer;
    DL_APPEND(set->active, c);
    set->n++;
    return &c->fiber;
}

static void fiber_ended(struct coroutine *c)
{
    struct fibers *set = c->fiber.set;
    struct fiber_group *group = c->group;

    env_timer_cancel(set->env, &c->timer);
    DL_DELETE(set->active, c);
    set->n--;
    if (set->n_spare < SPARE_MAX) {
        LL_PREPEND(set->spare, c);
        set->n_spare++;
    } else {
        coroutine_free(c);
    }
    if (group) {
        group->running--;
        fiber_wake(group->parent);
    }
}

int fiber_start_from(const char *origin, struct fibers *set, fiber_fn *fn, void *arg)
{
    struct fiber *f = fiber_new(origin, set, fn, arg, NULL);

    if (!f)
        return -TC_E_NOMEM;
    fiber_wake(f);
    return 0;
}

void fibers_fini(struct fibers *set)
{
    struct coroutine *first = TAKE(set->active);

    for (struct coroutine *c = first ? first->prev : NULL, *older; c; c = older) { /* A member of a group may use its parent's objects. */
        older = c == first ? NULL : c->prev;
        ASSERT(c->state == WAITING);
        coroutine_free(c);
    }
    while (set->spare) {
        struct coroutine *c = set->spare;

        set->spare = c->next;
        coroutine_free(c);
    }
    set->n = set->n_spare = 0;
}

struct fiber *fiber_adopt(struct fibers *set, int (*run)(struct env *env), void (*stop)(struct env *env, int code))
{
    struct coroutine *c = tc_malloc(sizeof *c);

    *c = (struct coroutine){.fiber = {.set = set, .env = set->env}, .state = RUNNING, .run = run, .stop = stop, .timer.fn = on_timer};
    return &c->fiber;
}

void fiber_disown(struct fiber *f)
{
    struct coroutine *c = coroutine_of(f);

    ASSERT(c->run && c->state == RUNNING);
    fiber_release(f, 0);
    env_timer_cancel(f->env, &c->timer);
    free(c->cleanups);
    free(c);
}

void fiber_cancel(struct fiber *f)
{
    f->cancelled = true;
    fiber_wake(f);
}

bool fiber_cancelled(const struct fiber *f)
{
    const struct fiber_group *g = coroutine_of(f)->group;

    return !f->shielded && (f->cancelled || (g && (g->status != 0 || fiber_cancelled(g->parent))));
}

/* ---- Waiting ---- */

void fiber_wake(struct fiber *f)
{
    struct coroutine *c = coroutine_of(f);

    if (c->state != WAITING)
        return;
    c->budget = work_budget();
    if (c->stop) {
        c->stop(f->env, 0);
        return;
    }
    c->state = RUNNING;
    switch_to(&c->waker, &c->self, NULL);
    if (c->state == ENDED)
        fiber_ended(c);
}

void fiber_wait(struct fiber *f)
{
    struct coroutine *c = coroutine_of(f);

    ASSERT(c->state == RUNNING);
    c->state = WAITING;
    if (c->run) {
        (void)c->run(f->env);
        c->state = RUNNING;
    } else {
        ASSERT((size_t)((char *)__builtin_frame_address(0) - c->mapping) < GUARD_SIZE + STACK_SIZE);
        switch_to(&c->self, &c->waker, NULL);
    }
}

bool fiber_wait_until(struct fiber *f, uint64_t deadline)
{
    struct coroutine *c = coroutine_of(f);

    env_timer_set_from(c->origin, f->env, &c->timer, deadline);
    fiber_wait(f);
    env_timer_cancel(f->env, &c->timer);
    return env_now(f->env) < deadline;
}

void fiber_wake_soon(struct fiber *f)
{
    env_timer_set_from(coroutine_of(f)->origin, f->env, &coroutine_of(f)->timer, env_now(f->env));
}

int fiber_sleep_until(struct fiber *f, uint64_t deadline)
{
    while (!fiber_cancelled(f) && fiber_wait_until(f, deadline))
        ;
    return fiber_cancelled(f) ? -TC_E_CANCELLED : 0;
}

int fiber_sleep_ms(struct fiber *f, uint64_t ms)
{
    return fiber_sleep_until(f, env_now(f->env) + ms * NS_PER_MS);
}

int fiber_yield(struct fiber *f)
{
    if (!work_left(&coroutine_of(f)->budget))
        return fiber_sleep_until(f, env_now(f->env));
    return fiber_cancelled(f) ? -TC_E_CANCELLED : 0;
}

int fiber_await(struct fiber *f)
{
    return fiber_await_or_interrupt(f, NULL, NULL);
}

int fiber_await_or_interrupt(struct fiber *f, fiber_cleanup_fn *interrupt, void *arg)
{
    struct coroutine *c = coroutine_of(f);

    for (c->awaits = true; c->awaits; fiber_wait(f)) {
        if (interrupt && fiber_cancelled(f))
            TAKE(interrupt)(f, arg);
    }
    return c->status;
}

void fiber_complete(struct fiber *f, int status, struct fiber_reply reply)
{
    struct coroutine *c = coroutine_of(f);

    ASSERT(c->awaits && c->state == WAITING);
    c->awaits = false;
    c->status = status;
    f->reply = reply;
    fiber_wake(f);
}

struct job {
    struct env_job job;
    struct fiber *f;
    void (*fn)(void *arg);
    void *arg;
};

static void run_job(struct env_job *j)
{
    struct job *job = container_of(j, struct job, job);

    job->fn(job->arg);
}

static void on_job_done(struct env_job *j)
{
    fiber_complete(container_of(j, struct job, job)->f, 0, (struct fiber_reply){0});
}

void fiber_run_job(struct fiber *f, struct env_queue *queue, void (*fn)(void *arg), void *arg)
{
    struct job job = {.job = {.run = run_job, .done = on_job_done}, .f = f, .fn = fn, .arg = arg};

    env_job_submit_from(coroutine_of(f)->origin, f->env, queue, &job.job);
    (void)fiber_await(f);
}

/* ---- Ownership ---- */

static void push_cleanup(struct fiber *f, struct cleanup cleanup)
{
    struct coroutine *c = coroutine_of(f);

    if (c->n_cleanups == c->cleanups_cap) {
        c->cleanups_cap = MAX(2 * c->cleanups_cap, (size_t)32);
        c->cleanups = tc_realloc(c->cleanups, c->cleanups_cap * sizeof *c->cleanups);
    }
    c->cleanups[c->n_cleanups++] = cleanup;
}

void fiber_defer(struct fiber *f, fiber_cleanup_fn *fn, void *arg)
{
    push_cleanup(f, (struct cleanup){.fn = fn, .arg = arg});
}

void *fiber_hold(struct fiber *f, void (*drop)(void *object), void *object)
{
    push_cleanup(f, (struct cleanup){.drop = drop, .arg = object});
    return object;
}

void *fiber_own(struct fiber *f, void *memory)
{
    return fiber_hold(f, free, memory);
}

static void drop_buf(void *b)
{
    buf_unref(b);
}

struct buf *fiber_own_buf(struct fiber *f, struct buf *b)
{
    return fiber_hold(f, drop_buf, b);
}

void *fiber_alloc(struct fiber *f, size_t size, fiber_cleanup_fn *fini)
{
    void *memory = fiber_own(f, tc_calloc(1, size));

    if (fini)
        fiber_defer(f, fini, memory);
    return memory;
}

size_t fiber_mark(const struct fiber *f)
{
    return coroutine_of(f)->n_cleanups;
}

void fiber_release(struct fiber *f, size_t mark)
{
    struct coroutine *c = coroutine_of(f);
    bool shielded = f->shielded;

    f->shielded = true;
    while (c->n_cleanups > mark) {
        struct cleanup last = c->cleanups[--c->n_cleanups];

        if (last.fn)
            last.fn(f, last.arg);
        else
            last.drop(last.arg);
    }
    f->shielded = shielded;
}

/* ---- Groups ---- */

int fiber_group_start(struct fiber_group *g, fiber_fn *fn, const void *arg, size_t size)
{
    while (g->running >= (g->parent->set->n < CROWD ? g->max : 1) && g->status == 0)
        fiber_wait(g->parent);
    if (g->status == 0) {
        struct fiber *child = fiber_new(coroutine_of(g->parent)->origin, g->parent->set, fn, NULL, g);

        if (!child)
            return g->status = -TC_E_NOMEM;
        coroutine_of(child)->arg = fiber_own(child, memcpy(tc_malloc(size), arg, size));
        g->running++;
        fiber_wake(child);
    }
    return g->status;
}

int fiber_group_wait(struct fiber_group *g, int status)
{
    if (g->status == 0)
        g->status = status;
    while (g->running > 0)
        fiber_wait(g->parent);
    return g->status;
}
