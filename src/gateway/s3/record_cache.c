/* SPDX-License-Identifier: Apache-2.0 */
#include "gateway/s3/record_cache.h"

#define SLOTS 8192
#define CACHED_MAX 512 /* bytes of one record, so the cache takes at most 4 MiB */

/* Setting an attribute changes both `change` and the ctime, so an entry never has to be invalidated. */
struct s3_cached_record {
    uint64_t ino, change, ctime;
    struct buf *text;
};

struct load {
    struct s3 *s3;
    struct s3_object *object;
    tc_status_fn *done;
    void *arg;
};

static struct s3_cached_record *slot_of(struct s3 *s3, uint64_t ino)
{
    if (!s3->records)
        s3->records = tc_calloc(SLOTS, sizeof *s3->records);
    return &s3->records[ino % SLOTS];
}

static void take(struct s3_object *o, const void *text, size_t len)
{
    s3_record_parse(text, len, &o->record);
    s3_object_validate(o);
}

static void on_value(void *arg, int status, const void *data, size_t len)
{
    struct load l = *(struct load *)arg;
    const struct facts *f = &l.object->facts;

    free(arg);
    if (status == 0 && len > 0 && len <= CACHED_MAX) {
        struct s3_cached_record *slot = slot_of(l.s3, f->ino);

        buf_unref(slot->text);
        *slot = (struct s3_cached_record){f->ino, f->change, f->ctime, buf_copy(data, (uint32_t)len)};
    }
    if (status == 0)
        take(l.object, data, len);
    l.done(l.arg, status == -TC_E_NODATA ? 0 : status);
}

bool s3_record_load(struct s3 *s3, struct s3_object *o, tc_status_fn *done, void *arg)
{
    const struct s3_cached_record *slot = slot_of(s3, o->facts.ino);
    struct load *l;

    s3_fields_fini(&o->record);
    if (o->facts.xattrs == 0)
        return false;
    if (slot->ino == o->facts.ino && slot->change == o->facts.change && slot->ctime == o->facts.ctime) {
        take(o, slot->text->data, slot->text->len);
        return false;
    }
    l = tc_malloc(sizeof *l);
    *l = (struct load){s3, o, done, arg};
    (void)tc_getxattr(s3->f->client, o->facts.ino, S3_ATTRIBUTE, on_value, l);
    return true;
}

void s3_record_store(struct s3 *s3, uint64_t ino, const struct s3_fields *record, uint32_t flags, tc_status_fn *done, void *arg)
{
    char *text = s3_record_format(record);

    (void)tc_setxattr(s3->f->client, ino, S3_ATTRIBUTE, text, strlen(text), flags, done, arg);
    free(text);
}

void s3_records_free(struct s3 *s3)
{
    for (unsigned i = 0; s3->records && i < SLOTS; i++)
        buf_unref(s3->records[i].text);
    free(s3->records);
}
