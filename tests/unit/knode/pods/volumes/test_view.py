"""Which host paths are warned that the node does not show its pods' volumes."""

from types import SimpleNamespace

import pytest

from knode.node.linux.userns import UserIdMode
from knode.pods.volumes.view import refusal
from knode.runtime.driver import Capabilities

ROOT = VIEW = object()


def refusal_of(path, root=None, view=None, **can):
    state = SimpleNamespace(driver=SimpleNamespace(capabilities=Capabilities(**can)))
    return refusal(SimpleNamespace(node_root=root, volume_view=view), state, path)


@pytest.mark.parametrize('path', ['/var/lib/kubelet/pods', '//var/lib/kubelet/', '/var/lib/kubelet/pods/u/volumes'])
def test_a_mount_of_the_pods_directory_is_told_why_the_node_cannot_fill_it(path):
    assert '--pod-network private' in refusal_of(path)
    assert 'without tracing' in refusal_of(path, ROOT, ids=UserIdMode.TRACED)
    assert '--mount' in refusal_of(path, ROOT)
    assert refusal_of(path, ROOT, VIEW) == ''
    assert refusal_of(path, simulated=True) == ''


@pytest.mark.parametrize('path', ['/', '/var/lib', '/var/lib/kubelet/plugins', '/var/lib/kubelet/pods-of-mine'])
def test_other_host_paths_get_no_warning(path):
    assert refusal_of(path) == ''
