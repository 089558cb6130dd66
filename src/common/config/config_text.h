/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Edits a configuration file as text, so that commands and daemons can add, change and remove the sections of metadata servers and storage
 * nodes while everything else that the administrator wrote is preserved.
 *
 * Several processes may edit one file at the same time. Each therefore passes the text that it has read, and the file is replaced only if
 * it still has that text. Reading and replacing block. These two functions also serve for other small text files, such as key files.
 */
#pragma once

#include "common/config/config.h"

/* The start of a file that a command has generated. While a file contains it, daemons update its [meta.N] sections. */
#define CONFIG_MANAGED_MARK "# Written by tercet"

struct config_member { /* a current member of the metadata cluster */
    uint32_t id;
    char endpoint[256];
};

/* Returns the file's text, which the caller frees, or NULL if the file cannot be opened. */
char *config_text_read(const char *path);
/*
 * Atomically replaces the file with @text, keeping its owner and mode and creating any missing parent directories, provided that it still
 * contains @was, or does not exist if @was is NULL. Returns AGAIN if it has changed. @why describes any error.
 */
TC_MUST_CHECK int config_text_replace(const char *path, const char *was, const char *text, char *why, size_t why_size);
/* The same for a file that other users must not read. */
TC_MUST_CHECK int config_text_replace_secret(const char *path, const char *was, const char *text, char *why, size_t why_size);
/* Like config_text_replace(), but returns CONFIG without writing anything if @text is not a valid configuration. */
TC_MUST_CHECK int config_text_commit(const char *path, const char *was, const char *text, char *why, size_t why_size);

/* The beginning of the file that `tercet @command` writes. The caller frees it. */
char *config_text_begin(const char *command, const char *name, uint64_t n, uint64_t w, uint64_t r);
/* Each of the following functions consumes @text and returns the edited text, which the caller frees. Paths and zones are literal. */
char *config_text_remove_node(char *text, const char *kind, uint32_t id); /* removes [@kind.@id] */
char *config_text_add_node(char *text, const char *kind, uint32_t id, const char *endpoint, const char *data, const char *zone);
/* Sets the value of @key in [@kind.@id]. It does nothing if the section has no such key. */
char *config_text_set(char *text, const char *kind, uint32_t id, const char *key, const char *value);
/* Sets or adds the key `fast` of [storage.@id], the directory on the node's fast device. An empty @dir removes it. */
char *config_text_fast(char *text, uint32_t id, const char *dir);
/*
 * Makes the [meta.N] sections match @members. @c is the parsed form of @text. A section for the host @own, which is this machine, is never
 * removed or readdressed, because its server may be about to join. In the other existing sections only the endpoint changes. New sections
 * get a data directory below @state, or next to those of the others if @state is NULL.
 */
char *config_text_members(char *text, const struct config *c, const struct config_member *members, uint32_t n, const char *own,
                          const char *state);
