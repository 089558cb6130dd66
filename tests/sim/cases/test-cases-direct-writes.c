/* SPDX-License-Identifier: Apache-2.0 */
/* Scripted cases: the truncation with which the kernel undoes a failed direct write (PROTOCOL 5.8), and the parts of an append. */
#include "client/inodes/inodes.h"
#include "common/wire/wire.h"
#include "sim/scene.h"

enum { PENDING = 1, PART = 4096 };

static void on_entry(void *arg, int status, const struct tc_entry *e TC_UNUSED)
{
    *(int *)arg = status;
}

static void on_write(void *arg, int status, size_t len TC_UNUSED, uint64_t off TC_UNUSED)
{
    *(int *)arg = status;
}

static int await(struct actor *a, const int *status)
{
    while (*status == PENDING)
        actor_sleep(a, NS_PER_MS);
    return *status;
}

static struct tc_call *part_start(struct actor *a, uint64_t off, uint32_t flags, int *status)
{
    const struct scene *s = a->arg;
    struct buf *data = buf_copy((char[PART]){'p'}, PART);
    struct tc_call *call = tc_write_with(a->cl->tc, s->f, data, 0, PART, off, TC_WRITE_DIRECT | flags, on_write, status);

    *status = PENDING;
    buf_unref(data);
    return call;
}

static void write_part(struct actor *a, uint64_t off)
{
    (void)part_start(a, off, 0, &a->status);
    ck_assert_int_eq(await(a, &a->status), 0);
}

static void undo_start(struct actor *a, uint64_t size)
{
    struct scene *s = a->arg;

    s->status = PENDING;
    (void)tc_undo_write(a->cl->tc, s->f, &(struct setattr_req){.ino = s->ino, .mask = SET_SIZE, .size = size}, on_entry, &s->status);
}

static void expect(struct actor *a, int status, uint64_t size)
{
    struct scene *s = a->arg;

    ck_assert_int_eq(await(a, &s->status), status);
    ck_assert_int_eq(a_getattr(a, s->ino), 0);
    ck_assert_uint_eq(a->size, size);
}

static void appender(struct actor *a)
{
    const struct scene *s = a->arg;
    struct tc_file *f;

    ck_assert_int_eq(a_open(a, s->ino, TC_OPEN_WRITE, &f), 0);
    ck_assert_int_eq(a_write(a, f, "x", 1, 0, true), 0);
    ck_assert_int_eq(a_fsync(a, f), 0);
}

static void other_client_appends(struct actor *a)
{
    const struct actor *other = actor_new(&a->c->clients[1], appender, a->arg);

    while (!other->done)
        actor_sleep(a, NS_PER_MS);
}

static void undo_variants(struct actor *a)
{
    ck_assert_int_eq(make_file(a, LEN), 0);
    write_part(a, LEN);
    undo_start(a, LEN);
    expect(a, 0, LEN);
    write_part(a, LEN);
    undo_start(a, 0);
    expect(a, -TC_E_IO, LEN);
    undo_start(a, LEN + PART);
    expect(a, -TC_E_IO, LEN);
    write_part(a, LEN);
    other_client_appends(a);
    undo_start(a, LEN);
    expect(a, -TC_E_IO, LEN + PART + 1);
}

static void undo_is_delayed(struct actor *a)
{
    struct scene *s = a->arg;

    ck_assert_int_eq(make_file(a, LEN), 0);
    write_part(a, LEN);
    ck_assert_int_eq(a_fsync(a, s->f), 0);
    s->holds[0] = (struct hold){.type = MSG_SETATTR, .kind = WIRE_REQUEST, .ns = UINT64_MAX, .times = 1000};
    undo_start(a, LEN);
    other_client_appends(a);
    ck_assert_uint_lt(s->holds[0].times, 1000);
    s->holds[0].times = 0;
    expect(a, -TC_E_IO, LEN + PART + 1);
}

static void first_part_fails(struct actor *a)
{
    struct scene *s = a->arg;
    struct tc_call *first;

    ck_assert_int_eq(make_file(a, LEN), 0);
    other_client_appends(a);
    first = part_start(a, LEN, TC_WRITE_APPEND, &a->status);
    (void)part_start(a, LEN + PART, TC_WRITE_APPEND, &s->status);
    tc_client_cancel(a->cl->tc, first);
    expect(a, -TC_E_CANCELLED, LEN + 1);
    ck_assert(s->f->flags & FILE_WRITE_FAILED);
    ck_assert_int_ne(series_position(s->f->ino, LEN, true).origin, POSITION_CALLER);
    ck_assert_int_eq(series_position(s->f->ino, 0, true).origin, POSITION_CALLER);
    (void)part_start(a, LEN, TC_WRITE_APPEND, &s->status);
    expect(a, 0, LEN + 1 + PART);
    ck_assert(!(s->f->flags & FILE_WRITE_FAILED));
}

static void play(actor_fn *fn)
{
    struct scene s = {.behind = true, .trash = 3600, .ttl_ms = 10000};

    ck_assert(scene_start(&s, 2, NULL));
    ck_assert_msg(scene_wait(&s, &actor_new(&s.c->clients[0], fn, &s)->done, 60000), "%s", s.c->why);
    cluster_free(s.c);
}

START_TEST(only_own_bytes)
{
    play(undo_variants);
}
END_TEST

START_TEST(late_request)
{
    play(undo_is_delayed);
}
END_TEST

START_TEST(no_tail_without_head)
{
    play(first_part_fails);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {only_own_bytes, late_request, no_tail_without_head};

    return cases_run("direct-writes", tests, ARRAY_SIZE(tests));
}
