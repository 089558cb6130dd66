/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The S3 operations that put, get and delete the lifecycle configuration of a bucket, and the headers that tell a client when an object or
 * upload will be deleted. Most requests need the rules for those headers, so the parsed form is cached.
 */
#include "gateway/s3/buckets/settings.h"
#include "gateway/s3/lifecycle/age.h"
#include "gateway/s3/lifecycle/lifecycle.h"
#include "gateway/s3/operations/handlers.h"

static void unref(struct fiber *f TC_UNUSED, void *arg)
{
    struct s3_configuration *c = arg;

    if (!c || --c->refs > 0)
        return;
    s3_rules_fini(&c->rules);
    free(c->text);
    free(c);
}

static struct s3_configuration *parse(const char *text)
{
    struct s3_configuration *c = tc_calloc(1, sizeof *c);
    struct s3_xml *document = s3_xml_parse(text, strlen(text));

    *c = (struct s3_configuration){.refs = 1, .text = tc_strdup(text)};
    (void)s3_rules_parse(document, &c->rules, &c->problem);
    s3_xml_free(document);
    return c;
}

int s3_lifecycle_get(struct fiber *f, struct s3 *s3, const struct s3_bucket *bucket, const struct s3_configuration **ret)
{
    struct s3_configuration **slot = &s3->lifecycle.parsed[bucket->dir->ino % ARRAY_SIZE(s3->lifecycle.parsed)];
    const char *text;
    int status = s3_own_setting_get(f, s3, bucket, S3_SETTING_LIFECYCLE, &text);

    *ret = NULL;
    if (status != 0 || !text)
        return status;
    if (!*slot || strcmp((*slot)->text, text) != 0) {
        unref(f, *slot);
        *slot = parse(text);
    }
    (*slot)->refs++;
    fiber_defer(f, unref, *slot);
    *ret = *slot;
    return 0;
}

void s3_lifecycle_free(struct s3 *s3)
{
    for (size_t i = 0; i < ARRAY_SIZE(s3->lifecycle.parsed); i++)
        unref(NULL, s3->lifecycle.parsed[i]);
}

/* ---- Operations ---- */

/* This concerns only transitions, but the AWS provider of Terraform waits until it reads back the default. */
static void add_transition_minimum(struct s3_request *r)
{
    s3_add(r, "x-amz-transition-default-minimum-object-size", "all_storage_classes_128K");
}

int s3_put_lifecycle(struct s3_request *r)
{
    struct s3_rules rules = {0};
    const char *why = NULL, *text;
    int status = (int)s3_rules_parse(r->document, &rules, &why);

    if (status != 0)
        return s3_fail_because(r, status, "%s", why);
    text = fiber_own(r->f, s3_rules_format(r->document, &rules));
    s3_rules_fini(&rules);
    if (tc_client_level(pathfs_of(r->f)->client) < LEVEL_EXPECT)
        return s3_fail_because(r, S3_OLD_LEVEL, "Lifecycle rules need a higher feature level; finish the upgrade of the cluster.");
    status = s3_own_setting_set(r->f, r->s3, S3_BUCKET_OF(r->resolved), S3_SETTING_LIFECYCLE, text);
    if (status != 0)
        return status;
    add_transition_minimum(r);
    return s3_respond(r, 200);
}

int s3_get_lifecycle(struct s3_request *r)
{
    const struct s3_configuration *c;
    int status = s3_lifecycle_get(r->f, r->s3, S3_BUCKET_OF(r->resolved), &c);
    const char *copied = NULL;
    struct s3_xml *document;

    if (status == 0 && !c)
        status = s3_setting_get(r->f, r->s3, &r->resolved->steps[1], S3_SETTING_LIFECYCLE, &copied);
    if (copied)
        return s3_fail_because(r, S3_NO_LIFECYCLE, "The stored lifecycle configuration was copied from another bucket, or from an older "
                                                   "state of this one, and has no effect until you put it again.");
    if (!c)
        return status ? status : S3_NO_LIFECYCLE;
    if (c->problem)
        return s3_fail_because(r, S3_NO_LIFECYCLE, "The stored lifecycle configuration is invalid and has no effect. %s", c->problem);
    document = s3_xml_parse(c->text, strlen(c->text));
    s3_xml_root(&r->out, document->name);
    s3_rules_write(&r->out, document, &c->rules);
    s3_xml_free(document);
    add_transition_minimum(r);
    return s3_respond_xml(r, "LifecycleConfiguration");
}

int s3_delete_lifecycle(struct s3_request *r)
{
    int status = s3_own_setting_set(r->f, r->s3, S3_BUCKET_OF(r->resolved), S3_SETTING_LIFECYCLE, NULL);

    return status ? status : s3_respond(r, 204);
}

/* ---- Headers. They count real days, whatever s3_lifecycle_day is, and a request does not fail for lack of them. ---- */

static const struct s3_rules *rules_of(struct s3_request *r)
{
    static const struct s3_rules none;
    const struct s3_configuration *c = NULL;

    if (s3_resolved_has_bucket(r->resolved))
        (void)s3_lifecycle_get(r->f, r->s3, S3_BUCKET_OF(r->resolved), &c);
    return c && !r->keeping_alive ? &c->rules : &none;
}

/* Returns the encoded ID of the rule, or NULL if there is nothing to announce. */
static const char *describe(struct s3_request *r, struct s3_due due, char date[HTTP_DATE_SIZE])
{
    if (!due.rule || due.at_ms > UINT64_MAX / NS_PER_MS)
        return NULL;
    http_date(due.at_ms * NS_PER_MS, date);
    return fiber_own(r->f, s3_url_encode(due.rule->id, true));
}

void s3_add_expiration(struct s3_request *r, const struct node *node)
{
    static const struct s3_fields none;
    char date[HTTP_DATE_SIZE];
    const struct s3_rules *rules = rules_of(r);
    struct node keyed = *node;
    const char *id;

    if (rules->n == 0 || s3_steps_named_since(r->resolved, &keyed.named) < 0)
        return;
    id = describe(r, s3_rules_expiry(rules, S3_DAY_MS, r->key, &keyed, r->tags ? r->tags : &none), date);
    if (id)
        s3_add(r, "x-amz-expiration", fiber_own(r->f, tc_asprintf("expiry-date=\"%s\", rule-id=\"%s\"", date, id)));
}

void s3_add_abort_date(struct s3_request *r, const struct node *upload)
{
    char date[HTTP_DATE_SIZE];
    const char *id = describe(r, s3_rules_abort(rules_of(r), S3_DAY_MS, r->key, upload), date);

    s3_add(r, "x-amz-abort-date", id ? date : NULL);
    s3_add(r, "x-amz-abort-rule-id", id);
}
