/* SPDX-License-Identifier: Apache-2.0 */
/* Compares what the commands conclude from the leader's status with what is on the disks (protection.h). */
#include <string.h>

#include "admin/class_outlook.h"
#include "admin/tolerance.h"
#include "meta/fsm/fsm.h"
#include "sim/checks/protection.h"

struct claims {
    struct protection *p;
    struct fsm *state;
    uint64_t since;
    int of_all[UNITS];         /* the losses that all data is said to survive */
    int of_layout[LAYOUTS_MAX][UNITS]; /* the same for the stripes of each layout */
    uint32_t lost;               /* the nodes that all data is said to do without ... */
    const char *lost_claimed_by; /* ... by this command */
    struct holdings passed;      /* the last that have met all claims, ... */
    const struct known_stripe *passed_stripe; /* ... with their highest stripe */
};

static void refute(const struct claims *k, struct census_version *v, const struct holdings *h, const char *who, const char *claim)
{
    if (census_is_live(k->p->census, v, k->state))
        cluster_fail(k->p->c, "status-overclaims: %s says that %s survives %s, but it has %s", who, protection_describe(v), claim,
                     holdings_describe(k->p->c, h));
}

static bool meets(const struct claims *k, struct census_version *v, const struct holdings *h, const char *who, enum unit kind, int losses)
{
    char claim[64];

    if (losses <= 0 || survived_losses(k->p->c, h, kind, losses) == losses)
        return true;
    (void)snprintf(claim, sizeof claim, "the loss of %d %s", losses, unit_names[kind]);
    refute(k, v, h, who, claim);
    return false;
}

static bool meets_common_claims(const struct claims *k, struct census_version *v, const struct holdings *h)
{
    if (k->lost && !survives_without(h, k->lost)) {
        refute(k, v, h, k->lost_claimed_by, "the loss of the chosen nodes");
        return false;
    }
    return meets(k, v, h, "status", UNIT_MACHINE, k->of_all[UNIT_MACHINE]) &&
           meets(k, v, h, "status", UNIT_ZONE, k->of_all[UNIT_ZONE]);
}

static void check_version(struct claims *k, struct census_version *v)
{
    const struct classes *classes = fsm_groups(k->state).classes;
    struct holdings h = {.copies = protection_replicas(v, k->since)};
    const struct known_stripe *st = NULL;
    const struct layout *l;

    if (v->stubs && !meets_common_claims(k, v, &h))
        return;
    if (v->stubs)
        st = protection_holdings(k->p, v, k->since, &h);
    if (st == k->passed_stripe && memcmp(&h, &k->passed, sizeof h) == 0)
        return;
    l = st ? layout_by_id(classes, group_layout(st->key.group)) : NULL;
    if (l && l->closed && st->protected_at > k->since) /* Until the next heartbeats, status may take that layout for empty. */
        l = NULL;
    if (!meets_common_claims(k, v, &h))
        return;
    for (enum unit kind = 0; l && kind < UNITS; kind++) {
        if (!meets(k, v, &h, "the status of its class", kind, k->of_layout[l - classes->layouts][kind]))
            return;
    }
    k->passed = h;
    k->passed_stripe = st;
}

static void check_all(struct claims *k)
{
    k->passed.copies = UINT32_MAX;
    for (const struct census_chunk *chunk = k->p->census->chunks; chunk && !k->p->c->failed; chunk = chunk->hh.next) {
        for (uint32_t b = 0; b < chunk->n_blocks; b++) {
            for (struct census_version *v = chunk->blocks[b]; v; v = v->next) {
                if (v->settled && !v->dead)
                    check_version(k, v);
            }
        }
    }
}

/* `survives` assumes that all members have their fragments, so it holds only for a cluster that is @at_rest. */
static void read_layout_claims(const struct meta_status *status, const struct status_layout *l, bool at_rest, int out[UNITS])
{
    if (at_rest && l->survives.present) {
        out[UNIT_ZONE] = (int)l->survives.zones;
        out[UNIT_MACHINE] = (int)l->survives.machines;
        out[UNIT_DISK] = (int)l->survives.disks;
    }
    out[UNIT_MACHINE] = MAX(out[UNIT_MACHINE], class_machines_survived(status, l->name));
}

void protection_compare_status(struct protection *p, struct fsm *state, uint64_t since)
{
    const struct classes *classes = fsm_groups(state).classes;
    const struct member *leader = cluster_leader(p->c);
    struct claims k = {.p = p, .state = state, .since = since};
    struct meta_status status;
    struct tolerance tolerance;
    char *text;

    if (!leader || fsm_applied(meta_server_fsm(leader->server)) != fsm_applied(state))
        return;
    text = meta_server_status_json(leader->server);
    meta_status_parse(json_loads(text, 0, NULL), &status);
    free(text);
    tolerance = tolerance_of(&status, NULL);
    k.of_all[UNIT_MACHINE] = tolerance.level == TOLERANCE_ONE_MACHINE;
    k.of_all[UNIT_ZONE] = tolerance.level == TOLERANCE_ONE_MACHINE && !tolerance.zone_at_risk;
    STATUS_FOREACH(listed, status.layouts) {
        const struct layout *l = layout_by_id(classes, listed->id);

        if (l)
            read_layout_claims(&status, listed, since == sim_now(p->c->s), k.of_layout[l - classes->layouts]);
    }
    status_fini(&status);
    check_all(&k);
}

void protection_check_loss(struct cluster *c, uint32_t lost, const char *claim)
{
    struct claims k = {.p = c->protection, .state = stripe_oracle_state(c->stripes), .since = sim_now(c->s), .lost = lost,
                       .lost_claimed_by = claim};

    if (k.state)
        check_all(&k);
}
