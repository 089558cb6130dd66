/* SPDX-License-Identifier: Apache-2.0 */
/* Parses and evaluates lifecycle rules (rules.h). The parser records the first error, and its result counts only if there was none. */
#include "gateway/s3/lifecycle/rules.h"

#include <time.h>

#include "gateway/s3/protocol/key.h"

#define ROOT "LifecycleConfiguration"
#define RULES_MAX 1000
#define ID_MAX 255
#define DAYS_MAX INT32_MAX
#define FILTERS "Prefix", "Tag", "ObjectSizeGreaterThan", "ObjectSizeLessThan"
#define NAMES(...) ((const char *const[]){__VA_ARGS__, NULL})

struct parser {
    enum s3_error error;
    const char *why;
};

static void refuse(struct parser *p, enum s3_error error, const char *why)
{
    if (p->error == S3_OK && error != S3_OK)
        *p = (struct parser){error, why ? why : s3_error_text((int)error)->message};
}

/* ---- Elements ---- */

static bool is_named(const struct s3_xml *e, const char *name)
{
    return strcmp(e->name, name) == 0;
}

/* Checks that @e has no text, and only children with these @names. Only rules and tags may be repeated. */
static void expect_children(struct parser *p, const struct s3_xml *e, const char *const *names)
{
    unsigned seen = 0;

    if (e->text[strspn(e->text, " \t\r\n")])
        refuse(p, S3_BAD_XML, "The lifecycle configuration has text where elements are expected.");
    for (const struct s3_xml *child = e->children; child; child = child->next) {
        unsigned i = 0;

        while (names[i] && !is_named(child, names[i]))
            i++;
        if (!names[i] || ((seen & 1u << i) && !is_named(child, "Rule") && !is_named(child, "Tag")))
            refuse(p, S3_BAD_XML, "The lifecycle configuration has an unknown or repeated element.");
        seen |= 1u << i;
    }
}

/* Returns the text of the child @name, or NULL if there is none. */
static const char *read_text(struct parser *p, const struct s3_xml *e, const char *name)
{
    const struct s3_xml *child = s3_xml_child(e, name);

    if (child && child->children)
        refuse(p, S3_BAD_XML, "The lifecycle configuration has elements where text is expected.");
    return child ? child->text : NULL;
}

/* Returns 0 if there is no such child. */
static uint64_t read_count(struct parser *p, const struct s3_xml *e, const char *name)
{
    const char *text = read_text(p, e, name);
    uint64_t n = 0;

    if (text && (!s3_number(text, &n) || n == 0 || n > DAYS_MAX))
        refuse(p, S3_BAD_ARGUMENT, "A number of days or versions must be a positive integer.");
    return n;
}

/* @time is what follows the day, which may be nothing. */
static bool is_midnight(const char *time)
{
    if (!s3_starts_with(time, "T00:00:00"))
        return !*time;
    time += strlen("T00:00:00");
    if (*time == '.')
        time += 1 + strspn(time + 1, "0");
    return strcmp(time, "Z") == 0 || strcmp(time, "+00:00") == 0;
}

/* Returns 0 if there is no Date, or if it is before 1970. */
static uint64_t read_date(struct parser *p, const struct s3_xml *e)
{
    const char *text = read_text(p, e, "Date");
    struct tm tm = {0};
    const char *rest = text ? strptime(text, "%Y-%m-%d", &tm) : NULL;
    int day = tm.tm_mday;
    time_t seconds = timegm(&tm); /* This turns February 30 into a day of March. */

    if (text && (!rest || rest - text != strlen("YYYY-MM-DD") || tm.tm_mday != day || !is_midnight(rest)))
        refuse(p, S3_BAD_ARGUMENT, "A Date must be midnight UTC, as in 2030-01-01T00:00:00Z.");
    return seconds > 0 ? (uint64_t)seconds * 1000 : 0;
}

/* ---- Filters. Every condition narrows the rule, whether or not the client has put it inside And. ---- */

static void read_prefix(struct parser *p, const struct s3_xml *e, struct s3_rule *rule)
{
    const char *prefix = read_text(p, e, "Prefix");

    if (!prefix || s3_starts_with(rule->prefix, prefix))
        return;
    if (strlen(prefix) > S3_KEY_MAX)
        refuse(p, S3_BAD_ARGUMENT, "A Prefix is limited to 1024 bytes.");
    if (!s3_starts_with(prefix, rule->prefix))
        refuse(p, S3_BAD_XML, "A rule has two prefixes that contradict each other.");
    free(rule->prefix);
    rule->prefix = tc_strdup(prefix);
}

static void read_conditions(struct parser *p, const struct s3_xml *e, struct s3_rule *rule)
{
    const char *greater = read_text(p, e, "ObjectSizeGreaterThan"), *less = read_text(p, e, "ObjectSizeLessThan");
    uint64_t above = 0, below = 1;

    read_prefix(p, e, rule);
    if ((greater && (!s3_number(greater, &above) || above > INT64_MAX)) || (less && (!s3_number(less, &below) || below == 0)))
        refuse(p, S3_BAD_ARGUMENT, "ObjectSizeGreaterThan and ObjectSizeLessThan must be numbers of bytes that some object can satisfy.");
    if (greater)
        rule->size_min = MAX(rule->size_min, above + 1);
    if (less)
        rule->size_max = MIN(rule->size_max, below - 1);
    if (greater && less && above >= below)
        refuse(p, S3_BAD_ARGUMENT, "ObjectSizeGreaterThan must be less than ObjectSizeLessThan.");
    for (const struct s3_xml *tag = e->children; tag && p->error == S3_OK; tag = tag->next) {
        if (is_named(tag, "Tag"))
            refuse(p, s3_tags_add_xml(&rule->tags, S3_OBJECT_TAGS_MAX, tag), NULL);
    }
}

static void read_filter(struct parser *p, const struct s3_xml *filter, struct s3_rule *rule)
{
    const struct s3_xml *all = s3_xml_child(filter, "And");

    expect_children(p, filter, NAMES(FILTERS, "And"));
    read_conditions(p, filter, rule);
    if (all) {
        expect_children(p, all, NAMES(FILTERS));
        read_conditions(p, all, rule);
    }
}

static bool filters_content(const struct s3_rule *rule)
{
    return rule->tags.n > 0 || rule->size_min > 0 || rule->size_max < UINT64_MAX;
}

/* ---- Actions ---- */

static void read_expiration(struct parser *p, const struct s3_xml *e, struct s3_rule *rule)
{
    const char *marker = read_text(p, e, "ExpiredObjectDeleteMarker");
    bool has_date = s3_xml_child(e, "Date") != NULL;

    expect_children(p, e, NAMES("Days", "Date", "ExpiredObjectDeleteMarker"));
    rule->days = read_count(p, e, "Days");
    rule->date_ms = read_date(p, e);
    rule->expires = rule->days > 0 || has_date;
    rule->expires_markers = marker && strcmp(marker, "true") == 0;
    if (!e->children || (rule->days > 0 && has_date))
        refuse(p, S3_BAD_XML, "An Expiration needs either Days or a Date.");
    if (marker && strcmp(marker, "true") != 0 && strcmp(marker, "false") != 0)
        refuse(p, S3_BAD_XML, "ExpiredObjectDeleteMarker must be true or false.");
}

static void read_abort(struct parser *p, const struct s3_xml *e, struct s3_rule *rule)
{
    expect_children(p, e, NAMES("DaysAfterInitiation"));
    rule->abort_days = read_count(p, e, "DaysAfterInitiation");
    if (!e->children)
        refuse(p, S3_BAD_XML, "AbortIncompleteMultipartUpload needs DaysAfterInitiation.");
    if (filters_content(rule))
        refuse(p, S3_BAD_REQUEST, "A rule with AbortIncompleteMultipartUpload cannot filter by tags or size.");
}

static void read_noncurrent(struct parser *p, const struct s3_xml *e, struct s3_rule *rule)
{
    expect_children(p, e, NAMES("NoncurrentDays", "NewerNoncurrentVersions"));
    rule->expires_versions = true;
    rule->noncurrent_days = read_count(p, e, "NoncurrentDays");
    rule->versions_kept = read_count(p, e, "NewerNoncurrentVersions");
    if (!e->children)
        refuse(p, S3_BAD_XML, "NoncurrentVersionExpiration needs NoncurrentDays.");
}

/* ---- Rules ---- */

static size_t count_characters(const char *utf8)
{
    size_t n = 0;

    for (; *utf8; utf8++)
        n += ((unsigned char)*utf8 & 0xc0) != 0x80;
    return n;
}

static void read_rule(struct parser *p, const struct s3_xml *e, struct s3_rule *rule)
{
    const struct s3_xml *filter = s3_xml_child(e, "Filter"), *expiration = s3_xml_child(e, "Expiration");
    const struct s3_xml *abortion = s3_xml_child(e, "AbortIncompleteMultipartUpload");
    const struct s3_xml *noncurrent = s3_xml_child(e, "NoncurrentVersionExpiration"), *transition = s3_xml_child(e, "Transition");
    const char *id = read_text(p, e, "ID"), *status = read_text(p, e, "Status");

    *rule = (struct s3_rule){.id = id && *id ? tc_strdup(id) : NULL, .enabled = status && strcmp(status, "Enabled") == 0,
                             .prefix = tc_strdup(""), .size_max = UINT64_MAX};
    (void)read_date(p, transition);
    if (transition || s3_xml_child(e, "NoncurrentVersionTransition"))
        refuse(p, S3_NOT_IMPLEMENTED, "Lifecycle transitions are not supported. Give the bucket's directory a storage class instead.");
    expect_children(p, e, NAMES("ID", "Status", "Prefix", "Filter", "Expiration", "AbortIncompleteMultipartUpload",
                                "NoncurrentVersionExpiration"));
    if (id && count_characters(id) > ID_MAX)
        refuse(p, S3_BAD_ARGUMENT, "The ID of a rule is limited to 255 characters.");
    if (!rule->enabled && (!status || strcmp(status, "Disabled") != 0))
        refuse(p, S3_BAD_XML, "The Status of a rule must be Enabled or Disabled.");
    read_prefix(p, e, rule);
    if (filter)
        read_filter(p, filter, rule);
    if (expiration)
        read_expiration(p, expiration, rule);
    if (abortion)
        read_abort(p, abortion, rule);
    if (noncurrent)
        read_noncurrent(p, noncurrent, rule);
    if (!expiration && !abortion && !noncurrent)
        refuse(p, S3_BAD_REQUEST, "A rule needs at least one action.");
}

static bool has_id(const struct s3_rules *rules, unsigned n, const char *id)
{
    for (unsigned i = 0; i < n; i++) {
        if (rules->items[i].id && strcmp(rules->items[i].id, id) == 0)
            return true;
    }
    return false;
}

static void assign_ids(struct parser *p, struct s3_rules *rules)
{
    unsigned next = 1;

    for (unsigned i = 0; i < rules->n; i++) {
        struct s3_rule *rule = &rules->items[i];

        if (rule->id && has_id(rules, i, rule->id))
            refuse(p, S3_BAD_ARGUMENT, "Two rules have the same ID.");
        while (!rule->id) {
            char *id = tc_asprintf("rule-%u", next++);

            if (has_id(rules, rules->n, id))
                free(id);
            else
                rule->id = id;
        }
    }
}

static void read_rules(struct parser *p, const struct s3_xml *document, struct s3_rules *rules)
{
    unsigned n = 0;

    expect_children(p, document, NAMES("Rule"));
    for (const struct s3_xml *e = document->children; e; e = e->next)
        n++;
    if (n == 0 || n > RULES_MAX) {
        refuse(p, S3_BAD_XML, "A lifecycle configuration has 1 to 1000 rules.");
        return;
    }
    rules->items = tc_calloc(n, sizeof *rules->items);
    for (const struct s3_xml *e = document->children; e && p->error == S3_OK; e = e->next)
        read_rule(p, e, &rules->items[rules->n++]);
    assign_ids(p, rules);
}

enum s3_error s3_rules_parse(const struct s3_xml *document, struct s3_rules *rules, const char **ret_why)
{
    struct parser p = {0};

    if (document && is_named(document, ROOT))
        read_rules(&p, document, rules);
    else
        refuse(&p, S3_BAD_XML, "The document must be a " ROOT ".");
    if (p.error != S3_OK) {
        s3_rules_fini(rules);
        *ret_why = p.why;
    }
    return p.error;
}

static void write_element(struct bytes *b, const struct s3_xml *e)
{
    if (!e->children) {
        s3_xml_text(b, e->name, e->text);
        return;
    }
    s3_xml_open(b, e->name);
    for (const struct s3_xml *child = e->children; child; child = child->next)
        write_element(b, child);
    s3_xml_close(b, e->name);
}

void s3_rules_write(struct bytes *b, const struct s3_xml *document, const struct s3_rules *rules)
{
    const struct s3_rule *rule = rules->items;

    for (const struct s3_xml *e = document->children; e; e = e->next, rule++) {
        s3_xml_open(b, "Rule");
        s3_xml_text(b, "ID", rule->id);
        for (const struct s3_xml *child = e->children; child; child = child->next) {
            if (!is_named(child, "ID"))
                write_element(b, child);
        }
        s3_xml_close(b, "Rule");
    }
}

char *s3_rules_format(const struct s3_xml *document, const struct s3_rules *rules)
{
    struct bytes b = {0};

    s3_xml_open(&b, ROOT);
    s3_rules_write(&b, document, rules);
    s3_xml_close(&b, ROOT);
    bytes_add(&b, "", 1);
    return b.data;
}

void s3_rules_fini(struct s3_rules *rules)
{
    for (unsigned i = 0; i < rules->n; i++) {
        free(rules->items[i].id);
        free(rules->items[i].prefix);
        s3_fields_fini(&rules->items[i].tags);
    }
    free(rules->items);
    *rules = (struct s3_rules){0};
}

/* ---- Evaluation ---- */

/* Returns the end of the day that is @days after the one of the timestamp @ns. */
static uint64_t days_after(uint64_t ns, uint64_t days, uint64_t day_ms)
{
    return (ns / NS_PER_MS / day_ms + days + 1) * day_ms;
}

static void take_earlier(struct s3_due *due, const struct s3_rule *rule, uint64_t at_ms)
{
    if (!due->rule || at_ms < due->at_ms)
        *due = (struct s3_due){rule, at_ms};
}

/* @node is NULL for a delete marker. */
static bool selects(const struct s3_rule *rule, const char *key, const struct node *node, const struct s3_fields *tags)
{
    uint64_t size = node && S_ISREG(node->mode) ? node->size : 0;

    if (!rule->enabled || !s3_starts_with(key, rule->prefix))
        return false;
    if (!node)
        return !filters_content(rule);
    return size >= rule->size_min && size <= rule->size_max && (!tags || s3_tags_include(tags, &rule->tags));
}

struct s3_due s3_rules_expiry(const struct s3_rules *rules, uint64_t day_ms, const char *key, const struct node *node,
                              const struct s3_fields *tags)
{
    uint64_t keyed = MAX(node->btime, node->named);
    struct s3_due due = {0};

    for (unsigned i = 0; i < rules->n; i++) {
        const struct s3_rule *rule = &rules->items[i];

        if (rule->expires && selects(rule, key, node, tags))
            take_earlier(&due, rule, rule->days ? days_after(MAX(keyed, node->mtime), rule->days, day_ms) : rule->date_ms);
    }
    if (due.rule)
        due.at_ms = MAX(due.at_ms, days_after(MAX(node->ctime, keyed), 1, day_ms));
    return due;
}

struct s3_due s3_rules_past_expiry(const struct s3_rules *rules, uint64_t day_ms, const struct s3_past *past)
{
    bool lone_marker = !past->node && !past->superseded && past->oldest;
    struct s3_due due = {0};

    for (unsigned i = 0; i < rules->n; i++) {
        const struct s3_rule *rule = &rules->items[i];

        if (!selects(rule, past->key, past->node, past->tags))
            continue;
        if (past->superseded && rule->expires_versions && past->newer >= rule->versions_kept)
            take_earlier(&due, rule, days_after(past->superseded, rule->noncurrent_days, day_ms));
        else if (lone_marker && (rule->expires_markers || rule->days))
            take_earlier(&due, rule, days_after(past->time, rule->expires_markers ? 0 : rule->days, day_ms));
    }
    if (due.rule && past->node)
        due.at_ms = MAX(due.at_ms, days_after(MAX(past->node->ctime, past->superseded), 1, day_ms));
    return due;
}

struct s3_due s3_rules_abort(const struct s3_rules *rules, uint64_t day_ms, const char *key, const struct node *upload)
{
    struct s3_due due = {0};

    for (unsigned i = 0; i < rules->n; i++) {
        const struct s3_rule *rule = &rules->items[i];

        if (rule->enabled && rule->abort_days && s3_starts_with(key, rule->prefix))
            take_earlier(&due, rule, days_after(upload->btime, rule->abort_days, day_ms));
    }
    return due;
}
