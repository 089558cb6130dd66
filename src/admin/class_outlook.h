/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which failures a storage class survives, and which code to suggest. The functions are pure. For a proposed class, they assume the worst
 * group that the planner's limits allow, because rebalancing may produce any such group.
 */
#pragma once

#include "common/status/status.h"
#include "common/wire/messages/class_preview.h"

struct failure_domains {
    uint32_t count;
    uint32_t survived;          /* Any so many of them can be lost without losing data. */
    uint32_t survived_if_equal; /* This is more if their unequal sizes keep the planner from spreading the groups further. */
};

struct class_outlook {
    struct layout_shape shape;
    int refusal;     /* 0, or the error with which the leader would refuse the class */
    uint64_t usable; /* bytes; 0 if unknown */
    uint32_t nodes, replicas;
    struct failure_domains zones, machines;
    struct failure_domains disks; /* Nodes that share a disk or a fast device count as one. */
    struct survival promised;     /* what the leader would record, if it says */
    uint32_t machines_down;       /* Files stay available with at most so many machines down. */
    bool several_nodes_each;      /* Every machine has at least two of the nodes. */
    bool weaker_than_replicas;    /* Replicas on the same machines would survive the loss of more of them. */
    bool needs_confirmation;      /* The loss of two disks may lose data. */
};

/* The codes that may be suggested, in the order of preference. */
enum { CLASS_CODES = 4 };
extern const struct layout_shape class_codes[CLASS_CODES];

struct class_outlook class_outlook_of(struct layout_shape shape, const struct class_preview_res *preview, const struct meta_status *leader);
/* Chooses among the outlooks of class_codes. If all are refused, it returns the last, which needs the least. */
const struct class_outlook *class_suggest(const struct class_outlook outlooks[CLASS_CODES]);

/* How many machines the stripes and stubs of a class can lose besides the nodes that are down or may lack data, or -1 if unknown. */
int class_machines_survived(const struct meta_status *leader, const char *name);

/* Whether some of several machines has two storage nodes that the planner does not keep apart, because their zones differ or are empty. */
bool class_zones_hide_a_machine(const struct meta_status *leader);

/* Whether 1 + @m whole copies on @disks, which is empty for any kind, save space or have other disks than the class default. */
bool class_copies_help(const struct meta_status *leader, uint32_t m, const char *disks);

/* Whether a first class could be added, and would save space while surviving the loss of a machine or of two disks. */
bool class_would_help(const struct meta_status *leader);
