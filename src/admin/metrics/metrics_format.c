/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Formats metric families in the Prometheus text format or as JSON. A family's header is written with its first sample, so empty families
 * do not appear. The output of gauges, counters and histograms is collected in memory and returned as one string, and every name gets the
 * prefix "tercet_". The JSON format can also carry other documents. metrics.h has the interface.
 */
#include <stdio.h>

#include "admin/metrics/metrics.h"

struct metrics {
    FILE *text; /* NULL if the format is JSON */
    char *buf;
    size_t len;
    json_t *families, *samples; /* for JSON: all families, and the samples of the current one */
    const char *name, *help;
    enum metric_type type;
    bool began; /* the current family's header has been written */
};

static const char *const types[] = {"gauge", "counter", "histogram"};

struct metrics *metrics_new(bool json)
{
    struct metrics *m = tc_calloc(1, sizeof *m);

    if (json)
        m->families = json_object();
    else
        m->text = open_memstream(&m->buf, &m->len);
    ASSERT(json || m->text);
    return m;
}

void metrics_family(struct metrics *m, const char *name, enum metric_type type, const char *help)
{
    m->name = name;
    m->help = help;
    m->type = type;
    m->began = false;
}

static void begin(struct metrics *m)
{
    char *name;

    if (m->began)
        return;
    m->began = true;
    if (m->text) {
        fprintf(m->text, "# HELP tercet_%s %s\n# TYPE tercet_%s %s\n", m->name, m->help, m->name, types[m->type]);
        return;
    }
    m->samples = json_array();
    name = tc_asprintf("tercet_%s", m->name);
    json_object_set_new(m->families, name, json_pack("{s:s,s:s,s:o}", "type", types[m->type], "help", m->help, "samples", m->samples));
    free(name);
}

/* Escapes a label value, because users choose the names of hosts, mounts and zones. */
static void put_escaped(FILE *f, const char *s)
{
    for (; *s; s++) {
        if (*s == '\n')
            fputs("\\n", f);
        else if (*s == '"' || *s == '\\')
            fprintf(f, "\\%c", *s);
        else
            putc(*s, f);
    }
}

/* Writes a sample up to its value. @le is the bound of a histogram bucket, which is added as a last label, or NULL. */
static void put_series(struct metrics *m, const char *suffix, const char *const *labels, const char *le)
{
    const char *before = "{";
    FILE *f = m->text;

    fprintf(f, "tercet_%s%s", m->name, suffix);
    for (; *labels; labels += 2) {
        fprintf(f, "%s%s=\"", before, labels[0]);
        put_escaped(f, labels[1]);
        putc('"', f);
        before = ",";
    }
    if (le)
        fprintf(f, "%sle=\"%s\"", before, le);
    if (le || *before == ',')
        putc('}', f);
}

static json_t *json_labels(const char *const *labels)
{
    json_t *o = json_object();

    for (; *labels; labels += 2)
        json_object_set_new(o, labels[0], json_string(labels[1]));
    return o;
}

void metrics_value(struct metrics *m, const char *const *labels, double value)
{
    begin(m);
    if (!m->text) {
        json_array_append_new(m->samples, json_pack("{s:o,s:f}", "labels", json_labels(labels), "value", value));
        return;
    }
    put_series(m, "", labels, NULL);
    fprintf(m->text, " %.17g\n", value);
}

/* Formats the upper bound of bucket @i in seconds, such as "0.00025" for 250 us. */
static void bound_text(unsigned i, char out[16])
{
    char *end = out + snprintf(out, 16, "%.5f", (double)stats_bounds[i] / (double)NS_PER_S);

    while (end[-1] == '0')
        *--end = '\0';
    if (end[-1] == '.')
        end[-1] = '\0';
}

void metrics_hist(struct metrics *m, const char *const *labels, const struct stats_hist *h)
{
    double sum = (double)h->sum / (double)NS_PER_S;
    uint64_t n = stats_count(h), below = 0;
    json_t *buckets = m->text ? NULL : json_object();
    char le[16];

    begin(m);
    for (unsigned i = 0; i < STATS_BUCKETS; i++) {
        below += h->n[i];
        bound_text(i, le);
        if (m->text) {
            put_series(m, "_bucket", labels, le);
            fprintf(m->text, " %llu\n", (unsigned long long)below);
        } else {
            json_object_set_new(buckets, le, json_integer((json_int_t)below));
        }
    }
    if (!m->text) {
        json_array_append_new(m->samples, json_pack("{s:o,s:I,s:f,s:f,s:o}", "labels", json_labels(labels), "count", (json_int_t)n, "sum",
                                                    sum, "mean", n ? sum / (double)n : 0.0, "buckets", buckets));
        return;
    }
    put_series(m, "_bucket", labels, "+Inf");
    fprintf(m->text, " %llu\n", (unsigned long long)n);
    put_series(m, "_sum", labels, NULL);
    fprintf(m->text, " %.9f\n", sum);
    put_series(m, "_count", labels, NULL);
    fprintf(m->text, " %llu\n", (unsigned long long)n);
}

void metrics_document(struct metrics *m, const char *key, json_t *doc)
{
    if (m->text)
        json_decref(doc);
    else
        json_object_set_new(m->families, key, doc);
}

char *metrics_end(struct metrics *m)
{
    char *text;

    if (m->text) {
        fclose(m->text);
        text = m->buf;
    } else {
        text = json_dumps(m->families, JSON_INDENT(1));
        json_decref(m->families);
    }
    free(m);
    return text;
}
