/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the names of daemons. Every command accepts each of them: storage.1 or node.1, meta.1 or member.1, and the same as two words. */
#include <stdio.h>
#include <string.h>

#include "cli/dispatch/command.h"

#define NAME_SIZE 32

bool daemon_name_parse(const char *text, enum daemon_kind kind, struct daemon_name *ret)
{
    const char *dot = strchr(text, '.'), *digits = dot ? dot + 1 : text;
    struct parsed id = parse_number(digits);
    enum daemon_kind named = kind;
    char word[NAME_SIZE];

    if (dot) {
        (void)snprintf(word, sizeof word, "%.*s", (int)(dot - text), text);
        named = word_listed("storage node", word) ? DAEMON_STORAGE : word_listed("meta metadata member", word) ? DAEMON_META : DAEMON_ANY;
    }
    if (named == DAEMON_ANY || (kind != DAEMON_ANY && named != kind))
        return false;
    if (digits[strspn(digits, "0123456789")] || id.error || id.value == 0 || id.value > UINT32_MAX)
        return false;
    *ret = (struct daemon_name){.storage = named == DAEMON_STORAGE, .id = (uint32_t)id.value};
    return true;
}

int daemon_name_read(const struct cli *cli, const char *text, enum daemon_kind kind, struct daemon_name *ret)
{
    static const char *const expected[] = {
        [DAEMON_ANY] = "a daemon, such as storage.1 or meta.1",
        [DAEMON_STORAGE] = "a storage node, such as 1 or storage.1; see `tercet node list`",
        [DAEMON_META] = "a metadata server, such as 1 or meta.1; see `tercet meta list`",
    };

    return daemon_name_parse(text, kind, ret) ? 0 : cli_usage_error(cli, "invalid ID %s: expected %s", cli_quote(text), expected[kind]);
}

void daemon_names_join(struct cli *cli, struct daemon_name *ret_last)
{
    int kept = 0;

    for (int i = 0; i < cli->n_args; i++) {
        char *pair = tc_asprintf("%s.%s", cli->args[i], i + 1 < cli->n_args ? cli->args[i + 1] : "");
        bool joined = daemon_name_parse(pair, DAEMON_ANY, ret_last);

        cli->args[kept++] = joined ? cli_keep(TAKE(pair)) : cli->args[i];
        i += joined;
        free(pair);
    }
    cli->n_args = kept;
}
