/* SPDX-License-Identifier: Apache-2.0 */
/* Parses a small XML request document into a tree, with expat (xml.h). */
#include <expat.h>
#include <string.h>

#include "gateway/s3/protocol/xml.h"

#define DEPTH_MAX 8
#define ELEMENTS_MAX 80000 /* 10000 parts, each with a number, an ETag and every kind of checksum */
#define NAME_LEN_MAX 64
#define SEPARATOR '\n' /* between a namespace and a name */

struct reader {
    XML_Parser parser;
    struct s3_xml *root, *open[DEPTH_MAX], **tail;
    unsigned depth, n;
    struct bytes text;
    bool refused;
};

static void refuse(struct reader *r)
{
    r->refused = true;
    (void)XML_StopParser(r->parser, XML_FALSE);
}

static void on_start(void *arg, const char *name, const char **attributes TC_UNUSED)
{
    struct reader *r = arg;
    const char *separator = strrchr(name, SEPARATOR), *local = separator ? separator + 1 : name;
    struct s3_xml *e;

    if (r->refused || r->depth == DEPTH_MAX || ++r->n > ELEMENTS_MAX || strlen(local) > NAME_LEN_MAX) {
        refuse(r);
        return;
    }
    e = tc_calloc(1, sizeof *e);
    e->name = tc_strdup(local);
    *r->tail = r->open[r->depth++] = e;
    r->tail = &e->children;
    r->text.len = 0;
}

static void on_end(void *arg, const char *name TC_UNUSED)
{
    struct reader *r = arg;
    struct s3_xml *e;

    if (r->refused)
        return;
    e = r->open[--r->depth];
    bytes_add(&r->text, "", 1);
    e->text = tc_strdup(e->children ? "" : r->text.data);
    r->tail = &e->next;
}

static void on_text(void *arg, const char *text, int len)
{
    bytes_add(&((struct reader *)arg)->text, text, (size_t)len);
}

static void on_doctype(void *arg, const char *name TC_UNUSED, const char *system_id TC_UNUSED, const char *public_id TC_UNUSED,
                       int has_subset TC_UNUSED)
{
    refuse(arg);
}

struct s3_xml *s3_xml_parse(const char *data, size_t len)
{
    struct reader r = {.tail = &r.root};

    if (len == 0 || len > S3_XML_MAX)
        return NULL;
    r.parser = XML_ParserCreateNS(NULL, SEPARATOR);
    ASSERT(r.parser);
    XML_SetUserData(r.parser, &r);
    XML_SetElementHandler(r.parser, on_start, on_end);
    XML_SetCharacterDataHandler(r.parser, on_text);
    XML_SetStartDoctypeDeclHandler(r.parser, on_doctype);
    if (XML_Parse(r.parser, data, (int)len, XML_TRUE) != XML_STATUS_OK || r.refused)
        s3_xml_free(TAKE(r.root));
    XML_ParserFree(r.parser);
    bytes_fini(&r.text);
    return r.root;
}

void s3_xml_free(struct s3_xml *e)
{
    while (e) {
        struct s3_xml *next = e->next;

        s3_xml_free(e->children);
        free(e->name);
        free(e->text);
        free(e);
        e = next;
    }
}

const struct s3_xml *s3_xml_child(const struct s3_xml *e, const char *name)
{
    const struct s3_xml *child = e ? e->children : NULL;

    while (child && strcmp(child->name, name) != 0)
        child = child->next;
    return child;
}

const char *s3_xml_child_text(const struct s3_xml *e, const char *name)
{
    const struct s3_xml *child = s3_xml_child(e, name);

    return child ? child->text : NULL;
}
