/* SPDX-License-Identifier: Apache-2.0 */
/* Fuzzes the XML parser for S3 requests. Any text that was parsed can be written and read again, and a list of parts must be ascending. */
#include "fuzz/fuzz.h"
#include "gateway/s3/multipart/manifest.h"

static void check_texts(const struct s3_xml *e)
{
    for (; e; e = e->next) {
        struct bytes b = {0};
        struct s3_xml *again;

        s3_xml_text(&b, "Key", e->text);
        again = s3_xml_parse(b.data, b.len);
        ASSERT(again && strcmp(again->text, e->text) == 0);
        s3_xml_free(again);
        bytes_fini(&b);
        check_texts(e->children);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct s3_xml *document = s3_xml_parse((const char *)data, size);
    struct s3_manifest m = {0};

    check_texts(document);
    if (s3_manifest_parse(&m, document) == S3_OK) {
        for (unsigned i = 0; i < m.n; i++)
            ASSERT(m.parts[i].number > (i ? m.parts[i - 1].number : 0));
        ASSERT(s3_manifest_match(&m, NULL, 0) == S3_BAD_PART);
    }
    s3_manifest_fini(&m);
    s3_xml_free(document);
    return 0;
}

size_t fuzz_seed(uint64_t n, uint8_t *buf, size_t cap)
{
    static const char *const texts[] = {
        "<?xml version=\"1.0\"?><Delete xmlns=\"urn:s3\"><Quiet>true</Quiet><Object><Key>a&amp;&#13;<![CDATA[<]]></Key></Object></Delete>",
        ("<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>\"0123456789abcdef0123456789abcdef\"</ETag></Part>"
        "<Part><ETag>0123456789abcdef0123456789abcdef</ETag><PartNumber>7</PartNumber></Part></CompleteMultipartUpload>"),
        "<!DOCTYPE a [<!ENTITY e \"x\">]><a><a><a><a><a><a><a><a>&e;</a></a></a></a></a></a></a></a>",
    };

    return n < ARRAY_SIZE(texts) ? fuzz_text(texts[n], buf, cap) : 0;
}
