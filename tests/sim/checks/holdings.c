/* SPDX-License-Identifier: Apache-2.0 */
/* Implements holdings.h. */
#include "sim/checks/holdings.h"

const char *const unit_names[UNITS] = {"zones", "machines", "disks", "nodes"};

bool survives_without(const struct holdings *h, uint32_t lost)
{
    bool survives = h->copies & ~lost;

    for (const struct held_stripe *st = h->stripes; st < h->stripes + h->n_stripes && !survives; st++) {
        uint32_t fragments = 0;

        for (uint32_t p = 0; p < STRIPE_WIDTH_MAX; p++)
            fragments += (st->at[p] & ~lost) != 0;
        survives = fragments >= st->k;
    }
    return survives;
}

/* Steps through all subsets of @n things that have the same size, as masks. Returns 0 after the last. */
static uint64_t next_subset(uint64_t subset, unsigned n)
{
    const uint64_t lowest = subset & -subset, carried = subset + lowest;
    const uint64_t next = carried | ((subset ^ carried) >> 2) / lowest;

    return next >> n ? 0 : next;
}

static bool survives_any(const struct holdings *h, const uint32_t *domains, unsigned n, unsigned losses)
{
    for (uint64_t subset = (UINT64_C(1) << MIN(losses, n)) - 1; subset; subset = next_subset(subset, n)) {
        uint32_t lost = 0;

        for (unsigned i = 0; i < n; i++)
            lost |= subset >> i & 1 ? domains[i] : 0;
        if (!survives_without(h, lost))
            return false;
    }
    return true;
}

int survived_losses(const struct cluster *c, const struct holdings *h, enum unit kind, int limit)
{
    uint32_t domains[STORES_MAX], nodes = h->copies;
    unsigned n = 0;
    int survived = 0;

    if (!survives_without(h, 0))
        return -1;
    for (uint32_t i = 0; i < h->n_stripes * STRIPE_WIDTH_MAX; i++)
        nodes |= h->stripes[i / STRIPE_WIDTH_MAX].at[i % STRIPE_WIDTH_MAX];
    for (; nodes; nodes &= ~domains[n++])
        domains[n] = hardware_domain(c, (unsigned)__builtin_ctz(nodes), kind);
    while (survived < limit && survives_any(h, domains, n, (unsigned)survived + 1))
        survived++;
    return survived;
}

static void print_nodes(FILE *out, const struct cluster *c, uint32_t nodes)
{
    for (const char *separator = " "; nodes; nodes &= nodes - 1, separator = "=") {
        const int i = __builtin_ctz(nodes);

        (void)fprintf(out, "%ss%d%s", separator, i + 1, c->stores[i].zone);
    }
}

const char *holdings_describe(const struct cluster *c, const struct holdings *h)
{
    static char text[400];
    FILE *out = fmemopen(text, sizeof text, "w");

    ASSERT(out);
    (void)fprintf(out, "%s", h->copies ? "replicas on" : "no replica");
    print_nodes(out, c, h->copies);
    for (const struct held_stripe *st = h->stripes; st < h->stripes + h->n_stripes; st++) {
        (void)fprintf(out, "; a stripe that needs %u of", st->k);
        for (uint32_t p = 0; p < STRIPE_WIDTH_MAX; p++)
            print_nodes(out, c, st->at[p]);
    }
    (void)fclose(out);
    return text;
}
