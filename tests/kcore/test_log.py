"""Logging, as each process sets it up."""

from __future__ import annotations

import io
import json
import subprocess
import sys

import pytest
import structlog

from kcore import log

START = """
import runpy, sys
sys.argv = [sys.argv[1], '--help']
try:
    runpy.run_module(sys.argv[0], run_name='__main__')
except SystemExit:
    print('structlog' in sys.modules, 'rich' in sys.modules)
"""


@pytest.mark.e2e
@pytest.mark.parametrize('package', ['kstore', 'kapi', 'kcontrol', 'knode'])
def test_no_component_imports_the_library_for_terminal_tracebacks(package: str) -> None:
    said = subprocess.run([sys.executable, '-c', START, package], check=True, capture_output=True, text=True)
    assert said.stdout.splitlines()[-1] == 'True False'


def test_a_line_that_cannot_be_written_does_not_fail_the_caller():
    program = "from kcore import log; log.setup('x'); log.structlog.get_logger().info('lost'); print('went on')"
    with open('/dev/full', 'w') as full:
        said = subprocess.run([sys.executable, '-c', program], stdout=subprocess.PIPE, stderr=full, check=False)
    assert said.stdout == b'went on\n'


def test_a_later_setup_and_a_new_standard_error_reach_a_logger_in_use(monkeypatch):
    logger = structlog.get_logger()
    for component in ('supervisor', 'its fork'):
        monkeypatch.setattr(sys, 'stderr', stream := io.StringIO())
        log.setup(component, level='warning' if component == 'supervisor' else 'info', final=False)
        logger.info('started')
    assert json.loads(stream.getvalue()).items() >= {'event': 'started', 'component': 'its fork'}.items()
