#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Finds expressions with two random draws whose order C leaves to the compiler, and prints the result as TAP.

    lint-draws.py SOURCE-ROOT

GCC on x86-64 evaluates arguments from right to left and Clang from left to right, so with f(draw(), draw()) a seed would replay under only
one of them. The same holds for the operands of most operators, both sides of an assignment, and the elements of an initializer. Draw into
a variable first.

A function or macro counts as a draw if it calls one, directly or indirectly. Calls through pointers are not followed; test-replay.py
compares the actual runs.
"""
import collections
import pathlib
import re
import sys

GENERATORS = {'sim_next', 'env_random', 'raft_random'}
ORDERED_MACROS = {'MIN', 'MAX'}
TOKEN = re.compile(r'''/\*.*?\*/|//[^\n]*|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|^[ \t]*\#(?:\\\n|[^\n])*|\w+|&&|\|\||<<=|>>=|[=!<>]=|\S''',
                   re.S | re.M)
MACRO = re.compile(r'\s*#\s*define (\w+)\([^)]*\)(.*)', re.S)
CONDITIONS = {'if', 'for', 'while', 'switch'}
ASSIGNMENTS = {'=', '<<=', '>>='}  # The other compound assignments are two tokens, of which the second is "=".
SEQUENCE_POINTS = {'&&', '||', '?', ':'}

# A bracketed part of the source. `kind` is 'call' (of `name`), 'initializer', 'condition', 'block' or 'plain'.
Group = collections.namedtuple('Group', 'kind name items offset')
Function = collections.namedtuple('Function', 'path name local body')


def kind_of(bracket, parent):
    """Classifies an opening bracket by what precedes it in the enclosing group."""
    last = parent.items[-1] if parent.items else None
    if bracket == '{':
        is_literal = isinstance(last, Group) and last.kind == 'plain'
        return 'initializer' if last == '=' or is_literal or parent.kind == 'initializer' else 'block'
    if bracket == '(' and isinstance(last, Group):
        return 'call' if last.name == '[' else 'plain'
    if bracket == '(' and last and last.isidentifier() and last not in ('return', 'else'):
        return 'condition' if last in CONDITIONS else 'call'
    return 'plain'


def parse(text, start, end, macros):
    """Returns the tokens as a tree of groups, and appends the names and bodies of function-like macros to `macros`."""
    stack = [Group('block', '', [], start)]
    for match in TOKEN.finditer(text, start, end):
        token, items = match[0], stack[-1].items
        if token in ('(', '[', '{'):
            kind, name = kind_of(token, stack[-1]), token
            if kind == 'call' and isinstance(items[-1], str):
                name = items.pop()
                if items[-1:] in (['.'], ['>']) and (items[-1] == '.' or items[-2:-1] == ['-']):
                    name = '.' + name
            items.append(Group(kind, name, [], match.start()))
            stack.append(items[-1])
        elif token in (')', ']', '}'):
            del stack[max(len(stack) - 1, 1):]
        elif macro := MACRO.match(text, match.start(), match.end()):
            macros.append((macro[1], parse(text, *macro.span(2), macros)))
        elif not token.lstrip().startswith(('/*', '//', '#')):
            items.append(token)
    return stack[0]


def functions_of(path, text):
    macros = []
    items = parse(text, 0, len(text), macros).items
    for name, body in macros:
        yield Function(path, name, path.endswith('.c'), body)
    is_static = False
    for previous, item in zip([None] + items, items):
        is_body = isinstance(item, Group) and item.kind == 'block' and isinstance(previous, Group)
        if is_body:
            yield Function(path, previous.name, is_static and path.endswith('.c'), item)
        is_static = item == 'static' or (is_static and item != ';' and not is_body)


def groups_in(group):
    yield group
    for item in group.items:
        if isinstance(item, Group):
            yield from groups_in(item)


def split(items, separators):
    parts = [[]]
    for item in items:
        if isinstance(item, Group) and item.kind in ('block', 'condition') and ';' in separators:
            parts.append([])
        elif isinstance(item, str) and item in separators:
            parts.append([])
        else:
            parts[-1].append(item)
    return parts


def unordered_sets(group):
    """Yields each list of subexpressions, directly in `group`, that the compiler may evaluate in any order."""
    expressions = split(group.items, {',', ';'})
    if group.kind in ('call', 'initializer') and group.name not in ORDERED_MACROS:
        yield expressions
    for expression in expressions:
        sides = split(expression, ASSIGNMENTS)
        yield sides
        for side in sides:
            for operands in split(side, SEQUENCE_POINTS):
                yield [[operand] for operand in operands]


def find_mistakes(sources):
    """Takes the text of each file by its path, and returns the places of the mistakes as "path:line"."""
    functions = [function for path, text in sources.items() for function in functions_of(path, text)]
    local = {(f.path, f.name) for f in functions if f.local}

    def resolve(path, name):
        return (path, name) if (path, name) in local else name

    callers = collections.defaultdict(set)
    for f in functions:
        for group in groups_in(f.body):
            if group.kind == 'call':
                callers[resolve(f.path, group.name)].add(resolve(f.path, f.name))
    drawing, added = set(), set(GENERATORS)
    while added:
        drawing |= added
        added = {caller for callee in added for caller in callers[callee]} - drawing

    def first_draw(path, items):
        return next((group for item in items if isinstance(item, Group) for group in groups_in(item)
                     if group.kind == 'call' and resolve(path, group.name) in drawing), None)

    places = set()
    for f in (f for f in functions if resolve(f.path, f.name) in drawing):
        for parts in (parts for group in groups_in(f.body) for parts in unordered_sets(group) if len(parts) > 1):
            draws = [draw for part in parts if (draw := first_draw(f.path, part))]
            if len(draws) > 1:
                places.add((f.path, sources[f.path].count('\n', 0, draws[0].offset) + 1))
    return [f'{path}:{line}' for path, line in sorted(places)]


def misjudged_examples():
    """Tests the lint itself. In the examples, d() draws through a macro."""
    wrong = ['f(d(), d());', 'x = d() + 2 * (1 + d());', 'a[d()] = x ? d() : 0;', 'a[d()] ^= d();', 'struct s v = {d(), {d()}};',
             'f(&(struct s){.a = d(), .b = d()});', 'if (d() < d()) f();', 'table[d()](d());', 'return (int)d() - g(d());',
             'p->f(d(), x && d());']
    right = ['int a = d(), b = d();', 'x = d() ? d() : d();', 'if (d() && d()) d(); else d();', 'f(1, g(d()));', 'x = d(d());',
             'for (i = d(); i < d(); i++) { d(); } d();', 'f(d(), p->d());', 'f(d(), "d()"); /* d() + d() */', 'x = (d(), d());']
    prefix = '#define DRAW() sim_next(r)\nstatic int d(void) { return DRAW(); }\n'
    return [code for code in wrong + right if bool(find_mistakes({'a.c': prefix + 'void t(void) { %s }' % code})) != (code in wrong)]


def main(root):
    paths = [path for top in ('src', 'tests/sim') for path in pathlib.Path(root, top).rglob('*.[ch]')
             if not path.name.startswith('test-cases')]
    sources = {str(path.relative_to(root)): path.read_text(encoding='utf-8') for path in paths}
    results = {'the lint judges its examples correctly': misjudged_examples(),
               'no expression has two draws in an unspecified order': find_mistakes(sources) if sources else [f'{root} has no sources']}
    print(f'1..{len(results)}')
    for n, (name, problems) in enumerate(results.items(), 1):
        print('not ok' if problems else 'ok', n, '-', name)
        for problem in problems:
            print('#', problem)
    return int(any(results.values()))


if __name__ == '__main__':
    sys.exit(main(*sys.argv[1:]))
