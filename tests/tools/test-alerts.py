#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The Prometheus rules under promtool: a healthy cluster raises no alert, and each failure raises exactly the expected one."""
import json, os, re, shutil, subprocess, sys, tempfile

RULES = os.path.abspath(os.path.join(os.path.dirname(__file__), '../../packaging/prometheus/tercet.rules.yml'))
FREE = 'store_free_bytes{node="1"}'
SCRUBBED = 'store_scrub_end_timestamp_seconds{node="1"}'
LATE = 'mirror_late{mirror="home",directory="/home"}'
RUN_FAILED, VERIFY_FAILED = (LATE.replace('late', kind) for kind in ('run_failed', 'verify_failed'))
EXPIRED = 'early_expiry_timestamp_seconds{cause="trash_space"}'
OFFSET = 'clock_offset_seconds{server="meta-1"}'
# Each series as (first value, change per sample), or in the notation of promtool. Time starts at 0.
HEALTHY = {
    'fault_tolerant': (1, 0), 'redundancy_expected': (1, 0),
    'healthy': (1, 0), 'problems{severity="error"}': (0, 0), 'problems{severity="info"}': (2, 0),
    'member_up{member="1"}': (1, 0), 'member_up{member="2"}': (1, 0), 'member_leads{member="1"}': (1, 0),
    'member_leads{member="2"}': (0, 0), 'elections_total{member="1"}': (40, 0), 'groups{state="unavailable"}': (0, 0),
    'store_up{node="1"}': (1, 0), 'store_capacity_bytes{node="1"}': (1000000, 0), FREE: (500000, -1),
    'store_unrepaired_chunks{node="1"}': (0, 0), 'store_damaged_blocks_total{node="1",result="found"}': (3, 0), SCRUBBED: (1, 300),
    'quotas_over{limit="hard"}': (0, 0), 'quotas_over{limit="soft"}': (1, 0), 'mount_errors_total{mount="a",op="read"}': (7, 0),
    OFFSET: (0.01, 0), 'clock_error_seconds{server="meta-1"}': (0.001, 0), 'backup_stale': (0, 0),
    LATE: (0, 0), RUN_FAILED: (0, 0), VERIFY_FAILED: (0, 0), 'fill_ratio': (0.7, 0), 'backup_log_stale': (0, 0),
    'rebuild_paused': (0, 0), 'holder_groups{state="unavailable"}': (0, 0), 'stripes_unreadable': (0, 0), 'classes_stalled': (0, 0),
}
HOUR, DAY = 3600, 86400
STEP = 120  # seconds between samples
# The alert (None: no alert), the time by which it fires, and the series that differ from a healthy cluster (None: absent).
CASES = [
    (None, 2 * HOUR, {}),
    (None, STEP, {'member_up{member="2"}': (0, 0), 'healthy': (0, 0)}),  # a restart
    (None, 2 * HOUR, {'fault_tolerant': (0, 0), 'redundancy_expected': (0, 0)}),  # a cluster on one machine
    ('TercetNotFaultTolerant', HOUR, {'fault_tolerant': (0, 0)}),
    ('TercetNoLeader', HOUR, {'member_leads{member="1"}': (0, 0)}),
    ('TercetMemberDown', HOUR, {'member_up{member="2"}': (0, 0)}),
    ('TercetLeaderFlapping', HOUR, {'elections_total{member="1"}': (1, 1)}),
    ('TercetGroupsWithoutQuorum', HOUR, {'groups{state="unavailable"}': (4, 0)}),
    ('TercetHoldersUnavailable', HOUR, {'holder_groups{state="unavailable"}': (4, 0)}),
    ('TercetStripesUnreadable', HOUR, {'stripes_unreadable': (1, 0)}),
    ('TercetMigrationStalled', HOUR, {'classes_stalled': (1, 0)}),
    ('TercetStoreDown', HOUR, {'store_up{node="1"}': (0, 0)}),
    ('TercetClusterFilling', HOUR, {'fill_ratio': (0.8, 0)}),
    ('TercetClusterFilling', HOUR, {'fill_ratio': '0.6+0.0001x30'}),
    (None, HOUR, {'fill_ratio': '0+0.001x30'}),  # the first copy into a new cluster
    ('TercetDiskFull', HOUR, {FREE: (500000, -1000)}),
    ('TercetDiskAlmostFull', HOUR, {FREE: (100, 0)}),  # no trend predicts a disk that has stopped filling because it is full
    ('TercetCorruptionFound', HOUR, {'store_damaged_blocks_total{node="1",result="found"}': (0, 1)}),
    ('TercetDamage', HOUR, {'store_unrepaired_chunks{node="1"}': (1, 0)}),
    ('TercetScrubOverdue', 22 * DAY, {SCRUBBED: (1, 0)}),
    ('TercetNeverScrubbed', 22 * DAY, {SCRUBBED: (0, 0)}),
    ('TercetQuotaFull', HOUR, {'quotas_over{limit="hard"}': (1, 0)}),
    ('TercetBackupStale', HOUR, {'backup_stale': (1, 0)}),
    ('TercetLogStale', HOUR, {'backup_log_stale': (1, 0)}),
    ('TercetExpiredEarly', HOUR, {EXPIRED: (60, 0)}),
    (None, 2 * HOUR, {EXPIRED: (60, 0)}),
    (None, HOUR, {EXPIRED.replace('trash_space', 'version_limit'): (60, 0)}),
    ('TercetRebuildPaused', HOUR, {'rebuild_paused': (1, 0)}),
    ('TercetMirrorLate', HOUR, {LATE: (1, 0)}),
    ('TercetMirrorRunFailed', HOUR, {RUN_FAILED: (1, 0)}),
    ('TercetMirrorVerifyFailed', HOUR, {VERIFY_FAILED: (1, 0)}),
    ('TercetClientErrors', HOUR, {'mount_errors_total{mount="a",op="read"}': (0, 1)}),
    ('TercetClientErrors', 11 * STEP, {'mount_errors_total{mount="new",op="read"}': '_x10 1x5'}),  # before its first scrape
    (None, 15 * STEP, {'mount_errors_total{mount="new",op="read"}': '_x10 1x5'}),
    (None, 15 * STEP, {'mount_errors_total{mount="a",op="read"}': '7x3 _x10 7x3'}),  # old errors after a gap
    ('TercetClockOff', HOUR, {OFFSET: (-5, 0)}),
    ('TercetStatusError', HOUR, {'problems{severity="error"}': (1, 0)}),
    ('TercetUnhealthy', HOUR, {'healthy': (0, 0)}),
    ('TercetMetricsGone', HOUR, dict.fromkeys(HEALTHY)),
]


def check(alert, seconds, changes):
    step = STEP if seconds < DAY else 6 * HOUR  # weeks in small steps would be slow
    series = {name: values for name, values in {**HEALTHY, **changes}.items() if values}
    test = {
        'interval': '%ds' % step,
        'input_series': [{'series': 'tercet_' + name, 'values': v if isinstance(v, str) else '%s%+dx%d' % (*v, seconds // step)}
                         for name, v in series.items()],
        'promql_expr_test': [{'expr': 'count by (alertname) (ALERTS{alertstate="firing"})', 'eval_time': '%ds' % seconds,
                              'exp_samples': [{'labels': '{alertname="%s"}' % alert, 'value': 1}] if alert else []}],
    }
    with tempfile.NamedTemporaryFile('w', suffix='.yml') as f:
        json.dump({'rule_files': [RULES], 'evaluation_interval': test['interval'], 'tests': [test]}, f)
        f.flush()
        p = subprocess.run(['promtool', 'test', 'rules', f.name], capture_output=True, text=True, timeout=120)
    assert p.returncode == 0, '%s: %s' % (alert, p.stdout + p.stderr)


def main():
    if not shutil.which('promtool'):
        print('SKIP: promtool is not installed: tools/install-deps --tests')
        return 77
    for case in CASES:
        check(*case)
    with open(RULES) as f:
        untested = set(re.findall(r'alert: (\w+)', f.read())) - {case[0] for case in CASES}
    assert not untested, untested
    return 0


sys.exit(main())
