"""The pytest plugin: the fixtures `cluster`, `shared_cluster`, `local_cluster` and `local_store`, seeds, async tests.

It runs the async tests and fixtures that use a cluster on Kubeling's event loop, and leaves all others to
pytest-asyncio or anyio. pytest loads this module in every run, so the cluster is imported at its first use.
With an old pytest or pluggy it leaves out its hooks around tests, and its fixtures say what to upgrade.
"""

from __future__ import annotations

import argparse
import inspect
import os
import shlex
import sys
from collections.abc import Callable, Collection, Generator, Iterator
from contextlib import ExitStack, asynccontextmanager, closing, contextmanager, nullcontext
from datetime import UTC, datetime
from functools import cache
from typing import TYPE_CHECKING, Any

import pytest

from kubeling import pytest_gaps
from kubeling.packages import PACKAGES
from kubeling.seeds import SEEDS

if TYPE_CHECKING:
    from kubeling.pytest_guard import GuardPlugin

_RUNNER = '_kubeling_runner'
_SHARED_RUNNER = '_kubeling_shared_runner'
_PROCESSES = '_kubeling_processes'
"""The fixtures behind `cluster`, `shared_cluster` and `local_cluster`."""
_OWN_CLUSTER = 'kubeling_own_cluster'
_GUARD = 'kubeling-guard'
_SELECTING = ('HOME', 'KUBECONFIG', 'KUBERNETES_SERVICE_HOST', 'KUBERNETES_SERVICE_PORT')
"""The variables that lead to the user's own cluster."""
_NEW_ENOUGH = hasattr(pytest, 'StashKey') and 'wrapper' in inspect.signature(pytest.hookimpl).parameters
_TEST: Any = pytest.StashKey[Callable[..., Any]]() if _NEW_ENOUGH else None
_FIRST_ENVIRONMENT: Any = pytest.StashKey[dict[str, str]]() if _NEW_ENOUGH else None


def _hook(**options: Any) -> Callable[[Callable[..., Any]], Any]:
    """`pytest.hookimpl`, or no hook at all where pytest or pluggy would refuse it."""
    return pytest.hookimpl(**options) if _NEW_ENOUGH else lambda _: None


@cache
def _testing() -> Any:
    if not _NEW_ENOUGH:
        needs = "Kubeling's fixtures need pytest 7 and pluggy 1.2, or newer ones"
        pytest.fail(f'{needs}. Run: pip install --upgrade pytest pluggy', pytrace=False)
    _require_complete_python()
    import kubeling.testing  # noqa: PLC0415

    return kubeling.testing


def _require_complete_python() -> None:
    from kcore import interpreter  # noqa: PLC0415

    if text := interpreter.complaint():
        pytest.fail(text, pytrace=False)


def moment(text: str) -> datetime:
    """Parse a time in ISO 8601. Without a time zone it is local."""
    return datetime.fromisoformat(text).astimezone(UTC)


def releases(text: str) -> tuple[str, ...]:
    """Parse a list of releases of Kubernetes."""
    from kcore.bad_setting import BadSetting  # noqa: PLC0415
    from kcore.features.gates import gates_of  # noqa: PLC0415
    from kcore.features.table import RELEASES  # noqa: PLC0415

    try:
        named = RELEASES.values() if text == 'all' else text.split(',')
        return tuple(dict.fromkeys(gates_of(name).release for name in named))
    except BadSetting as e:
        raise argparse.ArgumentTypeError(str(e).partition(': ')[2]) from None


@pytest.hookimpl(tryfirst=True)
def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    """Keep pytest from rewriting the assertions of our packages, which it does in every distribution with a plugin.

    It would ignore their installed bytecode and compile a thousand modules. pytest has no public way to refuse that.
    """
    rewriter = getattr(early_config.pluginmanager, 'rewrite_hook', None)
    getattr(rewriter, '_must_rewrite', set()).difference_update(PACKAGES)


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup('kubeling')
    group.addoption('--kubeling-seed', type=int, metavar='N', help='Seed of test clusters; default: random.')
    group.addoption(
        '--kubeling-start', type=moment, metavar='TIME', help='Start of clusters with patch_time; default: now.'
    )
    group.addoption('--kubeling-pods', choices=('simulated', 'process'), help='Default kind of pods of the fixtures.')
    group.addoption(
        '--kubeling-pod-network', choices=('loopback', 'private'), help='Default pod network of the fixtures.'
    )
    group.addoption(
        '--kubeling-control-plane', choices=('kubeling', 'upstream'), help='Control plane of the fixture local_cluster.'
    )
    group.addoption('--kubeling-pace', choices=('kubeling', 'kubernetes'), help='Default pace of all new clusters.')
    group.addoption(
        '--kubeling-machine-programs', choices=('allow', 'refuse'), help='Whether real pods may run host programs.'
    )
    group.addoption('--kubeling-from', metavar='FILE', help='Start the fixtures from a file of `kctl cluster save`.')
    group.addoption('--kubeling-trust', action='store_true', help='Let the pods of that file reach this machine.')
    group.addoption(
        '--kubeling-kubernetes',
        type=releases,
        metavar='1.NN,...',
        default=(),
        help='Run each test that uses a cluster fixture on these releases of Kubernetes, or on "all".',
    )
    pytest_gaps.add_options(parser)


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    chosen = metafunc.config.getoption('kubeling_kubernetes')
    pinned = any(
        {'kubernetes', 'snapshot'} & mark.kwargs.keys() for mark in metafunc.definition.iter_markers('kubeling')
    )
    if len(chosen) > 1 and 'kubeling_kubernetes' in metafunc.fixturenames and not pinned:
        metafunc.parametrize('kubeling_kubernetes', chosen, indirect=True, scope='session')


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line('markers', 'kubeling(**options): options of the fixture `cluster`; runs an async test')
    config.addinivalue_line('markers', f'{_OWN_CLUSTER}: the test may also reach the clusters of your own kubeconfig')
    SEEDS.choose(config.getoption('kubeling_seed'))
    SEEDS.start = config.getoption('kubeling_start')
    for option in ('kubeling_pace', 'kubeling_machine_programs'):
        value = config.getoption(option)
        if value:  # the variable also reaches the clusters that a test starts by itself
            patch = pytest.MonkeyPatch()
            patch.setenv(option.upper(), value)
            config.add_cleanup(patch.undo)
    if _NEW_ENOUGH:
        config.pluginmanager.register(pytest_gaps.GapPlugin(config))
        config.stash[_FIRST_ENVIRONMENT] = {name: os.environ[name] for name in _SELECTING if name in os.environ}
        if config.getoption('dist', 'no') != 'no':  # it reports what the guards of pytest-xdist's workers have refused
            _guard(config)


@pytest.hookimpl(trylast=True)
def pytest_sessionstart(session: pytest.Session) -> None:
    """Let other plugins' fixtures override ours. Otherwise the plugin that happens to be loaded last would win.

    pytest has no public way to do this. Where it keeps fixtures in neither of these places, the order stays.
    """

    def is_ours(definition: Any) -> bool:
        return getattr(definition.func, '__module__', None) == __name__

    manager = getattr(session, '_fixturemanager', None)
    for name in ('local_cluster', 'local_store', 'cluster_options', 'cluster', 'shared_cluster'):
        last_wins = getattr(manager, '_arg2fixturedefs', {}).get(name)
        first_wins = getattr(manager, '_arg2node2fixturedefs', {}).get(name, {}).get(session)
        for definitions, reverse in ((last_wins, True), (first_wins, False)):
            if isinstance(definitions, list):
                definitions.sort(key=is_ours, reverse=reverse)


# --- fixtures


@pytest.fixture(scope='session')
def kubeling_kubernetes(request: pytest.FixtureRequest) -> str:
    """The release of `--kubeling-kubernetes` on which this test runs; empty without the option."""
    return str(getattr(request, 'param', next(iter(request.config.getoption('kubeling_kubernetes')), '')))


@pytest.fixture(scope='session')
def local_cluster(_kubeling_processes: Any) -> Any:
    """A cluster of separate processes with one node, for the whole run; see `local_cluster.kubeconfig`."""
    return _kubeling_processes


@pytest.fixture(scope='session')
def _kubeling_processes(pytestconfig: pytest.Config, kubeling_kubernetes: str) -> Iterator[Any]:
    """The cluster behind `local_cluster`. The guard knows it by this name, which a project's own fixtures lack."""
    network = pytestconfig.getoption('kubeling_pod_network')
    options = {'control_plane': pytestconfig.getoption('kubeling_control_plane'), **_file(pytestconfig)}
    with ExitStack() as stack:
        with _testing().guarding.for_some_tests():
            made = stack.enter_context(
                _testing().local_cluster(pod_network=network, kubernetes=kubeling_kubernetes, **options)
            )
        stack.enter_context(_guard(pytestconfig).with_local_cluster(made.kubeconfig))
        yield made


@pytest.fixture
def local_store(request: pytest.FixtureRequest) -> Iterator[Any]:
    """A new `kubeling.store.LocalStore` for this test. An indirect parameter is a dict of its arguments."""
    _require_complete_python()
    from kubeling.store import LocalStore  # noqa: PLC0415

    store = LocalStore(**getattr(request, 'param', {}))
    with store as blocking:
        yield store if inspect.iscoroutinefunction(inspect.unwrap(request.function)) else blocking


def _file(config: pytest.Config) -> dict[str, Any]:
    """The arguments that `--kubeling-from` stands for. A test may have left the directory in which pytest began."""
    name = config.getoption('kubeling_from')
    return (
        {'from_file': config.invocation_params.dir / name, 'trust': config.getoption('kubeling_trust')} if name else {}
    )


@pytest.fixture(scope='session')
def cluster_options() -> dict[str, Any]:
    """Arguments of `Cluster` for `cluster` and `shared_cluster`. Override this fixture to change them."""
    return {}


@pytest.fixture
def cluster(
    request: pytest.FixtureRequest, _kubeling_runner: Any, cluster_options: dict[str, Any], kubeling_kubernetes: str
) -> Iterator[Any]:
    """A new Kubernetes cluster for this test. `@pytest.mark.kubeling(nodes=3)` sets its options."""
    options = dict(cluster_options)
    for marker in reversed(list(request.node.iter_markers('kubeling'))):
        options |= marker.kwargs
    yield from _entered(request, _kubeling_runner, options | getattr(request, 'param', {}), kubeling_kubernetes)


@pytest.fixture(scope='session')
def shared_cluster(
    request: pytest.FixtureRequest,
    _kubeling_shared_runner: Any,
    cluster_options: dict[str, Any],
    kubeling_kubernetes: str,
) -> Iterator[Any]:
    """One Kubernetes cluster for the whole run. Each test gets a new `shared_cluster.namespace`."""
    yield from _entered(request, _kubeling_shared_runner, cluster_options, kubeling_kubernetes)


def _entered(request: pytest.FixtureRequest, runner: Any, options: dict[str, Any], release: str) -> Iterator[Any]:
    if release and 'snapshot' not in options:
        options = {'kubernetes': release, **options}
    pods = request.config.getoption('kubeling_pods')
    if pods and not options.keys() & {'time', 'snapshot'}:
        options = {'pods': pods, **options}
    network = request.config.getoption('kubeling_pod_network')
    if network and 'snapshot' not in options:
        options = {'pod_network': network, **options}
    if not options.keys() & {'from_file', 'snapshot'}:
        options = {**_file(request.config), **options}
    with ExitStack() as stack:
        with _testing().guarding.for_some_tests() if request.scope == 'session' else nullcontext():
            portal = stack.enter_context(runner.portal(_testing().Cluster(**options)))
        yield portal


@pytest.fixture(scope='session')
def _kubeling_shared_runner() -> Iterator[Any]:
    with closing(_testing().runner.Runner()) as runner:
        yield runner


@pytest.fixture
def _kubeling_runner(request: pytest.FixtureRequest) -> Iterator[Any]:
    if _SHARED_RUNNER in request.fixturenames:
        with request.getfixturevalue('shared_cluster').isolated():
            yield request.getfixturevalue(_SHARED_RUNNER)
    else:
        with closing(_testing().runner.Runner(mostly_async=_TEST in request.node.stash)) as runner:
            yield runner


# --- async tests and fixtures


def _makes_cluster(function: Any) -> bool:
    """Whether the test's own code names `Cluster`, directly or through a module."""
    testing = sys.modules.get('kubeling.testing')
    function = inspect.unwrap(function)
    if not hasattr(function, '__code__'):
        return False
    names = function.__code__.co_names
    if {'kubeling', 'kubeling.testing'} & {*names} and 'Cluster' in names:  # its module may not be imported yet
        return True
    values = [function.__globals__.get(name) for name in names] if testing else []
    values += [vars(module).get('Cluster') for module in values if inspect.ismodule(module) and 'Cluster' in names]
    return any(value is getattr(testing, 'Cluster', ...) for value in values)


@contextmanager
def _on_foreign_loop(is_async: bool) -> Iterator[None]:
    """Let `Cluster()` know that it would get real time by accident."""
    before = SEEDS.on_foreign_loop
    SEEDS.on_foreign_loop = is_async
    try:
        yield
    finally:
        SEEDS.on_foreign_loop = before


@_hook(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    SEEDS.rewind()
    if isinstance(item, pytest.Function):
        _add_runner(item)
    _guard_test(item, getattr(item, 'fixturenames', ()))


def _add_runner(item: pytest.Function) -> None:
    names = item.fixturenames
    is_async = inspect.iscoroutinefunction(item.obj)
    wants_loop = is_async and (item.get_closest_marker('kubeling') or _makes_cluster(item.obj))
    if wants_loop or {_RUNNER, _SHARED_RUNNER}.intersection(names):
        # pytest has no public way to the scopes. Without them, the runner starts before the fixtures of wider scopes.
        definitions = getattr(getattr(item, '_fixtureinfo', None), 'name2fixturedefs', {})
        wider = [name for name in names if name in definitions and definitions[name][-1].scope != 'function']
        item.fixturenames = list(dict.fromkeys([*wider, _RUNNER, *names]))
        if is_async:
            item.stash[_TEST] = item.obj


@_hook(wrapper=True, tryfirst=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, object, object]:
    __tracebackhide__ = True
    is_async = isinstance(item, pytest.Function) and inspect.iscoroutinefunction(item.obj)
    with _on_foreign_loop(is_async and _TEST not in item.stash):
        return (yield)


@_hook(wrapper=True, tryfirst=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> Generator[None, object, object]:
    __tracebackhide__ = True
    runner: Any = pyfuncitem.funcargs.get(_RUNNER)
    if runner is None:
        return (yield)
    with pytest.MonkeyPatch.context() as patch:
        test = pyfuncitem.stash.get(_TEST, None)
        if test:
            patch.setattr(pyfuncitem, 'obj', lambda **arguments: runner.run(test(**arguments)))
        result = yield

    async def end() -> None:
        _testing().core.end_test(runner.loop, None)

    runner.run(end())
    return result


@_hook(specname='pytest_pyfunc_call')
def pytest_pyfunc_call_with_store(pyfuncitem: pytest.Function) -> bool | None:
    """Run an async test of `local_store` in real time, unless pytest-asyncio, anyio or a cluster has taken it."""
    __tracebackhide__ = True
    store = pyfuncitem.funcargs.get('local_store')
    if type(store).__module__ != 'kubeling.localstore.store' or not inspect.iscoroutinefunction(pyfuncitem.obj):
        return None
    import asyncio  # noqa: PLC0415

    names = inspect.signature(pyfuncitem.obj).parameters.keys() & pyfuncitem.funcargs.keys()
    asyncio.run(pyfuncitem.obj(**{name: pyfuncitem.funcargs[name] for name in names}))
    return True


@_hook(wrapper=True, tryfirst=True)
def pytest_fixture_setup(fixturedef: pytest.FixtureDef[Any], request: Any) -> Generator[None, object, object]:
    __tracebackhide__ = True
    if fixturedef.argname in {_SHARED_RUNNER, _PROCESSES}:
        _guard_askers(fixturedef, request)
    try:
        return (yield from _set_up_on_its_loop(fixturedef, request))
    finally:
        if fixturedef.scope != 'function':
            _end_as_begun(request)


def _set_up_on_its_loop(fixturedef: pytest.FixtureDef[Any], request: Any) -> Generator[None, object, object]:
    __tracebackhide__ = True
    function: Any = fixturedef.func
    name = _RUNNER if fixturedef.scope == 'function' else _SHARED_RUNNER
    is_async = inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function)
    if not is_async or name not in request.fixturenames:
        with _on_foreign_loop(is_async):
            return (yield)
    runner = request.getfixturevalue(name)
    if inspect.ismethod(function) and isinstance(request.instance, type(function.__self__)):
        function = function.__func__.__get__(request.instance)

    def synchronous(**arguments: Any) -> Iterator[Any]:
        if inspect.iscoroutinefunction(function):
            yield runner.run(function(**arguments))
        else:
            block = asynccontextmanager(function)(**arguments)
            yield runner.run(block.__aenter__())
            runner.run(block.__aexit__(None, None, None))

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(fixturedef, 'func', synchronous)
        return (yield)


# --- the guard of the user's own cluster


def _guard(config: pytest.Config) -> GuardPlugin:
    """That part of the plugin. A run without clusters does not load it."""
    guard: GuardPlugin | None = config.pluginmanager.get_plugin(_GUARD)
    if guard is None:
        from kubeling.pytest_guard import GuardPlugin  # noqa: PLC0415

        guard = GuardPlugin(config.stash[_FIRST_ENVIRONMENT])
        config.pluginmanager.register(guard, _GUARD)
    return guard


def _guard_test(item: pytest.Item, fixtures: Collection[str]) -> None:
    """Guard a test if it uses one of our clusters. The guard ends by itself, after the test's teardown."""
    if not {_RUNNER, _SHARED_RUNNER, _PROCESSES}.isdisjoint(fixtures):
        _require_complete_python()
        from kubeling.pytest_guard import Use  # noqa: PLC0415

        has_local_cluster = _PROCESSES in fixtures and _SHARED_RUNNER not in fixtures
        is_allowed = item.get_closest_marker(_OWN_CLUSTER) is not None
        _guard(item.config).switch(Use(has_cluster=True, has_local_cluster=has_local_cluster, is_allowed=is_allowed))


def _guard_askers(fixturedef: Any, first: Any) -> None:
    """Guard the tests that get a fixture of the whole run by `getfixturevalue`. No hook shows a cached one."""

    def guard(request: Any) -> None:
        _guard_test(request._pyfuncitem, [*request.fixturenames, fixturedef.argname])

    def execute(request: Any) -> Any:
        guard(request)
        return type(fixturedef).execute(fixturedef, request)

    fixturedef.execute = execute
    guard(first)


def _end_as_begun(request: Any) -> None:
    """A fixture of a wider scope may end in any test. Let it end as it has begun: with the guard, or without."""
    plugins = request.config.pluginmanager
    use = plugins.get_plugin(_GUARD).use if plugins.has_plugin(_GUARD) else None

    def switch() -> None:
        if use:
            plugins.get_plugin(_GUARD).switch(use)
        elif plugins.has_plugin(_GUARD):
            plugins.get_plugin(_GUARD).leave()

    request.addfinalizer(switch)


# --- reports


def _hide_plumbing(excinfo: pytest.ExceptionInfo[BaseException]) -> None:
    errors = sys.modules.get('kubeling.testing.errors')
    if errors and (own := errors.own_frames(excinfo.value, excinfo.tb)):
        excinfo.traceback = type(excinfo.traceback)(own)


@_hook(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    if call.excinfo is not None:
        runner = (getattr(item, 'funcargs', None) or {}).get(_RUNNER)
        if runner is not None and call.when != 'teardown':
            _testing().core.end_test(runner.loop, call.excinfo.value)
        if not item.config.getoption('fulltrace', False):
            _hide_plumbing(call.excinfo)
    report = yield
    if report.failed and (SEEDS.drawn or _SHARED_RUNNER in getattr(item, 'fixturenames', ())):
        test = f'{os.path.relpath(item.path, item.config.invocation_params.dir)}::{item.nodeid.partition("::")[2]}'
        title = f'Kubeling seed {SEEDS.first}'
        words = ['pytest', test, f'--kubeling-seed={SEEDS.first}']
        if SEEDS.start:
            start = SEEDS.start.isoformat().replace('+00:00', 'Z')
            title = f'{title}, start {start}'
            words = [*words, f'--kubeling-start={start}']
        for name in ('pods', 'pod-network', 'pace', 'machine-programs', 'from'):
            value = item.config.getoption(f'--kubeling-{name}')
            if value:
                words.append(f'--kubeling-{name}={value}')
        words += [flag for flag in ('--kubeling-trust', '--kubeling-strict') if item.config.getoption(flag)]
        words += [f'{pytest_gaps.ACCEPT}={names}' for names in item.config.getoption(pytest_gaps.ACCEPT)]
        chosen = item.config.getoption('kubeling_kubernetes')
        if chosen:
            words.append(f'--kubeling-kubernetes={",".join(chosen)}')
        add = getattr(report.longrepr, 'addsection', lambda *section: report.sections.append(section))
        from kcore.env.aiohttp_internals import fallback_notice  # noqa: PLC0415 — pytest loads the plugin in every run

        add(title, f'replay: {shlex.join(words)}\n{fallback_notice()}'.rstrip())
    return report
