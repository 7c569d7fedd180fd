"""Importing the fixture changes nothing in the user's process."""

import subprocess
import sys

PROGRAM = """
import asyncio, atexit, dataclasses, gc, logging, os, signal, ssl, sys, threading, time, warnings
import aiohttp.web, prometheus_client, pydantic, structlog, yaml

def state():
    yield from {
        'gc': (gc.isenabled(), gc.get_threshold(), gc.get_freeze_count()), 'environment': dict(os.environ),
        'threads': threading.enumerate(), 'signals': [signal.getsignal(number) for number in signal.valid_signals()],
        'logging': (logging.root.level, logging.root.handlers[:]), 'structlog': structlog.is_configured(),
        'warnings': warnings.filters[:], 'metrics': sorted(m.name for m in prometheus_client.REGISTRY.collect()),
        'limits': (sys.getrecursionlimit(), sys.getswitchinterval()), 'path': sys.path[:],
        'finders': [finder for finder in sys.meta_path if finder.__module__ not in {'kcore.released', 'knode'}],
        'yaml': repr((yaml.SafeLoader.yaml_constructors, yaml.SafeLoader.yaml_implicit_resolvers)),
    }.items()
    for name, module in modules.items():
        for key, value in list(vars(module).items()):
            yield f'{name}.{key}', id(value) if callable(value) else None
            if isinstance(value, type):
                yield from ((f'{name}.{key}.{k}', id(v)) for k, v in vars(value).items() if callable(v))

modules = {name: module for name, module in sys.modules.items() if name != '__main__'}
before = dict(state())
import kubeling.testing
after = dict(state())
print([name for name in before if before[name] != after.get(name)])
"""
"""The program that compares the process before and after the import.

The finders of `kcore` and `knode` are the one exception. They answer only for old paths of our own modules.
"""


def test_importing_the_fixture_changes_no_setting_and_no_function_of_another_module():
    assert subprocess.check_output([sys.executable, '-c', PROGRAM], text=True) == '[]\n'


def test_importing_the_fixture_leaves_frozen_what_the_user_has_frozen():
    program = 'import gc; mine = []; gc.freeze(); import kubeling.testing; print(id(mine) in map(id, gc.get_objects()))'
    assert subprocess.check_output([sys.executable, '-c', program], text=True) == 'False\n'
