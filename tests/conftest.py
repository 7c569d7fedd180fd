"""Settings for all tests: Hypothesis is seeded, and the files that a run leaves are searched for secrets."""

import os
import sys
from pathlib import Path

import pytest
import structlog
from hypothesis import HealthCheck, settings

from tests.support.aiohttp_ways import aiohttp_way
from tests.support.hush import leaks
from tests.support.needs import ADMINISTRATORS_PATH
from tests.support.registry.fixture import registry

__all__ = ['aiohttp_way', 'registry']
pytest_plugins = [
    f'tests.support.{name}'
    for name in (
        'garbage',
        'isolation',
        'logs',
        'thread_logs',
        'loops',
        'tiers',
        'repetitions',
        'scheduling',
        'skipping',
    )
]

settings.register_profile(
    'random',
    deadline=None,
    derandomize=False,
    suppress_health_check=[HealthCheck.too_slow, HealthCheck.function_scoped_fixture],
)
settings.register_profile('kubeling', settings.get_profile('random'), derandomize=True, database=None)
settings.load_profile('kubeling')


def pytest_configure() -> None:
    os.environ.pop('KUBELING_VENV', None)  # tests of the installation would change the environment that runs them
    if sys.platform != 'linux':
        os.environ['KUBELING_IN'] = 'here'  # or a cluster would run in the developer's engine
    os.environ['KUBECTL_KUBERC'] = 'false'  # a developer's aliases and default flags
    os.environ['PATH'] = f'{Path(sys.executable).parent}:{os.environ.get("PATH", os.defpath)}:{ADMINISTRATORS_PATH}'


@pytest.fixture(autouse=True)
def _same_logging():
    """Restore the logging after each test: a command that runs inside a test sets it up for the whole process."""
    before = structlog.get_config()
    yield
    final = structlog.get_config()['cache_logger_on_first_use']
    structlog.configure(**before)
    structlog.contextvars.clear_contextvars()
    assert not final, 'The test made its logging final: the loggers that it used would keep it in all later tests.'


@pytest.hookimpl(trylast=True)
def pytest_sessionfinish(session: pytest.Session) -> None:
    """Fail the run if any worker's directory holds a secret in clear text after the last test."""
    factory = getattr(session.config, '_tmp_path_factory', None)
    if hasattr(session.config, 'workerinput') or factory is None or factory._basetemp is None:
        return
    found = leaks(factory.getbasetemp())
    if found:
        session.exitstatus = pytest.ExitCode.TESTS_FAILED
        reporter = session.config.pluginmanager.get_plugin('terminalreporter')
        reporter.write_line('')
        for line in found:
            reporter.write_line(f'SECRET IN CLEAR TEXT {line}', red=True)
