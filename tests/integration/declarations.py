# SPDX-License-Identifier: Apache-2.0
"""Finds the test scripts, and reads the runs, tags and cases that they declare, without executing them. See README.md."""
import ast, functools, pathlib, re
from typing import NamedTuple

TOP = pathlib.Path(__file__).resolve().parent
TAGS = {'heavy', 'synced', 'workers', 'sanitized', 'sanitized-only', 'ram', 'serial', 'long'}
WHOLE = 'main'  # the case of a run that has neither arguments nor marked functions


class Invalid(Exception):
    """A declaration or a selection is wrong."""


class Run(NamedTuple):
    arguments: list[str]
    tags: set[str]

    @property
    def environment(self):
        return {'TERCET_DATA_IN_RAM': '1'} if 'ram' in self.tags else {}


class Script:
    def __init__(self, path):
        self.path = pathlib.Path(path).resolve()
        self.name = self.path.stem.removeprefix('test-')
        self.text = self.path.read_text(encoding='utf-8')
        # Meson reads all scripts whenever it configures a build, so only this statement is parsed.
        found = re.findall(r'(?m)^suite\.declare\(.*(?:\n[ })].*)*', self.text)
        self.require(len(found) == 1, 'expected exactly one call of suite.declare() at the top level')
        try:
            call = ast.parse(found[0], mode='eval').body
            self.declare(*map(ast.literal_eval, call.args), **{word.arg: ast.literal_eval(word.value) for word in call.keywords})
        except (SyntaxError, ValueError, TypeError, AttributeError) as error:
            raise Invalid(f'{self.path}: expected suite.declare(tags, runs, subject) with literal arguments: {error}') from None

    def require(self, condition, message):
        if not condition:
            raise Invalid(f'{self.path}: {message}')

    def declare(self, tags='', runs=None, subject=None):
        self.require((self.path.parent == TOP) == bool(subject), "expected either a place in a subject's directory or subject=")
        self.subject = subject or self.path.parent.name
        self.require((TOP / self.subject / 'suite.py').exists(), f'unknown subject {self.subject}: there is no {self.subject}/suite.py')
        self.runs = [Run(words.split(), {*tags.split(), *more.split()}) for words, more in ({'': ''} if runs is None else runs).items()]
        self.require(self.runs, 'expected at least one run')
        for run in self.runs:
            self.require(run.tags <= TAGS, f'unknown tag {", ".join(sorted(run.tags - TAGS))}; the tags are {", ".join(sorted(TAGS))}')

    @functools.cached_property
    def functions(self):
        """Maps each marked function to the names of those that it needs, or to None if it is a step."""
        marks = re.findall(r"(?m)^@suite\.(?:(step)|case|case_after\('([\w ]+)'\))(?: +#.*)?\ndef (\w+)", self.text)
        needs = {name: None if step else after.split() for step, after, name in marks}
        self.require(len(needs) == len(re.findall(r'(?m)^ *@suite\.', self.text)),
                     "expected @suite.case, @suite.case_after('NAME...') or @suite.step directly above a top-level function")
        for name, others in needs.items():
            for other in others or ():
                self.require(needs.get(other) is not None, f'{name} needs {other}, which is not marked as a case')
        return needs

    @functools.cached_property
    def cases(self):
        """Maps the name of each case to the run that contains it."""
        cases = dict.fromkeys(self.functions, self.runs[0])
        for run in self.runs:
            if run.arguments or not self.functions or run is not self.runs[0]:
                name = '-'.join(run.arguments) or WHOLE
                self.require(name not in cases, f'two cases are named {name}')
                cases[name] = run
        return cases

    def run_of(self, case):
        if case not in self.cases:
            raise Invalid(f'{self.name} has no case {case!r}; its cases are {", ".join(self.cases)}')
        return self.cases[case]

    def needed_by(self, case):
        """The function @case and all that it names, directly or indirectly."""
        names = [case]
        for name in names:
            names += [other for other in self.functions[name] or () if other not in names]
        return names


def scripts():
    """All scripts by their names."""
    found = {}
    for script in map(Script, sorted(TOP.rglob('test-*.py'))):
        script.require(script.name not in found, 'another script has the same name')
        script.require(script.cases, 'expected at least one case')
        found[script.name] = script
    return found
