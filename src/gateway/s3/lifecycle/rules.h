/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Parses the lifecycle rules of an S3 bucket, and computes when they delete an object or abort a multipart upload. It does no I/O.
 *
 * Rules delete data, so the parser refuses every element that it does not know: a misspelled filter must not select the whole bucket. A
 * configuration has 1 to 1000 rules, an ID at most 255 characters, a prefix at most 1024 bytes, and a filter at most 10 tags. Transitions
 * are refused.
 *
 * Times are in milliseconds since 1970, because a rule may reach further into the future than nanoseconds do.
 */
#pragma once

#include "gateway/s3/protocol/tags.h"
#include "pathfs/calls.h"

#define S3_DAY_MS UINT64_C(86400000)

struct s3_rule {
    char *id;
    bool enabled;

    /* The filter, all of which must match. */
    char *prefix;
    struct s3_fields tags;
    uint64_t size_min, size_max; /* inclusive */

    bool expires;        /* It deletes objects, after `days` or, if that is 0, from `date_ms` on. */
    uint64_t days, date_ms;
    uint64_t abort_days; /* 0: it does not abort uploads */

    bool expires_versions; /* It deletes versions that have been noncurrent for `noncurrent_days`, except for the newest `versions_kept`. */
    uint64_t noncurrent_days, versions_kept;
    bool expires_markers; /* It deletes a delete marker at once if that is all that is left of its key. */
};

/* Zero-initialize. */
struct s3_rules {
    struct s3_rule *items;
    unsigned n;
};

/* Fills @rules from a LifecycleConfiguration, which may be NULL. After an error they are empty, and @ret_why is a static message. */
enum s3_error s3_rules_parse(const struct s3_xml *document, struct s3_rules *rules, const char **ret_why);
/* Appends the Rule elements of the document that @rules were parsed from, with an ID for each that had none. */
void s3_rules_write(struct bytes *b, const struct s3_xml *document, const struct s3_rules *rules);
/* The same as a whole document, which the caller frees. */
char *s3_rules_format(const struct s3_xml *document, const struct s3_rules *rules);
void s3_rules_fini(struct s3_rules *rules);

/* The rule that acts first, and when. */
struct s3_due {
    const struct s3_rule *rule; /* NULL: none applies */
    uint64_t at_ms;
};

/*
 * When an object expires. Its age counts from the latest of its creation, its mtime and node->named, which the caller has set to the time
 * when it got its key (age.h). No object expires within a day of that time or of its ctime. As in Amazon S3, the result is rounded up to
 * the end of the day. If @tags is NULL, the object is assumed to have whatever tags a rule asks for.
 */
struct s3_due s3_rules_expiry(const struct s3_rules *rules, uint64_t day_ms, const char *key, const struct node *node,
                              const struct s3_fields *tags);

/* A noncurrent version, or a delete marker. */
struct s3_past {
    const char *key;
    const struct node *node;      /* NULL for a delete marker, which matches no rule with a tag or size filter */
    const struct s3_fields *tags; /* as above */
    uint64_t time, superseded;    /* in nanoseconds: when it was created, and when it became noncurrent or 0 */
    uint64_t newer;               /* the key's newer noncurrent versions, without delete markers */
    bool oldest;
};

/* When it is deleted. As in Amazon S3, a rule that expires objects after some days also deletes a lone marker of that age. */
struct s3_due s3_rules_past_expiry(const struct s3_rules *rules, uint64_t day_ms, const struct s3_past *past);
/* When the multipart upload whose directory is @upload is aborted. */
struct s3_due s3_rules_abort(const struct s3_rules *rules, uint64_t day_ms, const char *key, const struct node *upload);
