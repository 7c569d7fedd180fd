"""Real pods in rootless Podman: inside `podman run`, and with `--in podman`."""

import pytest

from knode.runtime.remedies import RUN_OPTIONS
from tests.support.platforms import podman, quickstart
from tests.support.platforms.docker import BASE

pytestmark = [
    pytest.mark.needs('root', 'podman', 'busybox', 'util-linux'),
    pytest.mark.timeout(600),
    pytest.mark.repetition,
]

REASON = 'tracing, which is no isolation (no container starts in namespaces: sethostname: '
BUILD = f"""
from kcore.env import Env
from kubeling.cluster.container import engine, image
print(image.ensure(engine.Engine('podman'), '{BASE}', Env.real(), lambda _: None))
"""


@pytest.fixture(scope='module')
def ann():
    with podman.user() as user:
        quickstart.write(user.home / 'app')
        yield user


def in_container(ann, *options):
    """Run the quick start in `podman run`. Its data are on a volume, where overlayfs works."""
    image = ann.run('python', '-c', BUILD).strip()
    volumes = (f'--volume={ann.home}/app:/app:ro', '--volume=/tmp')
    return ann.run('podman', 'run', '--rm', *volumes, *options, image, 'sh', '-c', quickstart.SCRIPT, '/app')


def test_a_default_container_traces_its_pods_and_names_the_options_for_namespaces(ann):
    said = in_container(ann)
    assert f'\n{quickstart.PAGE}\n' in said
    assert REASON in said
    assert f'podman run {RUN_OPTIONS["podman"]} …' in said


def test_with_those_options_pods_and_builds_have_namespaces(ann):
    said = in_container(ann, *RUN_OPTIONS['podman'].split())
    assert f'\n{quickstart.PAGE}\n' in said
    assert 'each pod sees its own' in said
    assert 'RUN is traced' not in said


def test_kctl_runs_a_cluster_in_podman(ann):
    said = ann.run('kctl', 'cluster', 'up', '--in=podman', *quickstart.SMALL.split(), '--publish=8080:30080')
    assert REASON in said
    assert 'podman run' not in said
    for line in ('image build -t app:1 app', 'apply -f app/app.yaml', 'rollout status deployment/app --timeout=90s'):
        ann.run('kctl', *line.split())
    fetch = 'for n in $(seq 150); do busybox wget -qO- http://127.0.0.1:8080 && exit; sleep 0.2; done; exit 1'
    assert quickstart.PAGE in ann.run('sh', '-c', fetch)
    assert podman.ADDRESS in ann.run('kctl', 'exec', 'deployment/app', '--', 'nslookup', 'host.docker.internal.')
    ann.run('kctl', 'cluster', 'delete', '--yes')
    assert ann.run('podman', 'ps', '--all', '--quiet') + ann.run('podman', 'volume', 'ls', '--quiet') == ''
