/* SPDX-License-Identifier: Apache-2.0 */
/* Implements query.h. */
#include "gateway/s3/protocol/query.h"

#include <strings.h>

#include "gateway/s3/protocol/checksums.h"

#define SELECTORS                                                                                                                      \
    "abac accelerate acl analytics append attributes cors delete encryption events intelligent-tiering inventory legal-hold lifecycle " \
    "list-type location logging metadataConfiguration metadataInventoryTable metadataJournalTable metadataTable metrics notification "  \
    "object-lock ownershipControls partNumber policy policyStatus publicAccessBlock renameObject replication requestPayment restore "   \
    "retention select session tagging torrent uploadId uploads versionId versioning versions website"
#define HEADERS                                                                                                     \
    "cache-control content-disposition content-encoding content-language content-length content-md5 content-type " \
    "if-match if-modified-since if-none-match if-unmodified-since range"

static bool find_word(const char *list, const char *word, int (*compare)(const char *, const char *, size_t))
{
    while (*list) {
        size_t n = strcspn(list, " ");

        if (n == strlen(word) && compare(list, word, n) == 0)
            return true;
        list += n + (list[n] == ' ');
    }
    return false;
}

bool s3_has_word(const char *list, const char *word)
{
    return find_word(list, word, strncmp);
}

bool s3_query_is_selector(const char *name)
{
    return find_word(SELECTORS, name, strncasecmp);
}

bool s3_query_is_header(const char *name)
{
    return strncasecmp(name, "x-amz-", strlen("x-amz-")) == 0 || find_word(HEADERS, name, strncasecmp);
}

/* SDKs that presign an upload without its body add the checksum of an empty one, which cannot be meant. */
static bool is_placeholder(const struct s3_field *p)
{
    const struct s3_algorithm *algorithm = s3_checksum_find(p->name);
    struct s3_sum empty = {0};
    char text[S3_SUM_TEXT_SIZE];

    if (!algorithm)
        return strcasecmp(p->name, "x-amz-content-sha256") == 0;
    s3_sum_start(&empty, algorithm);
    s3_sum_end(&empty);
    (void)s3_sum_base64(&empty, text);
    s3_sum_fini(&empty);
    return !*p->value || strcmp(p->value, text) == 0;
}

/* The query is always signed, so it replaces a header that need not be. An x-amz- header must be signed too, and stays. */
void s3_query_hoist(struct s3_message *m)
{
    struct s3_fields hoisted = {0};

    for (unsigned i = 0; i < m->query.n; i++) {
        const struct s3_field *p = &m->query.items[i];

        if (s3_query_is_header(p->name) && !is_placeholder(p) && !s3_field(&hoisted, p->name))
            s3_fields_add_header(&hoisted, p->name, p->value);
    }
    for (unsigned i = 0; i < hoisted.n; i++) {
        const struct s3_field *h = &hoisted.items[i];

        if (!s3_starts_with(h->name, "x-amz-") || !s3_field(&m->headers, h->name))
            s3_fields_set(&m->headers, h->name, h->value);
    }
    s3_fields_fini(&hoisted);
}
