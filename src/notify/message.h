/* SPDX-License-Identifier: Apache-2.0 */
/* Words a notification, as JSON and as plain text. tercet-notify(8) describes both. */
#pragma once

#include "notify/watch.h"

#define MESSAGE_TEXT_MAX 4000u /* ntfy turns a message above 4096 bytes into an attachment. */
#define MESSAGE_DISCORD_MAX 2000u /* Discord rejects more characters than this. */

struct message_origin {
    const char *cluster;
    const char *summary; /* the first line of `tercet status` */
    uint32_t server;
    uint64_t time_ns;
};

struct message {
    enum severity severity; /* of the worst new problem, or info */
    char *title;            /* printable ASCII, and so safe in an HTTP or mail header */
    char *text;             /* Its only control characters are the line ends, and no line begins with a user's text. */
    char *json;
};

/* Without a @plan it is a test message. End with message_fini(). */
void message_compose(const struct message_origin *from, const struct plan *plan, struct message *out);
void message_fini(struct message *m);
