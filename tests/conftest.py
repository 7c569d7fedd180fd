"""Settings for all tests: Hypothesis has no deadlines, and the files that a run leaves are searched for secrets."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
import structlog
from hypothesis import HealthCheck, settings
from xdist.remote import Producer
from xdist.scheduler import LoadScopeScheduling

from tests.hush import leaks
from tests.registry.fixture import registry
from tests.support.kubectl import KUBECTL
from tests.support.needs import ADMINISTRATORS_PATH

__all__ = ['registry']
pytest_plugins = ['tests.support.garbage', 'tests.support.logs', 'tests.support.selection']

WHOLE_ROOMS = ('tests/conformance/', 'tests/bench/', 'tests/testing/')
WHOLE_FIXTURES = frozenset({'_kubeling_runner', 'shared_cluster', 'authority', 'pki', 'stores', 'config_of[kapi]'})
"""A test that uses one of these fixtures (certificates, or members of a store) runs whole servers."""
ONE_WORKER = ('tests/containers/', 'tests/conformance/node/')
"""The tests of each of these folders share one fixture."""
LONGEST = ('tests/e2e/test_machines.py', 'tests/bench/', 'tests/storage/', 'tests/testing/', 'tests/ui/')
"""The slowest tests. They start early, so that no worker runs one of them alone at the end."""

settings.register_profile(
    'kubeling', deadline=None, suppress_health_check=[HealthCheck.too_slow, HealthCheck.function_scoped_fixture]
)
settings.load_profile('kubeling')


def pytest_configure() -> None:
    os.environ.pop('KUBELING_VENV', None)  # tests of the installation would change the environment that runs them
    os.environ['XDG_CONFIG_HOME'] = str(Path(__file__).parent)  # it has no defaults for new clusters
    os.environ['KUBECTL_KUBERC'] = 'false'  # a developer's aliases and default flags
    os.environ['PATH'] = f'{Path(KUBECTL).parent}:{os.environ.get("PATH", os.defpath)}:{ADMINISTRATORS_PATH}'


@pytest.fixture(autouse=True)
def _same_logging():
    """Restore the logging after each test: a command that runs inside a test sets it up for the whole process."""
    before = structlog.get_config()
    yield
    final = structlog.get_config()['cache_logger_on_first_use']
    structlog.configure(**before)
    structlog.contextvars.clear_contextvars()
    assert not final, 'The test made its logging final: the loggers that it used would keep it in all later tests.'


class _ByFixtures(LoadScopeScheduling):
    """Sends tests that share expensive fixtures to one worker. With pytest 9.2, xdist's own groups have no effect."""

    def _split_scope(self, nodeid: str) -> str:
        if nodeid.startswith('tests/sim/'):
            return nodeid
        return next(filter(nodeid.startswith, ONE_WORKER), nodeid.partition('::')[0])


def pytest_xdist_make_scheduler(config: pytest.Config, log: Producer) -> LoadScopeScheduling:
    return _ByFixtures(config, log)


def _runs_plane(item: pytest.Item) -> bool:
    return hasattr(getattr(item, 'module', None), 'run_virtually')


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Put the slowest tests first, and mark those that run whole servers, which `./scripts/check` leaves out."""
    items.sort(key=lambda item: not item.nodeid.startswith(LONGEST))
    for item in items:
        params = item.callspec.params if hasattr(item, 'callspec') else {}
        asked = {*getattr(item, 'fixturenames', ()), *(f'{name}[{value}]' for name, value in params.items())}
        if item.nodeid.startswith(WHOLE_ROOMS) or WHOLE_FIXTURES & asked or _runs_plane(item):
            item.add_marker(pytest.mark.whole)


@pytest.hookimpl(trylast=True)
def pytest_sessionfinish(session: pytest.Session) -> None:
    """Fail the run if any worker's directory holds a secret in clear text after the last test."""
    factory = getattr(session.config, '_tmp_path_factory', None)
    if hasattr(session.config, 'workerinput') or factory is None or factory._basetemp is None:
        return
    if found := leaks(factory.getbasetemp()):
        session.exitstatus = pytest.ExitCode.TESTS_FAILED
        reporter = session.config.pluginmanager.get_plugin('terminalreporter')
        reporter.write_line('')
        for line in found:
            reporter.write_line(f'SECRET IN CLEAR TEXT {line}', red=True)
