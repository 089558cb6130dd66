/* SPDX-License-Identifier: Apache-2.0 */
/* Writes the elements of an XML response, and escapes their text (xml.h). */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "common/base/text.h"
#include "gateway/s3/protocol/key.h"
#include "gateway/s3/protocol/timestamp.h"
#include "gateway/s3/protocol/xml.h"

void s3_xml_raw(struct bytes *b, const char *markup)
{
    bytes_add(b, markup, strlen(markup));
}

static void tag(struct bytes *b, const char *before, const char *name, const char *after)
{
    s3_xml_raw(b, before);
    s3_xml_raw(b, name);
    s3_xml_raw(b, after);
}

void s3_xml_root(struct bytes *b, const char *name)
{
    tag(b, "<", name, " xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">");
}

void s3_xml_open(struct bytes *b, const char *name)
{
    tag(b, "<", name, ">");
}

void s3_xml_close(struct bytes *b, const char *name)
{
    tag(b, "</", name, ">");
}

static bool needs_escape(char c)
{
    return (unsigned char)c < ' ' || c == '<' || c == '>' || c == '&';
}

/* XML cannot represent every file name. Such a name is not altered, so a client fails and can ask again with encoding-type=url. */
void s3_xml_text(struct bytes *b, const char *name, const char *text)
{
    if (!text)
        return;
    s3_xml_open(b, name);
    while (*text) {
        char reference[8];
        size_t n = 0;

        while (!needs_escape(text[n]))
            n++;
        bytes_add(b, text, n);
        text += n;
        if (!*text)
            break;
        snprintf(reference, sizeof reference, "&#%d;", *text);
        s3_xml_raw(b, *text == '<' ? "&lt;" : *text == '>' ? "&gt;" : *text == '&' ? "&amp;" : reference);
        text++;
    }
    s3_xml_close(b, name);
}

void s3_xml_number(struct bytes *b, const char *name, uint64_t value)
{
    char text[24];

    snprintf(text, sizeof text, "%" PRIu64, value);
    s3_xml_text(b, name, text);
}

void s3_xml_bool(struct bytes *b, const char *name, bool value)
{
    s3_xml_text(b, name, value ? "true" : "false");
}

/* Whole seconds, so that a listing agrees with the Last-Modified header. */
void s3_xml_time(struct bytes *b, const char *name, uint64_t ns)
{
    char text[S3_TIMESTAMP_SIZE];

    s3_xml_text(b, name, s3_timestamp_format(ns - ns % NS_PER_S, text));
}

bool s3_xml_can_hold(const char *text)
{
    for (const char *s = text; *s; s++) {
        if ((unsigned char)*s < ' ')
            return false;
    }
    return text_is_utf8(text, strlen(text));
}

void s3_xml_key(struct bytes *b, const char *name, const char *text, bool url)
{
    char *encoded = text && url ? s3_url_encode(text, true) : NULL;

    s3_xml_text(b, name, encoded ? encoded : text);
    free(encoded);
}

void s3_xml_user(struct bytes *b, const char *name, const char *user)
{
    s3_xml_open(b, name);
    s3_xml_text(b, "ID", user);
    s3_xml_text(b, "DisplayName", user);
    s3_xml_close(b, name);
}
