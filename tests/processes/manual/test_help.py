"""`kctl help` on a terminal, with a pager."""

import os
import subprocess
import sys

import click

from tests.lab.localcluster import OFFLINE


def test_a_terminal_gets_a_long_page_through_its_pager() -> None:
    ours, theirs = os.openpty()
    with open(ours, 'rb', buffering=0) as screen, open(theirs, 'rb') as device:
        argv = [sys.executable, '-m', 'kctl', 'help', 'install']
        environment = {'PAGER': 'grep --max-count=1 Installation', 'PATH': os.defpath, 'LINES': '10', **OFFLINE}
        subprocess.run(argv, env=environment, stdin=device, stdout=device, check=True)
        assert click.unstyle(screen.read(4096).decode()).split() == ['Installation']
