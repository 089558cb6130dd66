# SPDX-License-Identifier: Apache-2.0
"""Follows the suggested action of a problem in `tercet status`, and checks that it clears the problem.

    cures('upgrade_pending', c)                                     # runs the first command in backquotes
    cures('key_rotating', c, lambda a: a.run('tercet key rotate'))  # runs the one that begins with these words
    cures('server_down', d['m1'], start_it)                         # start_it(advice) does what the text says

The code must be a literal, because the lint looks for a test of each code.
"""
import json
import os
import re
import shlex
import subprocess
import sys

from cluster import BUILD, Cluster, is_ongoing, wait_until

PATIENCE = 120
PLACEHOLDER = re.compile(r'(?<![\w/.$-])[A-Z]+(?![\w=-])')


def attempt(place, line, timeout=180):
    """Runs a shell line on a drill's Host, or where a Cluster runs its commands. Returns the exit status and the output."""
    if not isinstance(place, Cluster):
        return place.attempt(line, timeout)
    env = {**os.environ, 'TERCET_CONFIG': place.conf, 'PATH': BUILD + '/tools:' + os.environ['PATH']}
    done = subprocess.run([*place.within('tercet'), 'bash', '-o', 'pipefail', '-c', line], env=env, stdin=subprocess.DEVNULL,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=timeout, check=False)
    return done.returncode, done.stdout


def problems(place, code=None, subject=None):
    """@subject is the ID of a daemon or the name of something else."""
    found = json.loads(attempt(place, 'tercet status --json 2>/dev/null')[1])['problems']
    return [p for p in found if code in (None, p['code']) and subject in (None, p['subject'].get('id'), p['subject'].get('name'))]


class Advice:
    def __init__(self, place, problem):
        self.place, self.problem, self.what, self.text = place, problem, problem['what'], problem['cure']
        self.commands = re.findall('`([^`]+)`', self.text)

    def says(self, *words):
        """For a step that is not a command, so that the test fails if the advice no longer asks for it."""
        assert all(word in self.text for word in words), (words, self.text)

    def command(self, start='', **values):
        """The first command that begins with @start. @values must fill in exactly its placeholders, such as DIR."""
        line = next((line for line in self.commands if line.startswith(start)), None)
        assert line and set(PLACEHOLDER.findall(line)) == set(values), (start, values, self.text)
        return PLACEHOLDER.sub(lambda m: shlex.quote(values[m[0]]), line)

    def run(self, start='', on=None, status=0, **values):
        """Runs that command, by default where the status was asked for, and returns its output."""
        line = self.command(start, **values)
        got, said = attempt(on or self.place, line)
        assert got == status, (line, got, said)
        return said


def reported(code, place, subject=None, beside='', timeout=PATIENCE):
    """Waits until the problem is an entry of its own, and every other warning or error is its consequence or has a code in @beside."""
    def alone():
        everything = problems(place)
        entries = [p for p in everything if 'cause' not in p]
        own = [p for p in entries if p['code'] == code and subject in (None, p['subject'].get('id'), p['subject'].get('name'))]
        others = [p for p in entries if p not in own[:1] and (is_ongoing(p) or p['code'] == code) and p['code'] not in beside.split()]
        return own and not others and Advice(place, own[0])
    return await_status(code + ' as the only problem', alone, place, timeout)


def await_status(what, condition, place, timeout=PATIENCE):
    try:
        return wait_until(what, condition, timeout)
    except TimeoutError:
        print(json.dumps(problems(place), indent=1), file=sys.stderr)
        raise


def cures(code, place, follow=Advice.run, subject=None, beside='', timeout=PATIENCE):
    """Waits for the problem as reported() does, calls @follow with its Advice, and waits until it is gone. Returns the Advice."""
    def cleared():
        doc = json.loads(attempt(place, 'tercet status --json 2>/dev/null')[1])  # Without a leader, most problems are not listed.
        return doc['leader'] and not [p for p in doc['problems'] if p['code'] == code and (subject is None or p['subject'] == cause)]
    advice = reported(code, place, subject, beside, timeout)
    cause = advice.problem['subject']
    follow(advice)
    await_status('the end of ' + code, cleared, place, timeout)
    print('ok: the advice for %s clears it: %s -> %s' % (code, advice.what, advice.text), flush=True)
    return advice
