/* SPDX-License-Identifier: Apache-2.0 */
/* Prints tercet.conf(5): the table of settings (config.h) between the words around it. */
#include <stdio.h>

#include "common/base/build.h"
#include "common/config/config.h"

int main(void)
{
    printf(".TH TERCET.CONF 5 \"\" \"Tercet %s\" \"Tercet\"\n", tc_version);
    fputs(".SH NAME\ntercet.conf \\- configuration of a Tercet cluster\n"
          ".SH SYNOPSIS\n.B " CONFIG_PATH_DEFAULT "\n"
          ".SH DESCRIPTION\n"
          "One file describes the whole cluster and is the same on every server. Each daemon finds its own section by its id.\n"
          "Programs read the file given with\n.BR \\-\\-config ,\notherwise the one named by the environment variable\n"
          ".BR " CONFIG_PATH_VARIABLE " ,\nand otherwise the path above.\n"
          ".PP\n"
          "The file consists of [section] headers and\n.IR key = value\n"
          "lines. Lines that start with # or ; are comments. Unknown sections and keys are errors.\n"
          "In every value, ${NAME} stands for an environment variable, which must be set in each program that needs the value,\n"
          "unless a default is given as ${NAME:\\-DEFAULT}. Write $${ for a literal ${.\n"
          "If name, root or s3_public_dir cannot be expanded, it is used as written, with a warning. So is a zone in which the node is\n"
          "already registered. This is for existing clusters: \\-\\-check\\-config fails, and tercet format refuses such a name.\n"
          "If a disk's path depends on a variable of the daemon's unit, order that unit after the mount with RequiresMountsFor=.\n"
          "Run any Tercet program with\n.B \\-\\-check\\-config\nto validate the file.\n"
          ".PP\n"
          "Sizes take the suffixes K, M, G, T and P, as in 512M or 1.5T. All of them are powers of 1024, even when written as GB.\n"
          "Durations take the units ms, s, min, h, d, w, months and y, as in 30s, 1d12h or \\(dq2 days\\(dq.\n"
          "The units m and M mean minutes, and cause a warning because they could be taken for months.\n"
          ".PP\n"
          "The settings n, w, r and pg_count cannot be changed after the cluster has been formatted.\n"
          "Storage nodes can be added and removed at any time. Metadata servers are added and removed with\n"
          ".BR \"tercet meta\" ;\nadding a [meta.ID] section is not enough.\n"
          ".SH SETTINGS\n",
          stdout);
    config_print_man(stdout);
    fputs(".SH EXAMPLE\n.nf\n"
          "[cluster]\nname=home\n\n"
          "[meta.1]\nendpoint=tcp://alpha:7101\ndata=/var/lib/tercet/meta\n"
          "[meta.2]\nendpoint=tcp://beta:7101\ndata=/var/lib/tercet/meta\n"
          "[meta.3]\nendpoint=tcp://gamma:7101\ndata=/var/lib/tercet/meta\n\n"
          "[storage.1]\nendpoint=tcp://alpha:7201\ndata=/srv/tercet\nzone=rack1\n"
          "[storage.2]\nendpoint=tcp://beta:7201\ndata=/srv/tercet\nzone=rack2\n"
          "[storage.3]\nendpoint=tcp://gamma:7201\ndata=/srv/tercet\nzone=rack3\n.fi\n"
          ".SH SEE ALSO\n.BR tercet (1),\n.BR tercet\\-meta (8),\n.BR tercet\\-storage (8),\n"
          ".BR mount.tercet (8)\n",
          stdout);
    return 0;
}
