"""The ConfigMap in which tools look for the cluster's registry."""

import pytest

from kcore.contracts.registry import HOSTING_CONFIGMAP, HOSTING_KEY, HOSTING_NAMESPACE
from kcore.env import Env
from kcore.meta.gvk import CONFIGMAPS
from kubeling.cluster.lifecycle.registry import announce
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.overrides import override


@pytest.mark.kubeling
async def test_the_announcement_follows_the_options_and_leaves_the_users_own_alone(cluster, tmp_path):
    async def announced(**options):
        await announce(Layout(tmp_path).changed(override(**options)), cluster.client, Env.real(), said.append)
        found = (await cluster.client.list(CONFIGMAPS, HOSTING_NAMESPACE)).items
        return [one['data'][HOSTING_KEY] for one in found if one['metadata']['name'] == HOSTING_CONFIGMAP]

    said = []
    (tmp_path / 'images' / 'registry').mkdir(parents=True)
    assert await announced(registry=True) == ['host: "localhost:6455"\n']
    assert await announced(registry=True, registry_port=5001) == ['host: "localhost:5001"\n']
    assert await announced() == await announced() == []
    own = {
        'metadata': {'name': HOSTING_CONFIGMAP, 'namespace': HOSTING_NAMESPACE},
        'data': {HOSTING_KEY: 'own'},
        'immutable': True,
    }
    await cluster.client.create(CONFIGMAPS, own)
    assert (await announced(), said) == (['own'], [])
    assert await announced(registry=True) == ['own']
    assert 'was not updated' in said[0]
