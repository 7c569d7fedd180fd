"""Logging in a process that cannot write its log."""

import subprocess
import sys


def test_a_line_that_cannot_be_written_does_not_fail_the_caller():
    program = "from kcore import log; log.setup('x'); log.structlog.get_logger().info('lost'); print('went on')"
    with open('/dev/full', 'w') as full:
        said = subprocess.run([sys.executable, '-c', program], stdout=subprocess.PIPE, stderr=full, check=False)
    assert said.stdout == b'went on\n'
