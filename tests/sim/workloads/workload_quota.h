/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "sim/cluster.h"

/* Makes the directory of --work=quota, and sets its limit. The caller frees the result when the actors have ended. */
struct quota_work *quota_work_setup(struct cluster *c);
void quota_work_start(struct cluster *c, struct quota_work *q);
