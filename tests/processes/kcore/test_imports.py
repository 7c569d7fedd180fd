"""Deferred import work behaves as the original does, and no program imports what it does not use."""

import subprocess
import sys

import pytest

UNUSED = {
    'kctl.main, kctl.verbs.get, kctl.verbs.logs, kclient.blocking.discovery': 'asyncio concurrent subprocess',
    'kctl.main, kctl.verbs.exec, kctl.verbs.cp, kctl.verbs.run': 'asyncio aiohttp concurrent',
    'kctl.main, kctl.verbs.apply, kapi.schemas.builtin': 'asyncio structlog',
    'kctl.main, kctl.verbs.get, kctl.verbs.label, kctl.verbs.logs, kctl.verbs.wait, kctl.verbs.version': (
        'decimal platform kcore.meta.jsonpath kcore.meta.selectors'
    ),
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
LATE_PATTERNS = """
import re
from kcore import imports
before = re.compile
with imports.quickly():
    import yaml
    from kcore.meta import times
print(re.compile is before, *(type(p).__name__ for p in (yaml.reader.Reader.NON_PRINTABLE, times._PART)))
print(yaml.safe_load('[1, 2001-02-03, "a"]'))
"""


def test_pyyaml_compiles_its_expressions_only_when_it_uses_them():
    assert subprocess.check_output([sys.executable, '-c', LATE_PATTERNS], text=True).splitlines() == [
        'True _LatePattern Pattern',
        "[1, datetime.date(2001, 2, 3), 'a']",
    ]


@pytest.mark.parametrize('modules', UNUSED)
def test_a_program_does_not_import_what_it_does_not_use(modules):
    loaded = subprocess.check_output([sys.executable, '-c', f'import {modules}{REPORT}'], text=True).split()
    assert set(UNUSED[modules].split()) & set(loaded) == set()
