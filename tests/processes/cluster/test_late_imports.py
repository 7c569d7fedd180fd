"""A running component of 0.5.0 or later can load today's modules, after `pip install -U` has replaced its files.

So a module that is imported late may need a new name only from another late module, or from a new one. Only etcd's
services are too close to the store for that, and refuse to load.
"""

import json
import os
import subprocess
import sys

import pytest

from scripts.imports import ROOT
from tests.support import late_imports
from tests.support.releases import check_out, since

pytestmark = pytest.mark.needs('history')


@pytest.fixture(scope='module', params=since('0.5.0'))
def released(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp('released')
    check_out(request.param, folder)
    return folder


@pytest.fixture
def failures(released, tmp_path):
    """Gives the errors of the late imports of a process that has loaded these modules, by statement."""

    def run(*modules):
        link = tmp_path / 'site-packages'
        link.symlink_to(released)
        command = [sys.executable, '-P', late_imports.__file__, link, ROOT, *modules]
        errors = json.loads(subprocess.check_output(command, env=os.environ | {'PYTHONPATH': str(link)}))
        assert errors
        return {statement: error for statement, error in errors.items() if error}

    return run


@pytest.mark.parametrize(
    'modules',
    [
        'knode.agent.main knode.agent.network',
        'kapi.app',
        'kcontrol.manager',
        'kstore.server kstore.etcdapi.frontend kstore.etcdapi.dispatch kstore.etcdapi.services',
        'kingress.app',
    ],
)
def test_each_import_in_a_function_still_works(failures, modules):
    assert failures(*modules.split()) == {}


def test_an_agent_beside_the_modules_that_its_supervisor_has_loaded_can_load_its_own(failures):
    failed = failures('knode.agent.main', 'knode.agent.network', 'kapi.app', 'kcontrol.manager', 'kstore.server')
    assert {statement: error for statement, error in failed.items() if statement.startswith('from knode')} == {}


def test_a_member_that_has_not_loaded_etcds_services_asks_for_its_restart(failures):
    ((statement, error),) = failures('kstore.server').items()
    assert statement == 'from kstore.etcdapi import core, dispatch, services'
    assert 'restart this member' in error
