"""The parts of the container runtime that need no cluster."""

import signal
from pathlib import Path

import pytest

from kcore.tracing.syscalls import TABLE
from knode.node.errors import RunError, ShimError
from knode.pods import isolation, security
from knode.pods.steps.image import signal_number
from knode.runtime.shim import accounts, seccomp_profile


def test_the_default_profile_names_only_calls_that_have_numbers():
    assert set(' '.join(seccomp_profile.NEEDS.values()).split()) <= TABLE.keys()


@pytest.mark.parametrize(
    ('of_image', 'context', 'found'),
    [
        ('', {}, (0, 0, [], '/root')),
        ('app', {}, (1000, 100, [50], '/app')),
        ('1000:staff', {}, (1000, 100, [50], '/app')),
        ('app', {'runAsGroup': 7}, (1000, 7, [50], '/app')),
        ('app:staff', {'runAsUser': 4321}, (4321, 0, [], '/')),
        ('app', {'runAsUser': 0}, (0, 0, [], '/root')),
    ],
)
def test_users_are_resolved_by_the_accounts_of_the_image(of_image, context, found, tmp_path, monkeypatch):
    (tmp_path / 'passwd').write_bytes(b'# \xff\n+::::::\nroot:x:0:0::/root:/bin/sh\r\n\napp:x:1000:100::/app:/bin/sh')
    (tmp_path / 'group').write_bytes(b'root:x:0:\nstaff:x:50:other,app\r\n')
    monkeypatch.setattr(accounts, '_rows', lambda path, n, rows=accounts._rows: rows(tmp_path / Path(path).name, n))
    assert accounts.resolve(security.image_user({}, {}, context, of_image)) == found


def test_stop_signals_are_read_as_dockerfiles_write_them():
    texts = ('', 'SIGQUIT', 'quit', '9', 'SIGRTMIN+3', 'RTMAX-1')
    assert [*map(signal_number, texts)] == [0, 3, 3, 9, signal.SIGRTMIN + 3, signal.SIGRTMAX - 1]
    for text in ('SIGNOPE', '999', '-1'):
        with pytest.raises(RunError, match='unknown stop signal'):
            signal_number(text)


def pod(*images, network=None):
    meta = {'annotations': {isolation.POD_NETWORK_ANNOTATION: network} if network else {}}
    return {'metadata': meta, 'spec': {'containers': [{'name': 'c', 'image': image} for image in images]}}


def test_programs_of_the_machine_use_its_network_unless_the_pod_or_the_node_asks_otherwise():
    def own(pod, default):
        return isolation.wants_own_network(pod, default, 'allow')

    assert own(pod('nginx'), 'auto')
    assert not any(own(pod('nginx', image), 'auto') for image in ('host:/bin/x', 'py://a:b', 'venv:/r.txt'))
    assert own(pod('host:/bin/x'), 'own')
    assert own(pod('host:/bin/x', network='own'), 'host')
    assert not own(pod('nginx', network='host'), 'auto')
    with pytest.raises(ShimError, match='must be "own", "host" or "auto"'):
        own(pod('nginx', network='yes'), 'auto')
