/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The configuration as text. Commands and daemons add and take away sections; whatever else people have written stays.
 *
 * Several may change one file at a time. So each says what it has read, and nothing is written if that is no longer there.
 */
#pragma once

#include "common/config/config.h"

/* What the commands write begins so. While this stands in the file, daemons keep its metadata members as the group is. */
#define CONFIG_MANAGED_MARK "# Written by tercet"

struct config_member { /* of the metadata group, as it is */
    uint32_t id;
    char endpoint[256];
};

/* NULL: the file is not there. Returns: caller frees. */
char *config_text_read(const char *path);
/* @text in the place of @was (NULL: no file), whole or not at all. AGAIN: the file has something else by now. @why names any error. */
TC_MUST_CHECK int config_text_replace(const char *path, const char *was, const char *text, char *why, size_t why_size);

/* The same for a configuration. CONFIG: @text is not a valid one, and nothing was written. */
TC_MUST_CHECK int config_text_commit(const char *path, const char *was, const char *text, char *why, size_t why_size);

/* Each takes @text. Returns: caller frees. */
char *config_text_remove_node(char *text, const char *kind, uint32_t id); /* section [@kind.@id] */
char *config_text_add_node(char *text, const char *kind, uint32_t id, const char *endpoint, const char *data, const char *zone);
/* Gives the line of @key in [@kind.@id], if there is one, another value. */
char *config_text_set(char *text, const char *kind, uint32_t id, const char *key, const char *value);
/* Sets or adds the key `fast` of [storage.@id]. An empty @dir removes it. */
char *config_text_fast(char *text, uint32_t id, const char *dir);
/* The [meta.N] of those @members, where @c is what @text says. A section at @own, the host of this machine, stays in any case: it may be
 * about to join. Those that stay keep all but their endpoint. New ones have their data in @state; NULL: as the others. */
char *config_text_members(char *text, const struct config *c, const struct config_member *members, uint32_t n, const char *own,
                          const char *state);
