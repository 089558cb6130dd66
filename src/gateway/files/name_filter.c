/* SPDX-License-Identifier: Apache-2.0 */
/* Case folding for the search in directory listings (name_filter.h). */
#include "gateway/files/name_filter.h"

#include <locale.h>
#include <stdio.h>
#include <string.h>
#include <wctype.h>

#include "common/base/text.h"

static bool is_ascii(const char *s)
{
    while (*s && (unsigned char)*s < 0x80)
        s++;
    return *s == '\0';
}

/* Without the C.UTF-8 locale only ASCII letters are folded. */
static wchar_t lower(wint_t c)
{
    static locale_t unicode;
    static bool tried;

    if (!tried)
        unicode = newlocale(LC_CTYPE_MASK, "C.UTF-8", (locale_t)0);
    tried = true;
    return (wchar_t)(unicode ? towlower_l(towupper_l(c, unicode), unicode) : towlower(c));
}

/* A name that is not valid UTF-8 is read as Latin-1. */
static void fold(const char *name, wchar_t out[PATH_NAME_MAX + 1])
{
    bool utf8 = text_is_utf8(name, strlen(name));
    const unsigned char *s = (const unsigned char *)name;

    while (*s) {
        wint_t c = *s++;

        if (utf8 && c >= 0x80) {
            c &= c >= 0xf0 ? 0x07u : c >= 0xe0 ? 0x0fu : 0x1fu;
            while ((*s & 0xc0) == 0x80)
                c = c << 6 | (*s++ & 0x3fu);
        }
        *out++ = lower(c);
    }
    *out = L'\0';
}

void name_filter_init(struct name_filter *f, const char *text)
{
    snprintf(f->text, sizeof f->text, "%s", text);
    fold(is_ascii(f->text) ? "" : f->text, f->folded);
}

bool name_filter_matches(const struct name_filter *f, const char *name)
{
    wchar_t folded[PATH_NAME_MAX + 1];

    if (!f->folded[0])
        return strcasestr(name, f->text) != NULL;
    fold(name, folded);
    return wcsstr(folded, f->folded) != NULL;
}
