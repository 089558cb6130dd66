/* SPDX-License-Identifier: Apache-2.0 */
/* Applies the settings.json of a mirror (settings.h) to a restored tree. */
#pragma once

#include "cli/dispatch/command.h"

/*
 * Carries out `tercet mirror settings FILE DIR`, and returns an exit status. With @own_keys, it only creates the directories that have
 * their own keys or a storage class, which must precede the files.
 */
int settings_restore(struct context *c, bool own_keys);
