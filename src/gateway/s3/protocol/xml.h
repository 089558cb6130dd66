/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the small XML documents of S3 requests with expat, and writes those of responses. Pure. */
#pragma once

#include "gateway/archive/archive.h"

#define S3_XML_MAX (2u << 20)
#define S3_XML_DECLARATION "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n"

struct s3_xml {
    char *name; /* without its namespace */
    char *text; /* "" if the element has children */
    struct s3_xml *children, *next;
};

/* Returns NULL if the document is malformed, has a DTD, or is larger or deeper than any S3 request. */
struct s3_xml *s3_xml_parse(const char *data, size_t len);
/* Accepts NULL. */
void s3_xml_free(struct s3_xml *e);
/* Both return NULL if @e is NULL or has no such child. */
const struct s3_xml *s3_xml_child(const struct s3_xml *e, const char *name);
const char *s3_xml_child_text(const struct s3_xml *e, const char *name);

/* Opens the root element, in the namespace of S3. */
void s3_xml_root(struct bytes *b, const char *name);
void s3_xml_open(struct bytes *b, const char *name);
void s3_xml_close(struct bytes *b, const char *name);
void s3_xml_raw(struct bytes *b, const char *markup);
/* These append a whole element. A NULL @text appends nothing. */
void s3_xml_text(struct bytes *b, const char *name, const char *text);
void s3_xml_number(struct bytes *b, const char *name, uint64_t value);
void s3_xml_bool(struct bytes *b, const char *name, bool value);
void s3_xml_time(struct bytes *b, const char *name, uint64_t ns);
/* Whether the text is UTF-8 without control characters. */
bool s3_xml_can_hold(const char *text);
/* With @url, the text is percent-encoded, as encoding-type=url asks. */
void s3_xml_key(struct bytes *b, const char *name, const char *text, bool url);
/* An element that holds the ID and the display name of @user. */
void s3_xml_user(struct bytes *b, const char *name, const char *user);
