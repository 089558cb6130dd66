# SPDX-License-Identifier: Apache-2.0
"""Lets a script declare its runs and cases, and runs only the case that TC_CASE names. See README.md.

Importing this module also makes the shared modules importable. Every subject's directory has a symbolic link to it.
"""
import functools, os, signal, subprocess, sys, tempfile

TOP = os.path.dirname(os.path.realpath(__file__))
sys.path.insert(1, TOP)
RECEIPT = 'TERCET_CASE_RECEIPT'  # names the file in which the selected function records that it has returned
selection = None


class Selection:
    """Decides which of the marked functions run."""

    def __init__(self, script, name):
        self.name, self.needed = name, script.needed_by(name)
        self.awaits_step = script.functions[name] is None
        self.running = []

    def includes(self, function):
        return bool(self.awaits_step or self.running or function.__name__ in self.needed)

    def call(self, function, *args, **keywords):
        if not self.includes(function):
            return None
        self.running.append(function)
        try:
            result = function(*args, **keywords)
        finally:
            self.running.pop()
        if function.__name__ == self.name and not self.running:
            self.awaits_step = False
            with open(os.environ[RECEIPT], 'w') as receipt:
                receipt.write(self.name)
        return result


def supervise(name):
    """Runs the script in a child, and returns the argument for sys.exit(). An exit handler would miss cases that run in other processes."""
    with tempfile.NamedTemporaryFile('r', prefix='tercet-case-') as receipt:
        child = subprocess.Popen([sys.executable, *sys.argv], env={**os.environ, RECEIPT: receipt.name})
        signal.signal(signal.SIGINT, signal.SIG_IGN)  # The terminal also sends it to the child, which needs time to clean up.
        signal.signal(signal.SIGTERM, lambda *_: child.terminate())
        status = child.wait()
        if status == 0 and receipt.read() != name:
            return 'the script ended without running the case ' + name
        return status if status >= 0 else 128 - status


def declare(tags='', runs=None, subject=None):
    """Applies TC_CASE. The arguments must be literals, because declarations.py reads them from the script's text."""
    global selection
    name = os.environ.get('TC_CASE')
    if not name:
        return
    from declarations import Invalid, Script
    try:
        script = Script(sys.argv[0])
        run = script.run_of(name)
    except Invalid as error:
        sys.exit(str(error))
    if name not in script.functions:
        if sys.argv[1:] != run.arguments:
            sys.exit('the case %s needs other arguments; use tests/integration/run %s %s' % (name, script.name, name))
        del os.environ['TC_CASE']  # The script may restart itself with further arguments.
    elif RECEIPT in os.environ:
        selection = Selection(script, name)
    else:
        sys.exit(supervise(name))


def case(function):
    """Marks a function that needs no other case. While another case is selected, calling it does nothing."""
    if not selection:
        return function
    return functools.wraps(function)(lambda *args, **keywords: selection.call(function, *args, **keywords))


def case_after(names):
    """Marks a function that needs the cases @names, which the script calls before it."""
    return case


def step(function):
    """Marks a function that needs all cases that the script calls before it."""
    return case(function)


def selected(function):
    """Whether a call of the marked @function would run it now."""
    return not selection or selection.includes(function)


def chosen(*cases):
    """Iterates over the selected ones of @cases, which are marked functions or tuples that begin with one."""
    return (item for item in cases if selected(item[0] if isinstance(item, tuple) else item))
