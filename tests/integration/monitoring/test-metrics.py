#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests that the gateway's /metrics and `tercet metrics` report the right figures for a workload of known size.

With the argument "promtool", that program also checks the format.
"""
import json, os, re, shutil, subprocess, sys, time, urllib.error, urllib.request

import suite
from cluster import Cluster, Writer, need_fuse, program, skip_part, wait_until
from gateway import MIB, Gateway

suite.declare(runs={'': '', 'promtool': 'heavy'})


def get(g, path, **headers):
    with urllib.request.urlopen(urllib.request.Request(g.url + path, headers=headers), timeout=30) as r:
        return r.read().decode()


def samples(text):
    """{'name{labels}': value}"""
    return {line.rpartition(' ')[0]: float(line.rpartition(' ')[2]) for line in text.splitlines() if not line.startswith('#')}


def total(text, name, *having):
    """Sum of a family's samples whose labels have all of these."""
    return sum(v for k, v in samples(text).items() if k.partition('{')[0] == name and all(h in k for h in having))


def check(text):
    if sys.argv[1:] != ['promtool']:
        return
    if not shutil.which('promtool'):
        skip_part('promtool is not installed, so the format of the metrics was not checked')
        return
    p = subprocess.run(['promtool', 'check', 'metrics'], input=text, capture_output=True, text=True, timeout=30)
    assert p.returncode == 0 and not p.stderr.strip(), p.stderr


def load(path, n=8):
    for i in range(n):
        with open('%s/f%d' % (path, i), 'wb') as f:
            f.write(b'x' * MIB)
            f.flush()
            os.fsync(f.fileno())
    for i in range(n):
        with open('%s/f%d' % (path, i), 'rb') as f:
            assert len(f.read()) == MIB
    for i in range(50):
        assert not os.path.exists('%s/none%d' % (path, i))


@suite.step
def counts(g, c, mount):
    """Each figure is there, and as large as what was done."""
    here = 'mount="%s:%s"' % (os.uname().nodename, mount.path.replace('"', '\\"'))
    before = get(g, '/metrics')
    load(mount.path)

    def told():
        t = get(g, '/metrics')
        stored = total(t, 'tercet_store_written_bytes_total') - total(before, 'tercet_store_written_bytes_total')
        return (total(t, 'tercet_mount_op_seconds_count', here, 'op="lookup"') >= 50 and stored >= 3 * 8 * MIB and
                total(t, 'tercet_write_ack_seconds_count', here, 'answer="3"') >= 8 and t)
    text = wait_until('the mount tells all that it did', told, 30)
    assert total(text, 'tercet_mount_written_bytes_total', here) == 8 * MIB
    assert total(text, 'tercet_mount_ops_total', here, 'op="fsync"') == 8
    assert total(text, 'tercet_mount_op_seconds_count', here, 'op="sync"') == 8
    assert total(text, 'tercet_mount_op_seconds_count', here, 'op="lookup"') >= 50
    assert total(text, 'tercet_mount_errors_total', here) == 0
    assert any(here in line for line in re.findall(r'tercet_mount_errors_total.*op="readlink".*', text)), 'an unused operation'
    acks = [total(text, 'tercet_write_ack_seconds_count', here, 'answer="%d"' % i) for i in (1, 2, 3)]
    assert acks[0] == acks[1] >= acks[2] >= 8, acks
    assert total(text, 'tercet_store_written_bytes_total') - total(before, 'tercet_store_written_bytes_total') == 3 * 8 * MIB
    assert total(text, 'tercet_store_request_seconds_count', 'op="write"') >= 24
    for server in ('meta-', 'storage-'):
        assert total(text, 'tercet_sync_seconds_count', 'server="' + server) > 0, server
        assert total(text, 'tercet_step_seconds_count', 'server="' + server) > total(text, 'tercet_turn_seconds_count', 'server="' + server)
        assert total(text, 'tercet_longest_step_cpu_seconds', 'server="' + server) > 0, server
    assert total(text, 'tercet_mount_step_seconds_count', here) > 0 and total(text, 'tercet_mount_longest_step_cpu_seconds', here) > 0
    assert total(text, 'tercet_member_up') == 3 and total(text, 'tercet_member_leads') == 1 and total(text, 'tercet_store_up') == 3
    assert total(text, 'tercet_elections_total') >= 1 and total(text, 'tercet_member_commit_seconds_count') > 8
    assert total(text, 'tercet_mounts') == 2 and total(text, 'tercet_files') >= 9
    assert total(text, 'tercet_gateway_requests_total', 'method="GET"', 'code="200"') > 0
    check(text)


@suite.step
def same_everywhere(g, c):
    def names(text):
        return {k.partition('{')[0] for k in samples(text) if not k.startswith('tercet_gateway_')}
    text = c.tercet('metrics').stdout
    check(text)
    assert names(text) == names(get(g, '/metrics'))
    families = json.loads(get(g, '/metrics', Accept='application/json'))
    assert families['tercet_healthy']['samples'][0]['value'] == 1
    summary = families['summary']
    assert summary['success_ratio'] == 1 and summary['mean_seconds']['sync'] > 0 and summary['replication']['n'] == 3, summary
    assert json.loads(c.tercet('metrics', '--json').stdout).keys() == {k for k in families if not k.startswith('tercet_gateway_')}


@suite.step
def terminal(g, c, mount):
    """Both commands go on when the member that leads dies, and say what a writer does."""
    name = '%s:%s' % (os.uname().nodename, mount.path)
    writer = Writer(mount.path, 0.01)
    writer.start()
    p = subprocess.Popen([program('tercet'), 'stats', '--config=' + c.conf, '--json', '--mount=' + name], stdout=subprocess.PIPE, text=True)
    top = subprocess.Popen([program('tercet'), 'top', '--config=' + c.conf], stdout=subprocess.PIPE, text=True)
    try:
        def busy():
            line = json.loads(p.stdout.readline())
            return line['leader'] and line['operations'] > 10 and line['written'] > 0 and line['latency']['sync'] > 0
        wait_until('the writer is seen', busy, 30, 0)
        wait_until('and on the screen', lambda: name[:20] in top.stdout.readline(), 30, 0)
        leader = c.daemons[c.leader()]
        leader.kill()
        wait_until('a new leader', lambda: not json.loads(p.stdout.readline())['leader'] or c.leader() != leader.name, 30, 0)
        wait_until('the writer is seen again', busy, 30, 0)
        wait_until('and on the screen again', lambda: name[:20] in top.stdout.readline(), 30, 0)
        leader.start()
    finally:
        for child in (p, top):
            child.terminate()
            child.wait(20)
            child.stdout.close()
    writer.end()
    one = c.tercet('stats', '--count=1').stdout.splitlines()
    assert len(one) == 2 and one[0].split()[:4] == ['time', 'read/s', 'write/s', 'ops/s'], one
    samples = [json.loads(line) for line in c.tercet('top', '--json', '--count=2', '--mount=' + name).stdout.splitlines()]
    assert len(samples) == 2 and all(s['leader'] and len(s['nodes']) == 3 for s in samples), samples
    assert name in [mount['name'] for mount in samples[-1]['mounts']], samples
    odd = c.mount('x\u202ey')  # a bidirectional control would reverse the rest of the line
    wait_until('the name is shown safely', lambda: 'x?y' in c.tercet('top', '--count=1').stdout, 30, 0.2)
    odd.umount()
    assert c.tercet('stats', '--interval=0', check=False).returncode == 2
    assert c.tercet('stats', '--mount=nowhere', check=False).returncode == 1


@suite.step
def tradeoffs(g, c):
    before = json.loads(get(g, '/api/v1/tradeoffs'))['choices']
    assert len(before) == 6
    for row in before:
        assert row['enough'] == (row['samples'] >= 200) and ('too few' in row['said']) != row['enough'], row
    text = c.tercet('tradeoffs', '--measure').stdout
    found = re.search(r'measured: write_ack_seconds, (\d+) samples in [1-9] s', text)  # a busy machine may be too slow for 200
    assert found and int(found[1]) > 0 and ('one disk failure could lose data' in text) == (int(found[1]) >= 200), text
    assert c.tercet('explain', '--tradeoffs').stdout.startswith('Write quorum')
    request = urllib.request.Request(g.url + '/api/v1/tradeoffs', method='POST', headers={'X-Tercet': '1'})
    with urllib.request.urlopen(request, timeout=60) as r:
        w, vote = json.load(r)['choices'][:2]
    assert w['samples'] > 0 and w['period'] < 10 and w['enough'] == (w['samples'] >= 200) == bool(w['values']), w
    times = [v['seconds'] for v in w['values']]
    assert times[:2] == sorted(times[:2]), w
    assert vote['samples'] > 0, vote
    assert '.tercet' not in c.tercet('trash', 'list', c.mounts[0].path, '--json').stdout


@suite.step
def history(g, c):
    h = wait_until('three points', lambda: (lambda h: h if h['points'] >= 3 else None)(json.loads(get(g, '/api/v1/history'))), 60, 0.5)
    series = [h[k] for k in ('read', 'written', 'operations', 'errors', 'quorum', 'sync')] + list(h['latency'].values())
    assert h['step'] == 5 and len(series) == 14 and all(len(s) == h['points'] for s in series), h
    assert max(v or 0 for v in h['written']) > 0 and max(v or 0 for v in h['sync']) > 0, h
    assert json.loads(get(g, '/api/v1/history?after=%f' % h['end']))['points'] <= 1
    assert json.loads(get(g, '/api/v1/history?span=day'))['step'] == 120
    for bad in ('span=week', 'after=x', 'after=', 'after=-1'):
        try:
            get(g, '/api/v1/history?' + bad)
            raise AssertionError(bad)
        except urllib.error.HTTPError as e:
            assert e.code == 400, bad


def main():
    need_fuse()
    with Cluster() as c:
        c.start()
        g = Gateway(c)
        g.start()
        c.wait_healthy()
        wait_until('files are served', lambda: g.curl('/health')[0] == 200)
        mount = c.mount('a"name"')
        for what, args in suite.chosen((counts, (g, c, mount)), (same_everywhere, (g, c)), (tradeoffs, (g, c)), (terminal, (g, c, mount)),
                                       (history, (g, c))):
            began = time.monotonic()
            what(*args)
            print('%s: ok (%.1f s)' % (what.__name__, time.monotonic() - began), flush=True)
        mount.umount()
        assert g.stop() == 0
        c.kill_all()
        nobody = c.tercet('metrics', check=False)
        assert nobody.returncode == 1 and '\ntercet_healthy 0\n' in nobody.stdout, nobody
        assert 'no metadata leader responds' in c.tercet('stats', '--count=1', check=False).stdout
        assert 'no metadata leader responds' in c.tercet('top', '--count=1', check=False).stdout
        assert c.tercet('tradeoffs', check=False).returncode == 1
    return 0


sys.exit(main())
