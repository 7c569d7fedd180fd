"""A second cluster cannot take the addresses of a running one."""

from pathlib import Path

import pytest

from kcore.env import Env
from kubeling.cluster.directory import claims
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.lifecycle.preparation import prepare
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings
from kubeling.cluster.settings.overrides import override

ENV = Env.real()


@pytest.mark.parametrize('further', [3200, 10])
def test_a_cluster_with_the_addresses_of_a_running_one_is_refused_and_both_are_named(
    tmp_path: Path, base: int, further: int
) -> None:
    mine = base
    base = base + further
    one = Layout(tmp_path / 'one', ClusterSettings(port_base=mine))
    two = Layout(tmp_path / 'two', ClusterSettings(port_base=base))
    assert one.node_address(1) == two.node_address(1)
    with claims.held(one, ENV):
        with pytest.raises(ClusterError) as refused:
            prepare(two, ENV)
        for text in (
            f'{two.data} (--port-base {base})',
            f'{str(one.data)[-30:]} (--port-base {mine}',
            two.cluster_cidr,
        ):
            assert text in str(refused.value)
        claims.check(two.changed(override(port_base=int(str(refused.value).rpartition('--port-base ')[2][:-1]))), ENV)
        claims.check(two.changed(override(nodes=0)), ENV)
        claims.check(one, ENV)  # another machine of the same cluster
        with pytest.raises(ClusterError), claims.held(two, ENV):
            raise AssertionError('unreachable')
    claims.check(two, ENV)
