# SPDX-License-Identifier: Apache-2.0
"""An SQLite database whose accounts always add up to TOTAL, for the tests of restores. A process of its own has it open, and can crash."""
import sqlite3
import subprocess
import sys

ACCOUNTS = 40
TOTAL = 1000 * ACCOUNTS
SERVE = """
import sqlite3, sys
db = sqlite3.connect(sys.argv[1], isolation_level=None)
for line in sys.stdin:
    db.execute(line).fetchall()
    print(flush=True)
"""


class Bank:
    """Each account has a page of its own."""

    def __init__(self, path, mode='delete'):
        self.path = path
        self.process = subprocess.Popen([sys.executable, '-c', SERVE, path], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.run('pragma journal_mode=' + mode, 'begin', 'create table if not exists t(id integer primary key, money, pad)',
                 *('insert or ignore into t values(%d, 1000, zeroblob(3000))' % i for i in range(ACCOUNTS)), 'commit')

    def run(self, *statements):
        for statement in statements:
            print(statement, file=self.process.stdin, flush=True)
            assert self.process.stdout.readline(), statement
        return self

    def begin(self, source, target):
        return self.run('begin', 'update t set money = money - 100 where id = %d' % source,
                        'update t set money = money + 100 where id = %d' % target)

    def move(self, source, target):
        return self.begin(source, target).run('commit')

    def close(self):
        self.process.communicate(timeout=120)

    def crash(self):
        self.process.kill()
        self.close()


def balances(path):
    """Returns the accounts that do not have their initial balance, after checking that the database is consistent."""
    db = sqlite3.connect(path)
    try:
        assert db.execute('pragma integrity_check').fetchone() == ('ok',), path
        assert db.execute('select sum(money) from t').fetchone() == (TOTAL,), path
        return dict(db.execute('select id, money from t where money != 1000'))
    finally:
        db.close()
