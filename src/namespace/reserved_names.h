/* SPDX-License-Identifier: Apache-2.0 */
/* Names in the filesystem that have a meaning to more than one program. */
#pragma once

#define PATHFS_PRIVATE ".tercet" /* the directory for temporary files */
