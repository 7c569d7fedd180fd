"""Deferred import work behaves as the original does, and no program imports what it does not use."""

from __future__ import annotations

import subprocess
import sys

import pytest

from kubeling.packages import PACKAGES

UNUSED = {
    'kctl.main, kctl.verbs.get, kctl.verbs.cluster, kubeling.cluster.lifecycle.down': (
        'aiohttp pydantic cryptography kapi'
    ),
    'kubeling.cluster.lifecycle.launch, kubeling.cluster.settings.configfile': 'aiohttp pydantic cryptography',
    'kctl.verbs.cluster, kubeling.cluster.lifecycle.launch, kubeling.cluster.lifecycle.readiness': (
        'cryptography kapi kcontrol kstore knode.pods'
    ),
    'knode.__main__': 'cryptography dns sqlite3 knode.network.mesh.mesh knode.server.streams knode.runtime.shim.core',
    'kstore.__main__, kstore.server, kstore.standalone.launch': 'rich pydantic aiohttp',
    'kubeling.testing': 'time_machine kstore h2 jsonschema_rs pydantic',
    'kubeling.testing.nodes': (
        'knode.agent.network knode.runtime.process knode.network.netns.nft knode.images.registry.images'
    ),
}
REPORT = """
import sys
print(*sys.modules)
if 'aiohttp' in sys.modules and not {'kubeling.cluster.lifecycle.readiness', 'kubeling.testing'} & sys.modules.keys():
    assert not sys.modules['aiohttp.connector']._SSL_CONTEXT_VERIFIED.get_ca_certs()
"""
MODULES_MAX = {
    'import kapi.__main__': 590,
    'import kcontrol.__main__': 340,
    'from kubeling.testing import Cluster\nwith Cluster() as cluster: cluster.list("nodes")': 1_260,
}
"""How many of our modules each program may load. The number of other modules depends on the release of Python."""


@pytest.mark.parametrize('modules', UNUSED)
def test_a_program_does_not_import_what_it_does_not_use(modules):
    loaded = subprocess.check_output([sys.executable, '-c', f'import {modules}{REPORT}'], text=True).split()
    assert set(UNUSED[modules].split()) & set(loaded) == set()


@pytest.mark.parametrize('program', MODULES_MAX, ids=['API server', 'manager', 'test cluster'])
def test_a_program_loads_a_bounded_number_of_our_modules(program):
    script = f'{program}\nimport sys\nprint(*sys.modules)'
    loaded = subprocess.check_output([sys.executable, '-c', script], text=True).split()
    ours = [name for name in loaded if name.partition('.')[0] in PACKAGES]
    assert len(ours) <= MODULES_MAX[program], 'import a feature that few clusters meet at its first use'
