"""The example of a store whose leader is killed."""

import re
import subprocess
import sys

from tests.support.paths import ROOT
from tests.support.ports import free_ports


def test_the_watch_and_the_lease_of_the_example_outlive_the_leader():
    argv = [sys.executable, 'examples/store/leader_failover.py', *map(str, free_ports(3))]
    done = subprocess.run(argv, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    killed, successor = re.findall(r'member ([123])', done.stdout)
    assert successor != killed
    events = re.findall(r'watch: revision \d+, (.*)', done.stdout)
    assert events == ['put /lock', 'put /before', 'put /after', 'delete /lock']
    assert "still has the keys [b'/lock']" in done.stdout
