/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the headers, the parameters and the address of an S3 request, and authenticates it (identify.h). */
#include "gateway/s3/identify.h"

#include "gateway/home.h"
#include "gateway/s3/protocol/host.h"
#include "gateway/s3/protocol/query.h"

#define FIELDS_MAX 256

/* ---- the message ---- */

struct reader {
    struct s3_message *message;
    unsigned n;
    enum s3_error error;
};

static void read_header(struct reader *reader, const char *name, const char *value)
{
    if (++reader->n > FIELDS_MAX)
        reader->error = S3_TOO_MANY_HEADERS;
    else
        s3_fields_add_header(&reader->message->headers, name, value);
}

static void read_parameter(struct reader *reader, const char *raw_name, const char *raw_value)
{
    char *name = s3_url_decode(raw_name, strlen(raw_name)), *value = s3_url_decode(raw_value, strlen(raw_value));

    if (++reader->n > FIELDS_MAX)
        reader->error = S3_TOO_MANY_HEADERS;
    else if (!name || !value)
        reader->error = S3_BAD_URI;
    else if (*name)
        s3_fields_add(&reader->message->query, name, value);
    free(name);
    free(value);
}

static bool read_address(struct s3_request *r)
{
    const char *path = r->message.path;
    char bucket[S3_HOST_SIZE];

    r->host_bucket = s3_host_classify(s3_field_text(&r->message.headers, "host"), r->s3->host_names, bucket) == S3_HOST_BUCKET;
    if (!r->host_bucket)
        return s3_resource_parse(path, strlen(path), &r->bucket, &r->key);
    exchange_log_field(r->http->x, "bucket", bucket);
    path += *path == '/';
    r->message.host_bucket = r->bucket = tc_strdup(bucket);
    r->key = s3_url_decode(path, strlen(path));
    return r->key != NULL;
}

enum s3_error s3_read_message(struct s3_request *r)
{
    const struct exchange_request *req = exchange_asks(r->http->x);
    const struct http_fields *headers = exchange_header_lines(r->http->x), *query = exchange_query(r->http->x);
    struct reader reader = {.message = &r->message};

    r->message = (struct s3_message){.method = req->method, .path = req->path};
    for (unsigned i = 0; i < headers->n; i++)
        read_header(&reader, headers->items[i].name, headers->items[i].value ? headers->items[i].value : "");
    for (unsigned i = 0; i < query->n; i++)
        read_parameter(&reader, query->items[i].name, query->items[i].value ? query->items[i].value : "");
    return reader.error != S3_OK ? reader.error : read_address(r) ? S3_OK : S3_BAD_URI;
}

/* ---- the user ---- */

enum s3_error s3_authenticate(struct s3_request *r)
{
    enum s3_error error = s3_signature_parse(&r->signature, &r->message);
    struct user *user;

    if (error == S3_ANONYMOUS && r->s3->anonymous) {
        r->user = r->s3->anonymous;
        return S3_OK;
    }
    if (error != S3_OK)
        return error;
    user = login_s3_user(r->s3->login, r->signature.access_key);
    if (!user)
        return S3_UNKNOWN_KEY;
    error = s3_signature_verify(&r->signature, &r->message, hash_s3_secret(user->hash), env_realtime(r->s3->files->fs.env) / NS_PER_S);
    if (error != S3_OK)
        return error;
    r->user = user;
    exchange_set_user(r->http->x, user);
    s3_query_hoist(&r->message);
    return S3_OK;
}

/* ---- the address ---- */

static int refuse_address(struct s3_request *r, const char *host, const char *domain)
{
    return s3_fail_because(r, S3_BAD_REQUEST, "Cannot tell whether the host name names a bucket. Add %s to the gateway's names if it does, "
                           "and %s if it does not.", domain, host);
}

int s3_check_address(struct s3_request *r)
{
    char host[S3_HOST_SIZE];
    struct node home, bucket = {0};
    int status;

    if (s3_host_classify(s3_field_text(&r->message.headers, "host"), r->s3->host_names, host) != S3_HOST_UNKNOWN)
        return 0;
    if (!*r->key && s3_names_object_operation(s3_field_text(&r->message.query, "x-id"))) /* Some SDKs name the operation. */
        return refuse_address(r, host, strchr(host, '.') + 1);
    status = home_find(r->f, r->user, &home);
    for (char *dot = strchr(host, '.'); dot && status == 0; dot = strchr(dot + 1, '.')) {
        *dot = '\0';
        if (s3_bucket_name_valid(host) && strcmp(host, r->bucket) != 0)
            status = pathfs_probe(r->f, home.ino, home.ino, host, &bucket);
        *dot = '.';
        if (S_ISDIR(bucket.mode))
            return refuse_address(r, host, dot + 1);
    }
    return status == -TC_E_NXIO || status == -TC_E_NOTDIR ? 0 : status; /* The user has no directory, and hence no buckets. */
}

const char *s3_object_url(const struct s3_request *r)
{
    const char *protocol = s3_field_text(&r->message.headers, "x-forwarded-proto");
    const char *path = fiber_own(r->f, r->host_bucket ? tc_strdup(r->key) : tc_asprintf("%s/%s", r->bucket, r->key));
    bool secure = exchange_is_secure(r->http->x) || s3_starts_with(protocol, "https");

    return fiber_own(r->f, tc_asprintf("http%s://%s/%s", secure ? "s" : "", s3_host_printable(exchange_header(r->http->x, "Host")),
                                       (char *)fiber_own(r->f, s3_url_encode(path, true))));
}
