#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The Prometheus rules under promtool: a healthy cluster raises no alert, and each failure raises exactly the expected one.

Healthy clusters in the same Prometheus must not hide it, and it must name its own.
"""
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
    'store_unrepaired_chunks{node="1"}': (0, 0), 'store_damaged_blocks_total{node="1",result="found"}': (3, 0), SCRUBBED: (1, 21600),
    'quotas_over{limit="hard"}': (0, 0), 'quotas_over{limit="soft"}': (1, 0), 'mount_errors_total{mount="a",op="read"}': (7, 0),
    OFFSET: (0.01, 0), 'clock_error_seconds{server="meta-1"}': (0.001, 0), 'backup_stale': (0, 0),
    LATE: (0, 0), RUN_FAILED: (0, 0), VERIFY_FAILED: (0, 0), 'fill_ratio': (0.7, 0), 'backup_log_stale': (0, 0),
    'rebuild_paused': (0, 0), 'holder_groups{state="unavailable"}': (0, 0), 'stripes_unreadable': (0, 0), 'classes_stalled': (0, 0),
}
# The target labels of the cluster under test, and those of the healthy ones: one in another job, and one in the same.
OWN = 'job="tercet",cluster="site"'
OTHERS = ['job="tercet-mirror",cluster="site"', 'job="tercet",cluster="lab"']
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
    ('TercetMetricsGone', HOUR, dict.fromkeys(HEALTHY) | {'healthy': '1x5 stale'}),
]


def scraped(target, series):
    """Adds the labels of a target to the names of @series."""
    return {'tercet_%s{%s%s' % (name, target, ',' + own if own else '}'): values
            for key, values in series.items() if values for name, _, own in [key.partition('{')]}


def fires(alerts, seconds, series, **more):
    """@alerts has the names and target labels of those that fire at that time."""
    step = STEP if seconds < DAY else 6 * HOUR  # weeks in small steps would be slow
    test = {
        'interval': '%ds' % step,
        'input_series': [{'series': name, 'values': v if isinstance(v, str) else '%s%+dx%d' % (*v, seconds // step)}
                         for name, v in series.items()],
        'promql_expr_test': [{'expr': 'count by (alertname, job, cluster) (ALERTS{alertstate="firing"})', 'eval_time': '%ds' % seconds,
                              'exp_samples': [{'labels': '{alertname="%s",%s}' % alert, 'value': 1} for alert in alerts]}],
        **more,
    }
    with tempfile.NamedTemporaryFile('w', suffix='.yml') as f:
        json.dump({'rule_files': [RULES], 'evaluation_interval': test['interval'], 'tests': [test]}, f)
        f.flush()
        p = subprocess.run(['promtool', 'test', 'rules', f.name], capture_output=True, text=True, timeout=120)
    assert p.returncode == 0, '%s: %s' % (alerts, p.stdout + p.stderr)


def check(alert, seconds, changes):
    series = scraped(OWN, {**HEALTHY, **changes})
    for target in OTHERS:
        series.update(scraped(target, HEALTHY))
    fires([(alert, OWN)] if alert else [], seconds, series)


def gone():
    def named(name, labels):
        annotations = {'summary': name + ': Prometheus receives no metrics from the cluster.',
                       'cure': 'Check that tercet-gateway is running and that its Prometheus target is up.'}
        return [{'eval_time': '1h', 'alertname': 'TercetMetricsGone',
                 'exp_alerts': [{'exp_labels': {'severity': 'critical', **labels}, 'exp_annotations': annotations}]}]
    other, job = scraped(OTHERS[0], HEALTHY), 'job="tercet"'
    fires([('TercetMetricsGone', '')], HOUR, {}, alert_rule_test=named('Tercet', {}))
    fires([('TercetMetricsGone', job)], HOUR, {'up{%s}' % job: (0, 0)}, alert_rule_test=named('tercet', {'job': 'tercet'}))
    fires([('TercetMetricsGone', OWN)], HOUR, {**other, 'up{%s}' % OWN: (0, 0)},
          alert_rule_test=named('site', {'job': 'tercet', 'cluster': 'site'}))
    fires([('TercetMetricsGone', job)], 3 * DAY, {**other, 'up{%s}' % job: '1 0x20', **scraped(job, {'healthy': '1 stale'})})
    fires([('TercetMetricsGone', 'job="files"')], HOUR, {**other, **scraped('job="files"', {'healthy': '1x5 stale'})})
    fires([], HOUR, {**other, 'up{job="node"}': (0, 0), 'up{%s,instance="spare"}' % OTHERS[0]: (0, 0)})


def main():
    if not shutil.which('promtool'):
        print('SKIP: promtool is not installed: tools/install-deps --tests')
        return 77
    for case in CASES:
        check(*case)
    gone()
    with open(RULES) as f:
        rules = f.read()
    untested = set(re.findall(r'alert: (\w+)', rules)) - {case[0] for case in CASES}
    assert not untested, untested
    assert rules.count('alert: ') == rules.count('summary: "{{ or $labels.cluster $labels.job '), 'an alert does not name its cluster'
    return 0


sys.exit(main())
