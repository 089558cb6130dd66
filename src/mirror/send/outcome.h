/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Records the outcomes of a mirror's runs and verifications. The sending host saves the time and error message of the last ones in a file
 * (mirrors.h), and tells the cluster through the mount which of them failed, so that `tercet status` shows it (PROTOCOL 18.4).
 *
 * The host also remembers the inode number of the mirrored directory. It can therefore report a failure after a user has renamed that
 * directory, and refuse to mirror another one that has taken its path.
 */
#pragma once

#include "mirror/mirrors.h"
#include "namespace/mirror_name.h"

/* Records that the current directory at the source's path is the mirrored one. */
void outcome_remember_source(const struct mirror_store *s, const struct mirror *m);
/* Fails if another directory has taken the place of the mirrored one. */
TC_MUST_CHECK int outcome_check_source(const struct mirror_store *s, const struct mirror *m);
/*
 * Records an outcome. @kind is the fault that a failure raises and that a success clears. @error is NULL on success. @m may have failed
 * to load. mirror_error() is preserved, and a note is printed if the cluster's status does not reflect the outcome.
 */
void outcome_record(const struct mirror_store *s, const struct mirror *m, enum mirror_fault kind, const char *error);
/* The faults in the result of mirrors_results(). */
uint32_t outcome_faults(const json_t *results);
