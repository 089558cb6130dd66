/* SPDX-License-Identifier: Apache-2.0 */
/* Implements s3_key_options.h. No message contains the secret. */
#include "cli/setup/s3_key_options.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cli/tercet.h"
#include "cli/terminal.h"
#include "common/base/input.h"

#define INPUT_SIZE 4096 /* enough for a credentials file with comments */

int s3_key_read_secret(struct cli *cli, const char *file, char **ret_secret)
{
    FILE *f = strcmp(file, "-") == 0 ? stdin : fopen(file, "re");
    const char *why = f ? NULL : strerror(errno), *secret = NULL, *warning = NULL;
    char text[INPUT_SIZE];
    int r = f ? 0 : -TC_E_IO, status = 0;

    if (f == stdin && isatty(STDIN_FILENO))
        (void)terminal_ask("Secret access key: ", text, sizeof text); /* A line that does not fit fails the check below. */
    else if (f)
        r = input_read(f, text, sizeof text, &why);
    if (f && f != stdin)
        (void)fclose(f);
    if (r < 0 && r != -TC_E_FBIG) /* The name is not shown, because it may be a secret that was given in place of its file. */
        status = cli_failed(cli, "cannot read the secret from --secret-file: %s", why);
    else if ((why = s3_key_find_secret(text, &secret, &warning)))
        status = cli_usage_error(cli, "%s", why);
    else
        *ret_secret = tc_strdup(secret);
    if (warning)
        cli_note(cli, "warning: %s", warning);
    explicit_bzero(text, sizeof text);
    return status;
}

int s3_key_choose_buckets(struct cli *cli, const struct s3_key_options *options, const struct user *old, struct user *limits)
{
    char *copy = options->buckets ? tc_strdup(options->buckets) : NULL, *rest = copy;
    const char *why = NULL;

    for (unsigned i = 0; !options->buckets && !options->all_buckets && old && i < old->n_buckets && !why; i++)
        why = s3_key_add_bucket(limits, old->buckets[i]);
    while (rest && !why) {
        const char *bucket = strsep(&rest, ",");

        why = bucket[0] == ' ' ? "a bucket name begins with a space" : s3_key_add_bucket(limits, bucket);
    }
    free(copy);
    return why ? cli_usage_error(cli, "%s; expected --buckets=NAME,NAME or --all-buckets", why) : 0;
}

char *s3_key_buckets_text(const struct user *u)
{
    char *text = tc_strdup("");

    for (unsigned i = 0; i < u->n_buckets; i++) {
        char *longer = tc_asprintf("%s%s%s", text, i > 0 ? "," : "", cli_quote(u->buckets[i]));

        free(text);
        text = longer;
    }
    return text;
}
