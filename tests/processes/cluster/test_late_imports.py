"""A running component of the last release can load today's modules, after `pip install -U` has replaced its files.

So a module that is imported late may need a new name only from another late module, or from a new one.
"""

import json
import os
import subprocess
import sys

import pytest

from scripts.imports import ROOT
from tests.support import late_imports
from tests.support.releases import LAST, check_out

pytestmark = pytest.mark.needs('history')


@pytest.fixture(scope='module')
def released(tmp_path_factory):
    folder = tmp_path_factory.mktemp('released')
    check_out(LAST, folder)
    return folder


@pytest.mark.parametrize(
    'modules', ['knode.agent.main knode.agent.network', 'kapi.app', 'kcontrol.manager', 'kstore.server', 'kingress.app']
)
def test_each_import_in_a_function_still_works(released, tmp_path, modules):
    link = tmp_path / 'site-packages'
    link.symlink_to(released)
    command = [sys.executable, '-P', late_imports.__file__, link, ROOT, *modules.split()]
    errors = json.loads(subprocess.check_output(command, env=os.environ | {'PYTHONPATH': str(link)}))
    assert errors
    assert {statement: error for statement, error in errors.items() if error} == {}
