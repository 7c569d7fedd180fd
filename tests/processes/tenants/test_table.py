"""The table "What Kubeling adds" of docs/operate/security.md is true."""

import asyncio
import contextlib
import os
import tempfile
from dataclasses import replace
from pathlib import Path

import pytest

from kclient.errors import Forbidden
from tests.support.clusters import LOOPBACK, new_cluster  # noqa: F401 — fixture
from tests.support.containers.fixtures import ORDINARY, USERS
from tests.support.containers.refusals import WITHOUT_NAMESPACES
from tests.support.paths import ROOT
from tests.support.tenants.trials import ELSEWHERE, NO_NAMESPACES, TRIALS
from tests.support.tenants.world import MARKER, Refused, Site, marker_server, tenant

LEVELS = ('privileged', 'baseline', 'restricted')


def table():
    """The verdicts of each row at the levels. At `privileged` every trial must find the marker."""
    section = (ROOT / 'docs/operate/security.md').read_text().partition('## What Kubeling adds')[2].partition('\n#')[0]
    rows = [[cell.strip() for cell in line.split('|')[1:3]] for line in section.splitlines() if line.startswith('| ')]
    return {name: ['allowed', verdict, verdict] for name, verdict in rows[1:]}


def test_every_row_of_the_security_table_has_a_test_and_every_test_a_row():
    assert sorted(table()) == sorted([*TRIALS, *ELSEWHERE])
    for test in ELSEWHERE.values():
        file, _, name = test.partition('::')
        assert f'def {name}(' in (ROOT / file).read_text()


@pytest.fixture
def site(new_cluster):  # noqa: F811
    with contextlib.ExitStack() as stack:
        files = []
        for parent in ('/tmp', '/dev/shm'):
            directory = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=parent)))
            directory.chmod(0o755)
            files.append(directory / 'marker.txt')
            files[-1].write_text(f'{MARKER}\n')
            files[-1].chmod(0o644)
        servers = [stack.enter_context(marker_server(host)) for host in ('127.0.0.1', '0.0.0.0')]
        yield Site(new_cluster(), *files, *servers)


async def verdict(row, t):
    try:
        return 'allowed' if MARKER in await TRIALS[row](t) else 'confined'
    except Forbidden, Refused:
        return 'refused'


async def verdicts(site, rows):
    found = {row: [] for row in rows}
    for level in LEVELS:
        async with tenant(site, level) as t:
            results = await asyncio.gather(*(verdict(row, t) for row in rows), return_exceptions=True)
        for row, result in zip(rows, results, strict=True):
            found[row].append(result)
    return found


@pytest.mark.timeout(400)
@pytest.mark.parametrize('user', USERS)
@pytest.mark.repetition('user')
async def test_a_tenant_gets_exactly_the_access_that_the_security_table_lists(site, user, registry):
    cluster = site.cluster
    cluster.prefix = ORDINARY if user == 'ordinary' and os.geteuid() == 0 else ()
    cluster.settings['PATH'] = f'{cluster.environment["PATH"]}:/{MARKER}'
    cluster.up('--stores', '1', '--nodes', '1', '--image-sources', 'catalogue,registry', *LOOPBACK)  # the more open one
    cluster.kctl('image', 'pull', image := registry.image('shell'))
    expected = {row: said for row, said in table().items() if row not in {NO_NAMESPACES, *ELSEWHERE}}
    found = await verdicts(replace(site, image=image), list(expected))
    wrong = [f'{row}: {found[row]}' for row in expected if found[row] != expected[row]]
    assert not wrong, '\n'.join(wrong)


@pytest.mark.needs('userns')
async def test_a_cluster_that_refuses_programs_runs_the_example_and_confined_stand_ins(site):
    site.cluster.up('--stores', '1', '--nodes', '1', '--machine-programs', 'refuse')
    site.cluster.kctl('apply', '-f', str(ROOT / 'examples' / 'hello.yaml'))
    rows = ['a `host:` image', 'a stand-in']
    async with tenant(site, 'privileged') as t:
        assert [await verdict(row, t) for row in rows] == ['refused', 'confined']
    site.cluster.kctl('rollout', 'status', 'deployment/hello')


@pytest.mark.needs('userns')
async def test_a_node_without_namespaces_runs_nothing_for_a_tenant(site):
    site.cluster.prefix = WITHOUT_NAMESPACES
    site.cluster.up('--stores', '1', '--nodes', '1')
    assert await verdicts(site, [NO_NAMESPACES]) == {NO_NAMESPACES: table()[NO_NAMESPACES]}
