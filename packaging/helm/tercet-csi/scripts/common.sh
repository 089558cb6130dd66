# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# The chart puts this file in front of each of the other scripts. Values reach them only through the environment.
set -euo pipefail
export LC_ALL=C

# Reads the mount table, because any access to the mount itself blocks during an outage.
is_mounted() {
    local line
    while read -r line; do
        [[ $line != *" $1 "*" - fuse.tercet "* ]] || return 0
    done </proc/self/mountinfo
    return 1
}

# Creates ROOT through a mount of the whole filesystem on /mnt. Other users of the cluster cannot enter it.
create_root() {
    mkdir -p "/mnt${ROOT%/*}"
    mkdir -m 700 "/mnt$ROOT" 2>/dev/null || mkdir -p "/mnt$ROOT"
}
