"""House rules as tests: allowed imports, no time, randomness or files outside `Env`, and the length of functions.

Each rule is a function over source text, so that the rules themselves are tested below with text that breaks them.
"""

import ast
import tomllib
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from pathlib import Path

import pytest

from kubeling.packages import PACKAGES
from scripts.imports import ROOT, Graph, circles, folder_of, imported, part_graph
from tests.support.modules import ALL
from tests.support.sources import Source, read

MAY_IMPORT: Mapping[str, set[str]] = {
    'kcore': set(),
    'kstore': {'kcore'},
    'kclient': {'kcore'},
    'kapi': {'kcore'},
    'kcontrol': {'kclient', 'kcore'},
    'knode': {'kclient', 'kcore'},
    'kingress': {'kclient', 'kcore'},
    'kubeling': set(PACKAGES) - {'kctl'},
    'kctl': set(PACKAGES),
}
LAYER_EXCEPTIONS = {('kapi.storage.kstore', 'kstore'), ('kingress.dial', 'knode'), ('kingress.endpoints', 'knode')}
"""The exceptions to the layers: the API server's one import of the store, and the ingress's of the node agent."""
DOORS = {
    'knode.images': ('door', 'archive', 'reference', 'registry.manifests'),
    'knode.runtime': ('door', 'choice', 'driver', 'scripts'),
}
"""The parts of these folders that other packages may import. The docstring of each `door` says what they offer."""
STRATA = tomllib.loads((ROOT / 'tests' / 'house' / 'tidy_strata.toml').read_text())
DEPTHS = {
    f'{package}.{part}': depth
    for package, lines in STRATA.items()
    for depth, line in enumerate(lines)
    for part in line.split()
}

AMBIENT = {
    'time.time', 'time.monotonic', 'time.perf_counter', 'time.sleep', 'time.time_ns', 'time.monotonic_ns',
    'random.random', 'random.randint', 'random.choice', 'random.uniform', 'random.shuffle', 'random.Random',
    'random.sample', 'uuid.uuid4', 'uuid.uuid1', 'os.urandom', 'secrets.token_bytes', 'secrets.token_hex',
    'secrets.token_urlsafe', 'secrets.choice', 'datetime.now', 'datetime.utcnow', 'datetime.datetime.now',
    'datetime.datetime.utcnow', 'date.today', 'open', 'io.open',
}  # fmt: skip
AMBIENT_FILES = {'read_text', 'write_text', 'read_bytes', 'write_bytes'}
MAY_BE_AMBIENT = ('kcore.env', 'kcore.sim')
AMBIENT_EXCEPTIONS: Mapping[str, str] = {
    'knode.runtime.shim': 'the pause process outlives the agent and starts in milliseconds: it has no Env',
    'kcore.tracing': 'it reads /proc for tracers, which have no Env',
    'knode.runtime.tracer': 'it is a fork of the shim',
    'knode.node.linux.host': 'it is the Env of the shim',
    'knode.standins': 'what runs inside containers is a program like any other',
    'knode.images': 'what runs inside containers is a program like any other',
    'kubeling.cluster.container.adoption': 'it also runs in a base image, before Kubeling is installed',
    'kubeling.cluster.machines.sealing': 'keys must be secret, so they cannot come from a seed',
    'kstore.etcdapi.auth': 'the key that signs tokens must be secret',
    'kstore.member.access': 'what proves a peer must be secret',
    'kapi.ui.files': 'reads its own package data, and a nonce must be unpredictable',
    'kctl.verbs.lib.gateway': 'its token must be secret',
    'kubeling.guard': 'it also runs in the processes of users, which have no Env',
    'kubeling.lockstep': 'the monitor of a command starts in milliseconds: it has no Env',
    'kubeling.testing': 'it makes the Env of each component',
    'kubeling.folders': 'it makes the folder of a test before there is any Env',
    'kubeling.seeds': 'it draws the seeds and the start time, from which each Env is made',
    'kclient.blocking.jointokens': 'a join token must be secret, so no seed may bring it back',
}
PURE = (
    'kstore.raft', 'kstore.mvcc', 'kcore.meta', 'kclient.reflector', 'kcontrol.scheduler.plugins',
    'kapi.registry.strategy', 'kapi.registry.kind', 'kapi.kinds', 'kcore.logql', 'kcore.contracts',
    'kubeling.cluster.machines.decision',
)  # fmt: skip
IO_MODULES = {'asyncio', 'socket', 'subprocess', 'threading', 'aiohttp', 'selectors', 'ssl'}
RAW_ADDRESSES = {'AF_INET', 'AF_INET6', 'inet_aton', 'inet_ntoa', 'inet_pton', 'inet_ntop'}
MAY_USE_RAW_ADDRESSES = ('kcore.ip.', 'knode.standins.', 'kubeling.guard.own.')
"""A stand-in runs in a container, and the guard in a user's process. They import no part of the cluster."""
LOG_METHODS = {'debug', 'info', 'warning', 'error', 'exception'}
FUNCTION_STATEMENTS_MAX = 60


@dataclass(frozen=True)
class Module:
    name: str
    source: Source

    @property
    def tree(self) -> ast.Module:
        return self.source.tree

    @property
    def nodes(self) -> list[ast.AST]:
        return self.source.nodes

    @property
    def package(self) -> str:
        return self.name.partition('.')[0]


def parse(name: str, text: str) -> Module:
    return Module(name, Source(Path(name), text))


@cache
def module(name: str) -> Module:
    return Module(name, read(ALL[name]))


@cache
def imports(m: Module) -> tuple[str, ...]:
    return tuple(imported(m.tree, folder_of(m.name, ALL.get(m.name, Path())), ALL.keys()))


def part_of(name: str) -> str | None:
    """The longest name in the strata that contains this module."""
    while name and name not in DEPTHS:
        name = name.rpartition('.')[0]
    return name or None


def stratum_breaks(m: Module) -> Iterator[str]:
    if m.package not in STRATA or m.name == m.package:
        return
    own = part_of(m.name)
    if own is None:
        yield f'{m.name} has no place in tests/house/tidy_strata.toml'
        return
    for target in imports(m):
        part = part_of(target) if target.startswith(f'{m.package}.') else None
        if part is not None and part != own and DEPTHS[part] <= DEPTHS[own]:
            yield f'{m.name} imports {target}, which is not below it in tests/house/tidy_strata.toml'


def layer_breaks(m: Module) -> Iterator[str]:
    allowed = MAY_IMPORT[m.package] | {m.package}
    for target in imports(m):
        package = target.partition('.')[0]
        excepted = any(m.name == source and package == into for source, into in LAYER_EXCEPTIONS)
        if package in PACKAGES and package not in allowed and not excepted:
            yield f'{m.name} imports {target}'


def command_lines(m: Module) -> Iterator[str]:
    """Find imports of click in the library. Only `kctl` parses its command line."""
    if m.package == 'kubeling' and any(target.partition('.')[0] == 'click' for target in imports(m)):
        yield f'{m.name} imports click'


def ambient_calls(m: Module) -> Iterator[str]:
    if m.name.startswith(MAY_BE_AMBIENT) or m.name.startswith(tuple(AMBIENT_EXCEPTIONS)):
        return
    for node in m.nodes:
        if not isinstance(node, ast.Call):
            continue
        called = ast.unparse(node.func)
        file_call = isinstance(node.func, ast.Attribute) and node.func.attr in AMBIENT_FILES
        file_call = file_call and 'resources.files(' not in called  # data shipped inside a package is code
        if called in AMBIENT or file_call:
            yield f'{m.name}:{node.lineno} calls {called}'


def lenient_file_calls(m: Module) -> Iterator[str]:
    """Code that keeps data takes no error for a missing file, and says whether a hard link follows a symbolic one."""
    if m.name.startswith(('kapi.', 'knode.', 'kstore.', 'kubeling.cluster.')) and not m.name.endswith('.adoption'):
        for node in m.nodes:
            if isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute):
                is_of_path = not node.args and ast.unparse(node.func.value) != 'entry'  # a DirEntry raises
                if node.func.attr in {'exists', 'is_dir', 'is_file', 'is_symlink'} and is_of_path:
                    yield f'{m.name}:{node.lineno} needs kcore.presence.{node.func.attr}'
                elif ast.unparse(node.func) == 'os.link' and 'follow_symlinks' not in {k.arg for k in node.keywords}:
                    yield f'{m.name}:{node.lineno} needs follow_symlinks'


def impure(m: Module) -> Iterator[str]:
    plan = m.name.startswith('kcontrol.controllers.') and m.name.endswith('.plan')
    if not plan and not any(m.name == p or m.name.startswith(p + '.') for p in PURE):
        return
    for target in imports(m):
        if target.partition('.')[0] in IO_MODULES:
            yield f'{m.name} imports {target}'
    for node in m.nodes:
        if isinstance(node, ast.AsyncFunctionDef):
            yield f'{m.name}:{node.lineno} has async def {node.name}'


def loose_tasks(m: Module) -> Iterator[str]:
    if m.name in ('kcore.tasks', 'kcore.env.accepting') or m.name.startswith('kcore.sim'):  # `Env` lies below tasks
        return
    for node in m.nodes:
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute):
            called = ast.unparse(node.func)
            if called in {'asyncio.create_task', 'asyncio.ensure_future', 'loop.create_task', 'self._loop.create_task'}:
                yield f'{m.name}:{node.lineno} calls {called}'


def loop_callbacks(m: Module) -> Iterator[str]:
    """uvloop ends such a callback after an error on its socket."""
    if m.name == 'kcore.env.readiness':
        return
    for node in m.nodes:
        if isinstance(node, ast.Attribute) and node.attr in {'add_reader', 'add_writer'}:
            yield f'{m.name}:{node.lineno} uses {node.attr}; use kcore.env.readiness'


def formatted_events(m: Module) -> Iterator[str]:
    for node in m.nodes:
        if not isinstance(node, ast.Call) or not isinstance(node.func, ast.Attribute) or not node.args:
            continue
        logger = ast.unparse(node.func.value)
        is_log = node.func.attr in LOG_METHODS and logger in {'log', 'self._log', 'self.log', 'logger'}
        if is_log and not isinstance(node.args[0], ast.Constant):
            yield f'{m.name}:{node.lineno} logs an event that is not a constant'


def raw_addresses(m: Module) -> Iterator[str]:
    """Find code that handles IP addresses without `kcore.ip`."""
    if f'{m.name}.'.startswith(MAY_USE_RAW_ADDRESSES):
        return
    if 'ipaddress' in imports(m):
        yield f'{m.name} imports ipaddress instead of kcore.ip'
    for node in m.nodes:
        if isinstance(node, ast.Attribute | ast.alias):
            name = node.attr if isinstance(node, ast.Attribute) else node.name
            if name in RAW_ADDRESSES:
                yield f'{m.name}:{node.lineno} uses {name} instead of kcore.ip'


def door_breaks(m: Module) -> Iterator[str]:
    if m.name.partition('.')[0] == 'knode':
        return
    for target in imports(m):
        for folder, parts in DOORS.items():
            is_open = f'{target}.'.startswith(tuple(f'{folder}.{part}.' for part in parts))
            if target.startswith(f'{folder}.') and not is_open:
                yield f'{m.name} imports {target}; use {folder}.door'


def statements_in(node: ast.AST) -> int:
    """The number of statements inside a node. Docstrings are left out, so that an explanation is free."""
    inside = [inner for inner in ast.walk(node) if isinstance(inner, ast.stmt) and inner is not node]
    docstrings = [inner for inner in inside if isinstance(inner, ast.Expr) and isinstance(inner.value, ast.Constant)]
    return len(inside) - len(docstrings)


def long_functions(m: Module) -> Iterator[str]:
    for node in m.nodes:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            count = statements_in(node)
            if count > FUNCTION_STATEMENTS_MAX:
                yield f'{m.name}.{node.name} has {count} statements'


def undescribed(m: Module) -> Iterator[str]:
    if not ast.get_docstring(m.tree):
        yield f'{m.name} does not say what it is'


@pytest.mark.parametrize(
    'rule',
    [
        layer_breaks,
        door_breaks,
        long_functions,
        stratum_breaks,
        command_lines,
        ambient_calls,
        lenient_file_calls,
        impure,
        loose_tasks,
        loop_callbacks,
        formatted_events,
        raw_addresses,
        undescribed,
    ],
)
def test_every_module_keeps_a_house_rule(rule: Callable[[Module], Iterator[str]]) -> None:
    assert [broken for name in ALL for broken in rule(module(name))] == []


def graph_of(package: str) -> Graph:
    return {name: set(imports(module(name))) for name in ALL if name.partition('.')[0] == package}


def test_no_files_import_each_other_in_a_circle_outside_raft() -> None:
    graph = {name: targets & ALL.keys() for package in PACKAGES for name, targets in graph_of(package).items()}
    roles_of_raft = {'kstore.raft.core', 'kstore.raft.leader', 'kstore.raft.roles'}
    assert not [circle for circle in circles(graph) if set(circle) != roles_of_raft]


@pytest.mark.parametrize('package', ['kcore', 'kctl', 'knode', 'kubeling'])
def test_no_folders_import_each_other_in_a_circle_at_any_depth(package: str) -> None:
    graph = graph_of(package)
    folders = {name.rpartition('.')[0] for name in graph} - {''}
    assert not {folder: found for folder in folders if (found := circles(part_graph(graph, folder)))}


def test_the_pods_know_no_runtime_driver_but_by_its_interface() -> None:
    drivers = {'knode.runtime.process', 'knode.runtime.simulated'}
    assert not [name for name, targets in graph_of('knode').items() if '.pods.' in name and targets & drivers]


def test_the_strata_name_only_modules_that_exist() -> None:
    assert not DEPTHS.keys() - ALL.keys()


def dials_out(text: str) -> bool:
    """Whether a program of ours may start a cluster that takes images from public registries."""
    starts = any(words in text for words in ("'-m', 'kctl'", "pods='process'"))
    return starts and not any(word in text for word in ('OFFLINE', '.environment', 'testing.own_cluster'))


@pytest.mark.parametrize('folder', ['tests', 'bench', 'scripts'])
def test_no_cluster_of_ours_asks_a_public_registry(folder: str) -> None:
    assert dials_out("run([sys.executable, '-m', 'kctl', 'cluster', 'up'])")
    mine = Path(__file__)
    assert not [str(p) for p in (ROOT / folder).rglob('*.py') if p != mine and dials_out(p.read_text())]


BROKEN: tuple[tuple[str, str, object], ...] = (
    ('kapi.app', 'from kstore.client import StoreClient', layer_breaks),
    ('kubeling.cluster.x', 'import kctl.printers', layer_breaks),
    ('kcore.x', 'import kstore', layer_breaks),
    ('knode.x', 'import kcontrol.manager', layer_breaks),
    ('kstore.raft.core', 'from kstore.replication import wal', stratum_breaks),
    ('kstore.member.leader', 'from . import router', stratum_breaks),
    ('kstore.client.calls', 'import kstore.member.tickets', stratum_breaks),
    ('kcontrol.health', 'if TYPE_CHECKING:\n    from kcontrol.manager import Manager', stratum_breaks),
    ('knode.runtime.x', 'def f():\n    import knode.pods.worker', stratum_breaks),
    ('kapi.storage.x', 'from kapi import server', stratum_breaks),
    ('kapi.x', 'from ipaddress import IPv4Address', raw_addresses),
    ('kapi.x', 'socket.socket(socket.AF_INET)', raw_addresses),
    ('kubeling.x', 'from click import option', command_lines),
    ('kubeling.build.x', 'from knode.runtime.shim import child', door_breaks),
    ('kctl.x', 'import knode.images.store', door_breaks),
    ('kapi.unplaced', '', stratum_breaks),
    ('kapi.x', '', undescribed),
    ('kapi.x', 'def f():\n' + '    x = 1\n' * (FUNCTION_STATEMENTS_MAX + 1), long_functions),
    ('kapi.x', 'import time\ntime.monotonic()', ambient_calls),
    ('kapi.x', 'from pathlib import Path\nPath("x").read_text()', ambient_calls),
    ('kstore.raft.core', 'import asyncio', impure),
    ('kcontrol.controllers.job.plan', 'async def f(): ...', impure),
    ('kapi.x', 'import asyncio\nasyncio.create_task(x)', loose_tasks),
    ('knode.x', 'loop.add_reader(sock, read)', loop_callbacks),
    ('kapi.x', 'log.info(f"made {n}")', formatted_events),
)


@pytest.mark.parametrize(
    ('name', 'text', 'rule'), BROKEN, ids=lambda value: str(getattr(value, '__name__', value))[:40]
)
def test_each_house_rule_finds_an_example_that_breaks_it(name: str, text: str, rule: object) -> None:
    assert list(rule(parse(name, text)))  # type: ignore[operator]


def test_the_one_permitted_import_of_kstore_in_kapi_is_allowed() -> None:
    assert not list(layer_breaks(parse('kapi.storage.kstore', 'from kstore.client import StoreClient')))


def test_comments_and_docstrings_do_not_count_towards_the_length_of_a_function() -> None:
    function = 'def f():\n    """What it does."""\n' + '    # A reason.\n    x = 1\n' * FUNCTION_STATEMENTS_MAX
    assert list(long_functions(parse('kapi.x', function))) == []
