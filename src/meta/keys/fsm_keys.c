/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Stores the client keys, and the policy for unauthenticated connections, in the state machine (PROTOCOL 12.3). The whole list is one row,
 * which each change replaces and which is distributed with the cluster map. It contains no secrets.
 *
 * A session belongs to the key that opened it, and ends when that key is revoked. A separate row for each key records when its last session
 * ended, which is only shown to operators.
 *
 * The row for key 0 holds the first inode number after the last restore or recovery (fsm_bump_ino()), by which the leader recognizes keys
 * and shares from before it.
 */
#include "common/auth/keylist.h"
#include "common/base/test_rules.h"
#include "common/base/work.h"
#include "meta/fsm/fsm_int.h"

void keys_open(struct fsm *f)
{
    f->keys = tc_calloc(1, sizeof(*f->keys));
}

void keys_close(struct fsm *f)
{
    keylist_fini(f->keys);
    free(f->keys);
}

const struct cluster_keys *fsm_keys(const struct fsm *f)
{
    return &f->keys->list;
}

const struct key_info *keys_find(const struct fsm *f, uint64_t id)
{
    struct rights r = {.known = true, .keys = f->keys->list.keys.items, .n_keys = f->keys->list.keys.n};

    return id && id != KEY_OF_SERVERS ? rights_key(&r, id) : NULL;
}

void keys_first(struct fsm *f)
{
    if (!f->keys->body)
        f->keys->list.plaintext = MIN(f->genesis.plaintext, (uint32_t)PLAINTEXT_NEVER);
}

static void number_put(struct fsm *f, uint64_t key, uint64_t number)
{
    uint8_t row[8];

    put_u64(&(struct rowbuf){row, row + sizeof row, false}, number);
    row_put(f, key_u64(TAB_KEYS, key), row, sizeof row);
}

void key_used(struct fsm *f, uint64_t key)
{
    if (key && key != KEY_OF_SERVERS)
        number_put(f, key, f->now);
}

uint64_t fsm_key_used(struct fsm *f, uint64_t key)
{
    return row_get_u64(f, key_u64(TAB_KEYS, key));
}

void keys_note_bump(struct fsm *f)
{
    number_put(f, 0, f->next_ino);
}

uint64_t fsm_bump_ino(struct fsm *f)
{
    return row_get_u64(f, key_u64(TAB_KEYS, 0));
}

/* Deletes the time of last use of the keys that @next no longer has. */
static void used_forget(struct fsm *f, const struct cluster_keys *next)
{
    struct rights r = {.known = true, .keys = next->keys.items, .n_keys = next->keys.n};

    for (uint32_t i = 0; i < f->keys->list.keys.n; i++) {
        if (!rights_key(&r, f->keys->list.keys.items[i].id))
            row_del(f, key_u64(TAB_KEYS, f->keys->list.keys.items[i].id));
    }
}

/* Returns @s or the next live session after it whose key is revoked, or NULL. */
static struct session *revoked_session(const struct fsm *f, struct session *s)
{
    for (; s && TC_RULE(KEY_ENDS_SESSIONS); s = s->next) {
        const struct key_info *k = keys_find(f, s->key);

        work_count(WORK_ITEMS, 1);
        if (k && k->revoked)
            return s;
    }
    return NULL;
}

bool fsm_keys_revoking(const struct fsm *f)
{
    return revoked_session(f, f->live) != NULL;
}

/* From LEVEL_POSIX, the leader repeats the entry for the sessions that one budget does not cover. */
static void sessions_end(struct fsm *f)
{
    struct work_budget budget = work_budget_exact();

    for (struct session *s, *next = f->live; (fsm_level(f) < LEVEL_POSIX || work_left(&budget)) && (s = revoked_session(f, next));) {
        next = s->next;
        work_spend(&budget, WORK_ROWS, fsm_session_end_rows(f, s->id));
        session_end(f, s, FSM_SESSION_EXPIRED);
    }
}

int op_keys(struct fsm *f, const struct cluster_keys *cmd)
{
    int r;

    if (cmd->version != f->keys->list.version + 1)
        return -TC_E_AGAIN; /* It was derived from an outdated list. */
    if (keylist_ok(cmd))
        used_forget(f, cmd);
    r = keylist_set(f->keys, cmd);
    if (r < 0)
        return r;
    row_put(f, key_table(TAB_KEYS), f->keys->body->data, f->keys->body->len);
    sessions_end(f);
    map_touch(f);
    return 0;
}

int keys_load(struct fsm *f)
{
    struct kv_value v = {0};
    struct wire_arena arena = {0};
    struct cluster_keys list;
    int r = row_get(f, key_table(TAB_KEYS), &v);

    keylist_fini(f->keys);
    if (r == 0 && (wire_decode(value_slice(&v), &cluster_keys_schema, &arena, &list) < 0 || keylist_set(f->keys, &list) < 0))
        r = -TC_E_DAMAGED;
    wire_arena_fini(&arena);
    kv_value_free(&v);
    keys_first(f);
    return r == -TC_E_NOENT ? 0 : r;
}
