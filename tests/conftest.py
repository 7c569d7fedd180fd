"""For all rooms: examples are judged by what they show, never by how long a busy machine takes to make them; and what
a run leaves behind shows no secret."""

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
pytest_plugins = ['tests.support.garbage', 'tests.support.selection']

WHOLE_ROOMS = ('tests/conformance/', 'tests/bench/', 'tests/testing/')
WHOLE_FIXTURES = frozenset({'_kubeling_runner', 'shared_cluster', 'authority', 'pki', 'stores', 'config_of[kapi]'})
"""Who asks for certificates, or for members of a store, runs whole servers with them."""
LONGEST = ('tests/e2e/test_machines.py', 'tests/bench/', 'tests/storage/', 'tests/testing/', 'tests/ui/')
"""These start early, so that no worker runs one of them alone at the end."""

settings.register_profile(
    'kubeling', deadline=None, suppress_health_check=[HealthCheck.too_slow, HealthCheck.function_scoped_fixture]
)
settings.load_profile('kubeling')


def pytest_configure() -> None:
    os.environ.pop('KUBELING_VENV', None)  # tests of the installation would change the environment that runs them
    os.environ['PATH'] = f'{Path(KUBECTL).parent}:{os.environ.get("PATH", os.defpath)}:{ADMINISTRATORS_PATH}'


@pytest.fixture(autouse=True)
def _same_logging():
    """A command that runs inside a test sets up the logging of the whole process."""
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
        return 'containers' if nodeid.startswith('tests/containers/') else nodeid.partition('::')[0]


def pytest_xdist_make_scheduler(config: pytest.Config, log: Producer) -> LoadScopeScheduling:
    return _ByFixtures(config, log)


def _runs_plane(item: pytest.Item) -> bool:
    return hasattr(getattr(item, 'module', None), 'run_virtually')


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Tells the tests of whole servers from those that `./scripts/check` has the time for."""
    items.sort(key=lambda item: not item.nodeid.startswith(LONGEST))
    for item in items:
        params = item.callspec.params if hasattr(item, 'callspec') else {}
        asked = {*getattr(item, 'fixturenames', ()), *(f'{name}[{value}]' for name, value in params.items())}
        if item.nodeid.startswith(WHOLE_ROOMS) or WHOLE_FIXTURES & asked or _runs_plane(item):
            item.add_marker(pytest.mark.whole)


@pytest.hookimpl(trylast=True)
def pytest_sessionfinish(session: pytest.Session) -> None:
    """After the last test, where all workers' directories are: a secret in clear text fails the run."""
    factory = getattr(session.config, '_tmp_path_factory', None)
    if hasattr(session.config, 'workerinput') or factory is None or factory._basetemp is None:
        return
    if found := leaks(factory.getbasetemp()):
        session.exitstatus = pytest.ExitCode.TESTS_FAILED
        reporter = session.config.pluginmanager.get_plugin('terminalreporter')
        reporter.write_line('')
        for line in found:
            reporter.write_line(f'SECRET IN CLEAR TEXT {line}', red=True)
