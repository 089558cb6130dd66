/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps a restore from combining an SQLite database with a journal from another time (PROTOCOL 1.14, tests/model/journal.c).
 *
 * The names are as old as the restored metadata, but the content is as new as the storage nodes. A journal beside a modified file may
 * therefore have been deleted long ago, in which case it would corrupt the database. It may also have been in use until the disaster, in
 * which case the database is corrupt without it. The nodes know nothing of deletions, so the two are told apart by the times of writes.
 *
 * This is the last part of the comparison, because it needs the times of all files that have no name. An outdated journal is renamed, and
 * nothing is deleted. Until the verdict, clients that ask for the journal have to wait.
 */
#include <inttypes.h>
#include <stdio.h>

#include "common/base/test_rules.h"
#include "meta/restore/fsm_salvage_int.h"
#include "meta/versions/protected_tree.h"
#include "namespace/journal_rule.h"

#define ROWS_PER_STEP 256u /* so that clients are served in between */
#define COMMIT_MAX_NS (60 * NS_PER_S) /* A commit or checkpoint this long after a journal's last write is taken as finished. */
#define STALE_STEM_MAX (NAME_LEN_MAX - 20) /* leaves space for ".stale" and a number */

struct journal {
    struct inode *in; /* NULL unless it exists and is from before the restore */
    char name[NAME_LEN_MAX + 1];
};

struct database {
    struct inode *in, *dir;
    struct salvage_file_row file;
    struct journal journals[JOURNAL_NONE];
};

static bool was_modified(const struct salvage_row *row, const struct salvage_file_row *file)
{
    return file->judged >= row->since && file->written;
}

static bool journal_find(struct fsm *f, const struct salvage_row *row, struct database *db, struct wire_str name, enum journal_kind kind)
{
    struct journal *j = &db->journals[kind];
    struct dslot slot;

    if (snprintf(j->name, sizeof(j->name), "%.*s%s", (int)name.n, name.p, journal_suffix(kind)) < (int)sizeof(j->name) &&
        dslot_find(f, db->dir->ino, wire_str_of(j->name), &slot) == 0 && slot.found && S_ISREG(slot.mode) &&
        salvage_holds_inode(row, slot.ino))
        j->in = fsm_inode_get(f, slot.ino);
    return j->in;
}

/* Returns whether @ino is a modified file that has any journal. */
static bool database_find(struct fsm *f, const struct salvage_row *row, uint64_t ino, struct database *out)
{
    char room[NAME_LEN_MAX];
    struct wire_str name;
    bool any = false;

    *out = (struct database){.file = salvage_file(f, ino)};
    out->in = was_modified(row, &out->file) ? fsm_inode_get(f, ino) : NULL;
    if (!out->in || !out->in->nlink)
        return false;
    out->dir = fsm_inode_get(f, out->in->home ? out->in->home : out->in->parent);
    if (!out->dir || !S_ISDIR(out->dir->mode) || trash_contains(f, out->dir))
        return false;
    name = dslot_name(f, out->dir, out->in, room);
    for (enum journal_kind kind = JOURNAL_ROLLBACK; name.n && kind < JOURNAL_NONE; kind++)
        any = journal_find(f, row, out, name, kind) || any;
    return any;
}

/* ---- for the leader ---- */

bool salvage_withholds(struct fsm *f, uint64_t dir, struct wire_str name, uint64_t ino, uint32_t mode)
{
    struct wire_str database = f->epoch_floor ? journal_name_parse(name, mode).database : (struct wire_str){0};
    struct salvage_file_row file;
    struct salvage_row row;
    struct dslot slot;

    if (!database.n || ino_is_view(dir) || fsm_level(f) < LEVEL_EVIDENCE || !TC_RULE(JOURNAL_WITHHELD))
        return false;
    row = fsm_salvage(f);
    if (row.phase != SALVAGE_COMPARING || !salvage_holds_inode(&row, ino) || dslot_find(f, dir, database, &slot) < 0 || !slot.found ||
        !S_ISREG(slot.mode) || !salvage_holds_inode(&row, slot.ino))
        return false;
    file = salvage_file(f, slot.ino);
    return slot.ino >= row.cursor || (slot.ino >= row.databases && was_modified(&row, &file));
}

unsigned fsm_salvage_next_database(struct fsm *f, struct cmd_salvage *cmd, uint64_t out[SALVAGE_DATABASE_INOS])
{
    const struct salvage_row row = fsm_salvage(f);
    struct database db = {0};
    unsigned n = 0;

    inode_cache_trim(f);
    *cmd = (struct cmd_salvage){.step = SALVAGE_JOURNALS, .generation = row.generation, .upto = salvage_file_next(f, row.databases)};
    for (unsigned i = 0; i < ROWS_PER_STEP && cmd->upto < INO_VIEW && !cmd->database; i++) {
        if (database_find(f, &row, cmd->upto, &db))
            cmd->database = cmd->upto;
        cmd->upto = salvage_file_next(f, cmd->upto + 1);
    }
    if (!cmd->database)
        return 0;
    ASSERT(db.dir);
    out[n++] = cmd->dir = db.dir->ino;
    out[n++] = cmd->database;
    for (enum journal_kind kind = JOURNAL_ROLLBACK; kind < JOURNAL_SHM; kind++) {
        if (db.journals[kind].in)
            out[n++] = db.journals[kind].in->ino;
    }
    return n;
}

/* ---- the verdict ---- */

/* Gives a modified file the size that it has on the nodes, if that is larger. Returns false if a part of it has to stay hidden. */
static bool size_complete(struct fsm *f, const struct salvage_row *row, struct inode *in)
{
    const struct salvage_file_row file = salvage_file(f, in->ino);

    if (!was_modified(row, &file) || file.new_size <= in->size)
        return true;
    if (!salvage_is_as_restored(f, in)) /* A truncation record masks the rest. */
        return false;
    if (in->has_lease) /* Size recovery (3.6) is still to come. */
        return file.new_size <= in->lease.reach;
    in->size = file.new_size;
    in->since = MAX(in->since, in->size);
    in->bound = MAX(in->bound, in->size);
    inode_blocks_set(f, in, MAX(in->blocks, file.new_blocks));
    inode_touch(f, in);
    return true;
}

/*
 * A transaction writes its journal before the database, so a journal that is older than the database may still be the current one. It is
 * outdated if another journal has followed it, which the restored metadata cannot know, and which is therefore a file without a name.
 */
static bool is_outdated(struct fsm *f, const struct salvage_row *row, const struct database *db, enum journal_kind kind)
{
    const struct inode *in = db->journals[kind].in;
    const struct salvage_file_row file = salvage_file(f, in->ino);
    const uint64_t written = MAX(in->mtime, was_modified(row, &file) ? file.written : 0);
    /* Each commit writes the beginning of the database, whereas a large transaction writes the rest of it long before that. */
    const uint64_t committed = kind == JOURNAL_ROLLBACK ? db->file.head_written : db->file.written;

    if (file.judged >= row->since && file.risk == RISK_MISSING) /* The nodes have begun to delete it. */
        return true;
    if (committed <= written)
        return false;
    if (committed != SALVAGE_TIME_UNKNOWN && committed - written > COMMIT_MAX_NS)
        return true;
    /* The next write-ahead log may have been written again after its checkpoint. */
    return salvage_nameless_between(f, written, kind == JOURNAL_ROLLBACK ? committed : UINT64_MAX);
}

/* Renames the journal to the first free name of NAME.stale, NAME.stale.1 and so on. */
static void set_aside(struct fsm *f, struct salvage_row *row, struct inode *dir, const struct journal *j)
{
    char name[NAME_LEN_MAX + 1];
    struct dslot from, to = {.found = true};

    for (uint32_t n = 0; to.found; n++) {
        (void)snprintf(name, sizeof(name), "%.*s.stale%s%.0" PRIu32, STALE_STEM_MAX, j->name, n ? "." : "", n);
        if (dslot_find(f, dir->ino, wire_str_of(name), &to) < 0)
            return;
    }
    if (dslot_find(f, dir->ino, wire_str_of(j->name), &from) < 0)
        return; /* A failed read fails the whole entry. */
    ASSERT(from.found && from.ino == j->in->ino);
    dentry_add(f, &(struct dentry){.dir = dir, .cookie = to.cookie, .name = wire_str_of(name)}, j->in,
               &(struct dentry){.dir = dir, .cookie = from.cookie, .name = wire_str_of(j->name)});
    dir->mtime = dir->ctime = f->now;
    inode_touch(f, dir);
    inode_touch(f, j->in);
    salvage_file_list(f, row, j->in->ino, RISK_JOURNAL);
}

int salvage_journals_judge(struct fsm *f, struct salvage_row *row, const struct cmd_salvage *cmd)
{
    bool stays[JOURNAL_NONE] = {0};
    struct database db;
    struct inode *dir;

    if (!database_find(f, row, cmd->database, &db) || protected_root(f, db.dir)) /* Versions and locked files must not change. */
        return 0;
    if (db.dir->ino != cmd->dir || dir_get(f, cmd->dir, 0, &dir) < 0)
        return -TC_E_AGAIN;
    pending_begin(f); /* until usage_finish(): a second rename must see the first */
    (void)size_complete(f, row, db.in); /* Otherwise only its copy in lost+found is complete. */
    for (enum journal_kind kind = JOURNAL_ROLLBACK; kind < JOURNAL_NONE; kind++) {
        const struct journal *j = &db.journals[kind];

        if (!j->in)
            continue;
        stays[kind] = kind == JOURNAL_SHM ? stays[JOURNAL_WAL] : !is_outdated(f, row, &db, kind) && size_complete(f, row, j->in);
        if (!stays[kind])
            set_aside(f, row, dir, j);
    }
    return 0;
}
