#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Runs tools/test and the lint of the tiers on a small project, with the real Meson, ninja and git."""
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[2]
FILES = {
    '.gitignore': '/build*/\n',
    'meson_options.txt': "option('test_rules', type: 'boolean', value: false)\n",
    'src/meson.build': "custom_target(input: 'source', output: 'product', command: ['cp', '@INPUT@', '@OUTPUT@'], build_by_default: true)",
    'src/source': 'first',
    'tests/integration/meson_tests.py': '',
    'tests/integration/released.py': "RELEASES = {'old': 'old'}\ndef released_build(name): open('../ran', 'a').write(name + '\\n')\n",
    'tests/tiers/counter': '0\n',
    'tests/tiers/subjects.txt': 'stripes coded drill\nother plain core new\n',
    'tests/tiers/table.txt': '''# a comment
quick 60.0 - step: quick build
quick 1.0 - step: runner
ci 60.0 - step: rest of the build
full 600.0 - step: release old
quick 1.0 - plain
quick 1.0 - coded
ci 1.0 - core
slice-0 1.0 - drill zero
slice-1 1.0 old drill one
''',
    'tools/install-deps': '#!/bin/sh\n',
    # A test does what the file of its name outside the clone says.
    'case': '#!/bin/sh\necho "$1" >>../../ran\n[ -e "../../$1" ] || { echo 1..1; echo ok 1; exit; }\n. "../../$1"\n',
    'meson.build': '''project('sample', 'c')
subdir('src')
test('plain', find_program('case'), args: 'plain', suite: 'unit', timeout: 600)
test('coded', find_program('case'), args: 'coded', suite: 'lint', protocol: 'tap', timeout: 600)
foreach name : ['core', 'drill zero', 'drill one']
  test(name, find_program('case'), args: name, suite: 'integration', timeout: 600)
endforeach
''',
}


def make_project(work):
    for name in [name for name in os.environ if re.match(r'TC_|CK_|TERCET_|MALLOC_|GIT_|CI$|\w+SAN_OPTIONS|\w+FLAGS$', name)]:
        del os.environ[name]
    os.environ.update(TERCET_CACHE=work + '/cache', TERCET_TEST_JOBS='2', GIT_CONFIG_GLOBAL=os.devnull)
    os.mkdir(work + '/a clone')
    os.chdir(work + '/a clone')
    subprocess.run(['cp', '-r', '--parents', '-t', os.getcwd(), '.ci/run', 'tools/test', 'tests/tiers', 'tests/lint/tiers.py',
                    'tests/measure.py', 'tests/reuse.py', 'tests/pass_cache.py', 'tests/system-python'], cwd=SOURCE, check=True)
    for name, text in FILES.items():
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text(text)
        Path(name).chmod(0o755)
    sh('git init -q; git config user.name test; git config user.email test@example.org; git add .; git commit -qm first')


def sh(command, status=0):
    r = subprocess.run(['bash', '-ec', command], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    assert r.returncode == status and 'Traceback' not in r.stdout, (command, r.returncode, r.stdout)
    return r.stdout


def run(command, expected, totals, status=0, **behavior):
    """Runs @command while the named tests behave as told, and checks which tests and builds of releases ran."""
    Path('../ran').write_text('')
    for name, script in behavior.items():
        Path('..', name).write_text(script)
    output = sh(command, status)
    for name in behavior:
        Path('..', name).unlink()
    ran = sorted(Path('../ran').read_text().splitlines())
    assert ran == sorted(filter(None, expected.split(','))), (command, ran, output)
    assert output.endswith('%d passed, %d failed, %d skipped\n' % totals), (command, output)
    return output


def lint(status):
    return sh(f'{sys.executable} -B tests/lint/tiers.py build-test', status)


def is_complete():
    tree = sh('git rev-parse HEAD^{tree}').strip()
    return not subprocess.run([sys.executable, '-B', 'tests/tiers/record.py', tree], stdout=subprocess.DEVNULL).returncode


def tiers():
    assert '[2/2] passed' in run('tools/test', 'plain,coded', (2, 0, 0))
    run('.ci/run', 'plain,coded,core,drill zero', (4, 0, 0))
    slices = int(sh('cd tests/tiers; python3 -B -c "import table; print(len(table.SLICES))"'))
    run(f'echo {slices + 1} >tests/tiers/counter; .ci/run', 'plain,coded,core,drill one,old', (4, 0, 0))
    run('git checkout -q .; tools/test stripes --no-suite slice-1', 'coded,drill zero', (2, 0, 0))
    run('tools/test --repeat 2 sample:core', 'core,core', (2, 0, 0))
    run('tools/test stripes -v core -t 8 --no-suite slice-1', 'coded,core,drill zero', (3, 0, 0))
    run('nohup bash -c \'echo $$ >../pid; exec tools/test core\'', 'core', (1, 0, 0), core='kill -HUP "$(cat ../../pid)"; sleep 1')
    if sh('unshare --mount true 2>/dev/null || echo unavailable') == '':
        run('tools/test core', 'core', (1, 0, 0), core='[ "$(readlink /proc/self/ns/mnt)" != "%s" ]' % os.readlink('/proc/self/ns/mnt'))
    assert 'no test was selected' in run('tools/test core --no-suite integration', '', (0, 1, 0), 1)
    assert 'no test or subject' in run('tools/test core typo', '', (0, 1, 0), 1)
    for arguments in '--ci --full', '--ci core', '--piece', '--full --minutes=0', '--full --piece core', '--full --typo':
        sh('tools/test ' + arguments, 2)


def failures():
    assert 'does not say that it needs the release old' in run(
        'tools/test', 'plain,coded', (0, 2, 0), 1, plain='echo "Using the release old." >&2', coded='echo 1..2; echo ok 1')
    Path('tests/tiers/table.txt').write_text(FILES['tests/tiers/table.txt'] + 'ci 1.0 - vanished\n')
    run('.ci/run', 'plain,coded,core,drill zero', (3, 2, 0), 1, core='exit 77')
    sh('git checkout -q .')
    Path('meson.build').write_text(FILES['meson.build'] + "custom_target(output: 'x', command: 'false', build_by_default: true)\n")
    run('rm build-test/src/product; tools/test; test -e build-test/src/product', 'plain,coded', (2, 0, 0))
    assert 'step: rest of the build: FAIL' in run('.ci/run', '', (0, 2, 0), 1)
    sh('git checkout -q .')


def older_source():
    sh('echo second >../backup; touch -d yesterday ../backup; tools/test; mv ../backup src/source; tools/test --list')
    assert Path('build-test/src/product').read_text() == 'first'
    sh('tools/test')
    assert Path('build-test/src/product').read_text() == 'second\n'
    built = os.stat('build-test/src/product').st_mtime_ns
    sh('touch .gitignore; tools/test')
    assert os.stat('build-test/src/product').st_mtime_ns == built, 'an unrelated change has caused a new build'
    sh('git checkout -q .')


def records():
    everything = 'plain,plain,coded,core,drill zero,drill one,old'
    shutil.rmtree('../cache')
    assert 'README changed during the run' in run('tools/test --full', everything, (6, 0, 0), plain='touch ../README', **{
        name: 'until [ -e ../README ]; do sleep 0.1; done; echo 1..1; echo ok 1' for name in ('coded', 'core', 'drill zero', 'drill one')})
    assert 'TC_CASE is set' in run('TC_CASE= tools/test --full --piece', '', (0, 1, 0), 1)
    assert 'tests remain' in run('tools/test --full --minutes=0.0001', '', (0, 0, 0), 75)
    run('tools/test --full --piece', everything, (4, 1, 1), 1, core='exit 1', coded='echo 1..0')
    sh('git add README; git commit -qm "The record of the uncommitted file stays valid."')
    assert not is_complete() and all('-Dwerror=true' in sh(f'grep "^Build Options" {name}/meson-logs/meson-log.txt')
                                     for name in ('build-test', 'build-asan', 'build-tsan', 'build-rules'))
    assert 'passed only when they were repeated: core' in run('tools/test --full --piece', 'core,coded', (6, 0, 0))
    assert is_complete() and 'All 6 tests' in sh('python3 -B tests/tiers/record.py') and sh('git status --porcelain') == ''
    for options in '', '-v':
        run('tools/test core ' + options, 'core', (0, 1, 0), 1, core='exit 1')
        assert not is_complete()
        run('tools/test core', 'core', (1, 0, 0))
        assert is_complete()


def scheduling():
    """A test that times out, that is cut off at the end of a piece, or that the user interrupts can clean up, and never passes."""
    sys.path.insert(0, 'tests/tiers')
    import jobs
    for output, expected in {'1..1\nok 1': 'OK', 'ok 1\n1..1': 'OK', '': 'FAIL', 'ok 1': 'FAIL', '1..1\nnot ok 1': 'FAIL',
                             '1..1\nok 1\nBail out!': 'FAIL', '1..0 # SKIP': 'SKIP'}.items():
        assert jobs.outcome(jobs.Job('', [], {}, tap=True), 0, output) == expected, output

    script = ('import sys, time\ntry:\n    open("../started", "w")\n    [time.sleep(0.1) for _ in range(6000)]\n'
              'except KeyboardInterrupt:\n    open("../cleaned", "w")')
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # as in a background job of a shell script
    for cause in 'timeout', 'deadline', 'signal':
        job = jobs.Job('slow', [sys.executable, '-c', script], dict(os.environ))
        scheduler, results, real_sleep = jobs.Scheduler(1, Path('../logs')), [], time.sleep

        def sleep(seconds):
            real_sleep(seconds)
            if Path('../started').exists():
                Path('../started').unlink()
                {'timeout': lambda: setattr(job, 'timeout', 0), 'signal': lambda: os.kill(os.getpid(), signal.SIGTERM),
                 'deadline': lambda: setattr(scheduler, 'deadline', 0)}[cause]()

        time.sleep = sleep
        scheduler.run([job, jobs.Job('dependent', ['true'], {}, after=('slow',))], results.append)
        time.sleep = real_sleep
        assert [result['result'] for result in results] == ['TIMEOUT'] * (cause == 'timeout'), (cause, results)
        Path('../cleaned').unlink()


def budgets():
    rows = FILES['tests/tiers/table.txt']
    lint(0)
    for old, new, complaint in (('quick 1.0 - plain', 'quick 778.1 - plain', 'tools/test declares 14.00 CPU minutes'),
                                ('ci 1.0 - core', 'ci 2600.0 - core', '.ci/run with slice-1 declares 55.40'),
                                ('ci 1.0 - core', 'ci 1.0 asan core', 'only the tier "full"'), ('ci 1.0 - core', '', 'core has no row')):
        Path('tests/tiers/table.txt').write_text(rows.replace(old, new))
        assert complaint in (output := lint(1)) and len(re.findall('(?m)^# ', output)) == 1, output
    for row, complaint in ('weekly 1.0 - x', 'expected a tier'), ('ci 0.0 - x', 'expected a tier'), ('ci 1.0 - core', 'another row'):
        Path('tests/tiers/table.txt').write_text(rows + row)
        assert complaint in run('tools/test', '', (0, 1, 0), 1)
    sh('git checkout -q .')


def declaring():
    Path('meson.build').write_text(FILES['meson.build'] + ''.join(
        f"test('{name}', find_program('case'), args: '{name}', suite: '{suite}')\n"
        for name, suite in (('newer', 'integration'), ('stray', 'unit'))))
    assert 'run tools/test first' in run('tools/test --declare', '', (0, 1, 0), 1)
    assert 'newer has no row' in (output := lint(1)) and 'stray has no subject' in output, output

    # Ten tests have needed a tenth of what they declare.
    with open('tests/tiers/table.txt', 'a') as rows, open('../cache/trees/' + '0' * 40, 'w') as record:
        for n in range(10):
            print(f'full 5.0 - gone {n}', file=rows)
            print('{"test": "gone %d", "verdict": "passed", "cpu": 0.5}' % n, file=record)
    output = run('tools/test --declare', 'newer,stray', (2, 0, 0), newer='echo "Using the release old." >&2')
    cpu = float(re.findall(r'CPU time: (\S+)', Path('build-test/test-logs/newer.err').read_text())[0])
    text = Path('tests/tiers/table.txt').read_text()
    assert re.search(rf'(?m)^slice-1 +{max(0.1, cpu * 10):.1f} +old +newer$', text) and re.search(r'(?m)^ci .* stray$', text), text
    assert text.startswith('# a comment\n') and 'gone' not in text and 'no row' not in lint(1), text


def main():
    sys.dont_write_bytecode = True
    with tempfile.TemporaryDirectory() as work:
        make_project(work)
        for case in tiers, failures, older_source, records, budgets, declaring, scheduling:
            case()
            print('ok:', case.__name__, flush=True)


if __name__ == '__main__':
    main()
