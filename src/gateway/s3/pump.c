/* SPDX-License-Identifier: Apache-2.0 */
#include "gateway/s3/pump.h"

#include "gateway/s3/record.h"

#define PIECE (256u << 10)

static void on_closed(void *arg, int status)
{
    struct s3_pump *p = arg;

    if (status == 0 && p->record)
        s3_record_set_sums(p->record, &p->sums[S3_SUM_MD5], &p->sums[S3_SUM_CHECKSUM]);
    for (unsigned i = 0; i < S3_SUMS; i++)
        s3_sum_fini(&p->sums[i]);
    free(TAKE(p->piece));
    p->done(p->arg, status);
}

static void advance(void *arg);

static void on_read(void *arg, int status, const struct iovec *iov, int n_iov, size_t len)
{
    struct s3_pump *p = arg;

    p->reading = false;
    p->piece_at = 0;
    p->piece_len = read_gather(p->piece, status, iov, n_iov);
    if (status < 0 || len == 0) /* the source may have been truncated */
        s3_sink_close(&p->sink, status < 0 ? status : S3_CONTENDED, on_closed);
    else
        advance(p);
}

static void advance(void *arg)
{
    struct s3_pump *p = arg;

    if (p->reading)
        return;
    if (p->sink.status == 0)
        p->piece_at += s3_sink_write(&p->sink, p->piece + p->piece_at, p->piece_len - p->piece_at);
    if (p->sink.status != 0 || p->sink.taken == p->len || p->s3->f->leaving) {
        s3_sink_close(&p->sink, p->sink.taken == p->len ? 0 : -TC_E_SHUTDOWN, on_closed);
    } else if (p->piece_at == p->piece_len) {
        p->reading = true;
        (void)tc_read(p->s3->f->client, p->from, p->from_off + p->sink.taken, (size_t)MIN(PIECE, p->len - p->sink.taken), on_read, p);
    }
}

void s3_pump_start(struct s3_pump *p)
{
    p->piece = tc_malloc(PIECE);
    p->sink = (struct s3_sink){.s3 = p->s3, .file = p->to, .off = p->to_off, .expected = p->len, .sums = p->record ? p->sums : NULL,
                               .room = advance, .arg = p};
    s3_sum_start(&p->sums[S3_SUM_MD5], p->record ? &s3_md5 : NULL);
    s3_sum_start(&p->sums[S3_SUM_CHECKSUM], p->checksum);
    advance(p);
}
