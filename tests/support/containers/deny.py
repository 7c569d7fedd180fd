"""Run a command while some system calls fail: `python deny.py ERRNO CALL,CALL COMMAND...`."""

import errno
import os
import sys

sys.path.insert(0, os.path.abspath(f'{__file__}/../../../..'))

from kcore.tracing import seccomp
from knode.node.linux import host

if __name__ == '__main__':
    error, calls, *command = sys.argv[1:]
    rule = seccomp.filter_rule(calls.split(','), seccomp.ERRNO | getattr(errno, error))
    host.prctl(host.PR_SET_NO_NEW_PRIVS, 1)
    seccomp.install(seccomp.build_filter(rule, foreign=seccomp.ALLOW))
    os.execvp(command[0], command)
