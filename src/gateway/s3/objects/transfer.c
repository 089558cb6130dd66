/* SPDX-License-Identifier: Apache-2.0 */
/* A copy that cannot share blocks passes through the same writer as an upload. */
#include "gateway/s3/objects/transfer.h"

static void add_to_sums(void *arg, const void *data, size_t len)
{
    for (unsigned i = 0; i < S3_SUMS; i++)
        s3_sum_add((struct s3_sum *)arg + i, data, len);
}

struct pathfs_writer *s3_writer_open(struct s3_request *r, const struct s3_destination *to, uint64_t expected, struct s3_sum *sums)
{
    return pathfs_writer_open(r->f, to->file,
                              (struct pathfs_writer_options){.off = to->off, .expected = expected, .hash = sums ? add_to_sums : NULL,
                                                             .hash_arg = sums, .queue = &r->s3->hashing});
}

int s3_writer_finish(struct pathfs_writer *w, struct s3_sum *sums)
{
    int status = pathfs_writer_sync(w);

    for (unsigned i = 0; status == 0 && sums && i < S3_SUMS; i++)
        s3_sum_end(&sums[i]);
    return status;
}

static void sums_fini(struct fiber *f TC_UNUSED, void *sums)
{
    for (unsigned i = 0; i < S3_SUMS; i++)
        s3_sum_fini((struct s3_sum *)sums + i);
}

static int copy_pieces(struct pathfs_reader *from, struct pathfs_writer *w)
{
    const char *data;
    ssize_t n;

    while ((n = pathfs_reader_next(from, &data)) > 0) {
        int status;

        pathfs_writer_add(w, data, (size_t)n);
        status = pathfs_of(from->f)->stopping ? -TC_E_SHUTDOWN : pathfs_writer_wait(w);
        if (status < 0)
            return status;
    }
    return n == -TC_E_CHANGED || n == -TC_E_NODATA ? S3_CONTENDED : (int)n;
}

int s3_copy_range(struct s3_request *r, struct pathfs_reader *from, uint64_t off, uint64_t len, const struct s3_destination *to,
                  const struct s3_algorithm *checksum)
{
    size_t mark = fiber_mark(r->f);
    struct s3_sum *sums = to->record ? fiber_alloc(r->f, S3_SUMS * sizeof *sums, sums_fini) : NULL;
    struct pathfs_writer *w = s3_writer_open(r, to, len, sums);
    int status = 0;

    if (sums) {
        s3_sum_start(&sums[S3_SUM_MD5], &s3_md5);
        s3_sum_start(&sums[S3_SUM_CHECKSUM], checksum);
    }
    if (len > 0) {
        pathfs_reader_select(from, off, len);
        status = copy_pieces(from, w);
    }
    status = status ? status : s3_writer_finish(w, sums);
    if (status == 0 && sums)
        s3_record_set_sums(to->record, &sums[S3_SUM_MD5], &sums[S3_SUM_CHECKSUM]);
    fiber_release(r->f, mark);
    return status;
}
