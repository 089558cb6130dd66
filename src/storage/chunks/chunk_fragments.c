/* SPDX-License-Identifier: Apache-2.0 */
/* Implements chunk_fragments.h. */
#include "storage/chunks/chunk_fragments.h"

#include <inttypes.h>
#include <stdio.h>

#include "storage/chunks/fragment_rows.h"

enum { AT_GROUP = 1, AT_INO = 9, AT_SPAN = 17, AT_NUMBER = 21, AT_HASH = 29, AT_POSITION = 37 };

struct slice fragment_key_encode(const struct fragment_key *key, uint8_t out[FRAGMENT_KEY_BYTES])
{
    out[0] = FRAGMENT_TABLE;
    key_field_put(out + AT_GROUP, key->group, 8);
    key_field_put(out + AT_INO, key->ino, 8);
    key_field_put(out + AT_SPAN, key->span, 4);
    key_field_put(out + AT_NUMBER, key->stripe.number, 8);
    key_field_put(out + AT_HASH, key->stripe.hash, 8);
    out[AT_POSITION] = key->position;
    return slice_of(out, FRAGMENT_KEY_BYTES);
}

struct fragment_key fragment_key_decode(const uint8_t bytes[FRAGMENT_KEY_BYTES])
{
    return (struct fragment_key){.group = key_field_get(bytes + AT_GROUP, 8), .ino = key_field_get(bytes + AT_INO, 8),
                                 .stripe = {key_field_get(bytes + AT_NUMBER, 8), key_field_get(bytes + AT_HASH, 8)},
                                 .span = (uint32_t)key_field_get(bytes + AT_SPAN, 4), .position = bytes[AT_POSITION]};
}

bool fragment_same_stripe(const struct fragment_key *a, const struct fragment_key *b)
{
    return a->stripe.hash == b->stripe.hash && a->stripe.number == b->stripe.number && a->group == b->group && a->ino == b->ino &&
           a->span == b->span;
}

int fragment_file_dir(const struct fragment_key *key)
{
    return (int)(key->group % FILE_DIRS);
}

void fragment_file_path(const struct chunk_store *cs, const struct fragment_key *key, uint64_t file, char out[FRAGMENT_PATH_SIZE])
{
    int len = snprintf(out, FRAGMENT_PATH_SIZE, "%s/", cs->file_dirs[fragment_file_dir(key)]);

    ASSERT(len > 0 && len <= FRAGMENT_PATH_SIZE - FRAGMENT_NAME_SIZE);
    fragment_file_name(key, file, out + len);
}

void fragment_file_name(const struct fragment_key *key, uint64_t file, char out[FRAGMENT_NAME_SIZE])
{
    int len = snprintf(out, FRAGMENT_NAME_SIZE, "s%" PRIx64 "-%" PRIx64 "-%" PRIx32 "-%" PRIx64 "-%" PRIx64 "-%x.%" PRIx64, key->group,
                       key->ino, key->span, key->stripe.number, key->stripe.hash, (unsigned)key->position, file);

    ASSERT(len > 0 && len < FRAGMENT_NAME_SIZE);
}

bool fragment_file_name_parse(const char *name, struct fragment_key *ret_key, uint64_t *ret_file)
{
    char canonical[FRAGMENT_NAME_SIZE], *end;
    uint64_t fields[7] = {0};
    struct fragment_key key;
    const char *at = name;

    if (name[0] != 's')
        return false;
    for (size_t i = 0; i < ARRAY_SIZE(fields) && *at; i++, at = end)
        fields[i] = strtoull(at + 1, &end, 16);
    key = (struct fragment_key){.group = fields[0], .ino = fields[1], .span = (uint32_t)fields[2], .stripe = {fields[3], fields[4]},
                                .position = (uint8_t)fields[5]};
    fragment_file_name(&key, fields[6], canonical);
    if (strcmp(name, canonical) != 0)
        return false;
    *ret_key = key;
    *ret_file = fields[6];
    return true;
}

/* ---- the census ---- */

static int by_group(const void *a, const void *b)
{
    const uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;

    return x < y ? -1 : x > y;
}

/* The list starts with the groups of the rows that are on their way through the journal. */
static void census_run(struct env_job *job)
{
    static const uint8_t first = FRAGMENT_TABLE, end = FRAGMENT_TABLE + 1;
    struct fragment_census *c = container_of(job, struct fragment_census, job);
    struct kv_iter *it = kv_iter_new(c->cs->kv, c->snapshot, slice_of(&first, 1), slice_of(&end, 1));
    uint8_t after[FRAGMENT_KEY_BYTES + 1]; /* follows every key of one group */
    uint32_t capacity = c->n, distinct = 0;

    memset(after, UINT8_MAX, sizeof after);
    while (kv_iter_valid(it) && kv_iter_key(it).len == FRAGMENT_KEY_BYTES) {
        if (c->n == capacity) {
            capacity = 2 * capacity + 1;
            c->groups = tc_realloc(c->groups, capacity * sizeof(*c->groups));
        }
        memcpy(after, kv_iter_key(it).data, AT_INO);
        c->groups[c->n++] = key_field_get(after + AT_GROUP, 8);
        kv_iter_seek(it, slice_of(after, sizeof after));
    }
    c->status = kv_iter_valid(it) ? -TC_E_VERSION : kv_iter_error(it);
    kv_iter_free(it);
    qsort(c->groups, c->n, sizeof(*c->groups), by_group);
    for (uint32_t i = 0; i < c->n; i++) {
        if (!distinct || c->groups[i] != c->groups[distinct - 1])
            c->groups[distinct++] = c->groups[i];
    }
    c->n = distinct;
}

static void census_done(struct env_job *job)
{
    struct fragment_census *c = container_of(job, struct fragment_census, job);

    cs_job_done(c->cs, job);
    kv_snapshot_free(c->cs->kv, TAKE(c->snapshot));
    c->done(c, cs_kv_trouble(c->cs, c->status));
}

int fragment_census_start(struct chunk_store *cs, struct env_queue *queue, struct fragment_census *c)
{
    ASSERT(!c->snapshot);
    if (cs->failed || cs->kv_read_only) /* The index may lack what the journal has. */
        return -TC_E_AGAIN;
    fragment_census_fini(c);
    c->cs = cs;
    c->groups = fragments_journaling(cs, &c->n);
    c->snapshot = kv_snapshot_new(cs->kv);
    c->job = (struct env_job){.run = census_run, .done = census_done};
    cs_job(cs, queue, &c->job);
    return 0;
}

void fragment_census_fini(struct fragment_census *c)
{
    if (c->snapshot)
        kv_snapshot_free(c->cs->kv, TAKE(c->snapshot));
    free(TAKE(c->groups));
    c->n = 0;
}
