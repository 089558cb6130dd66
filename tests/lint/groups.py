#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Checks that only the listed places use the placement table directly. All other code must use FOR_EACH_GROUP (PROTOCOL 23.3).

    groups.py SOURCE-ROOT

It first tests itself, and reports in TAP.
"""
import fnmatch
import pathlib
import re
import sys
from collections.abc import Iterator

# Each reason is followed by its places below src: a pattern for whole files, or a file with the names of functions.
ALLOWED: dict[str, list[str]] = {
    'They implement the iterator and the access to the table.': [
        'common/wire/groups.h', 'meta/fsm/fsm.h fsm_pg', 'meta/fsm/fsm_stores.c fsm_pg fsm_groups group_put'],
    'They store or send the table. Layouts have an encoding of their own.': [
        'common/wire/map.c apply_newer map_to_msg', 'meta/fsm/fsm_cluster.c map_groups fsm_map_without_classes', 'meta/fsm/fsm_pg_rows.c'],
    'The planner gets one table at a time, which may be that of a layout.': [
        'meta/fsm/placement*.c', 'meta/server/server_placement.c table_take plan_take', 'meta/nodes/server_table_plans.c table_task'],
    'They read, write or reconcile the replicas of chunks.': [
        'client/quorum/*', 'admin/inspect/replica_walk.c', 'admin/inspect/damaged_remedies.c offer', 'meta/jobs/round.c',
        'meta/clients/server_clients.c unconfirmed_replica', 'storage/repair/supply.c pass',
        'meta/server/server_recovery.c reconcile_window', 'meta/restore/server_salvage.c survey',
        'meta/restore/fsm_risk.c range_risk fsm_risk_scan', 'storage/server/server_damaged_chunks.c', 'storage/server/server_data.c',
        'storage/server/server_digests.c', 'storage/server/server_relay.c', 'storage/server/server_survey.c',
        'storage/server/server_unclean.c', 'storage/stripes/encode/finder_batch.c settle_chunk',
        'storage/stripes/encode/seal.c seal_chunk'],
    'They repair and move replicas. recovery_holders.c does the bookkeeping for holder groups.': [
        'storage/repair/compare_*.c', 'storage/repair/file_gaps.c', 'storage/repair/heal.c', 'storage/repair/joined.c',
        'storage/repair/group_*', 'storage/repair/look.c',
        'storage/repair/recovery.c', 'storage/repair/recovery_former.c', 'storage/repair/recovery_group.c', 'storage/repair/refill*.c',
        'storage/repair/retire.c', 'storage/repair/scrub*.c', 'storage/rescue/rescue.c pass', 'storage/rescue/rescue_replicas.c hand_over'],
    'Holder groups have no replication factor, and are never narrowed.': [
        'common/wire/map.c map_least_write_quorum', 'meta/nodes/fsm_replication.c', 'meta/nodes/server_replication.c',
        'meta/server/server_placement.c describe_quorums narrow_group placement_narrow'],
    'They measure the space for writes, which go only to placement groups.': [
        'meta/nodes/server_capacity.c space_of_all_kinds', 'meta/nodes/server_shortage.c writes_fail',
        'storage/server/server_space.c node_space_grown'],
    'holders_status() does the same for holder groups.': [
        'meta/nodes/server_replica_sets.c replica_sets_json', 'meta/status/server_status_leader.c add_pgs',
        'meta/server/server_status.c status_request'],
    'holder_losses() judges the holder groups, by their own rules.': [
        'cli/recovery/cmd_recover.c assess', 'cli/recovery/rebuild_survey.c rebuild_groups_in_doubt',
        'meta/restore/restore_plan.c silent_node all_hold_everything'],
    'classes_adopt(), classes_bump() and holders_abandon() change the holder groups in the same entry.': [
        'meta/fsm/fsm_stores.c store_adopt stores_take', 'meta/restore/fsm_counter_bump.c bump_cluster',
        'meta/restore/fsm_abandon.c pg_shrink op_abandon_nodes'],
}

DIRECT = re.compile(r'''
    \bfsm_pg\(
  | (->|\.)pgs\s*\[
  | \b(f|m|map|newest)(->|\.)pgs\s*[+,]                 # the table as a pointer or an argument
  | \bstruct\ map_pg\ \*\w+\ =\ [^;,]*(->|\.)pgs\b
  | \bfor\ \([^;]*;[^;]*\bpg_count\b
  | \bwhile\ \(.*\bpg_count\b
''', re.X)
NOT_CODE = re.compile(r'''/\*.*?\*/|//[^\n]*|"(\\.|[^"\\\n])*"|'(\\.|[^'\\\n])*\'''', re.S)
DEFINITION = re.compile(r'^(?:#define |(?=\w)(?:[^\n]*?[ *])??(?=[a-z]))(\w+)\(', re.M)


def uses(text: str) -> Iterator[tuple[int, str]]:
    """Yields the line and the enclosing function or macro of each direct use."""
    if 'pg' not in text:
        return
    code = NOT_CODE.sub(lambda m: '\n' * m[0].count('\n'), text)
    for use in DIRECT.finditer(code):
        yield code.count('\n', 0, use.start()) + 1, ['', *DEFINITION.findall(code, 0, use.end())][-1]


def check(sources: dict[str, str], places: list[str]) -> list[str]:
    allowed = {(place.split()[0], function) for place in places for function in place.split()[1:] or ['*']}
    stale, problems = set(allowed), []
    for path, text in sorted(sources.items()):
        for line, function in uses(text):
            entries = {entry for entry in allowed if entry[1] in ('*', function) and fnmatch.fnmatchcase(path, entry[0])}
            stale -= entries
            if not entries:
                problems.append(f'src/{path}:{line}: {function}() overlooks holder groups; use FOR_EACH_GROUP, or list it in groups.py')
    return problems + [f'groups.py: the entry "{path} {function}" is no longer needed' for path, function in sorted(stale)]


def check_self() -> list[str]:
    def count(statement: str, *places: str) -> int:
        text = 'static int first(void)\n{\n    fsm_pg(f, 0);\n}\n\nconst char *second(void)\n{\n    %s\n}\n' % statement
        return len(check({'a.c': text}, ['a.c first', *places]))

    direct = ('fsm_pg(s->fsm, i);', 'x = &m->pgs[i];', 'all.pgs[0].n++;', 'end = f->pgs + n;', 'count(s->map->pgs, n);',
              'const struct map_pg *g = other->pgs;', 'for (i = 0;\n i < m->pg_count; i++)', 'while (i < g.pg_count)')
    harmless = ('FOR_EACH_GROUP(it, all)', '/* m->pgs[i] */', 'puts("fsm_pg(");', 'if (!m->pgs)', 'n->pgs + n->coming;')
    return [f'wrong verdict on {s!r}' for s in direct + harmless
            if (count(s), count(s, 'a.c second')) != ((1, 0) if s in direct else (0, 1))]


def main() -> int:
    root = pathlib.Path(sys.argv[1], 'src')
    sources = {str(path.relative_to(root)): path.read_text(encoding='utf-8') for path in root.rglob('*.[ch]')}
    results = {'the check itself': check_self(), 'uses of the placement table': check(sources, sum(ALLOWED.values(), []))}
    print(f'1..{len(results)}')
    for number, (name, problems) in enumerate(results.items(), 1):
        print(f'{"not ok" if problems else "ok"} {number} - {name}', *problems, sep='\n# ')
    return int(any(results.values()))


if __name__ == '__main__':
    sys.exit(main())
