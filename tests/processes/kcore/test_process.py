"""What a component passes on to the programs that it starts."""

import fcntl
import os
import subprocess
import sys

PROGRAM = """
import os
from kcore.settings import Config
from kcore.process import main

async def run(config, env, ready):
    child = await env.processes.spawn(['/bin/ls', '/proc/self/fd'], stdout=1)
    await child.wait()

main('test', run, Config())
"""


def test_a_child_process_does_not_inherit_the_descriptors_of_the_component() -> None:
    given = fcntl.fcntl(0, fcntl.F_DUPFD, 200)  # far from the copies of the three streams that uvloop makes
    try:
        done = subprocess.run([sys.executable, '-c', PROGRAM], pass_fds=(given,), capture_output=True, check=True)
    finally:
        os.close(given)
    found = {int(number) for number in done.stdout.split()}
    assert {0, 1, 2} <= found
    assert given not in found
