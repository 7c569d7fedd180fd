"""A store without space is reported with the remedies that work for it."""

from kcore.env import Env
from kubeling.cluster.plan import ClusterPlan
from kubeling.cluster.reports.space import shortages
from kubeling.cluster.settings.layout import Layout, host_and_port
from kubeling.cluster.settings.model import ClusterSettings
from tests.lab.waiting import until
from tests.support.kstore.fixtures import LocalStores
from tests.support.ports import free_port


async def test_a_store_at_its_quota_is_reported_with_both_remedies(tmp_path, monkeypatch):
    env = Env.real()
    layout = Layout(tmp_path / 'cluster', ClusterSettings(stores=1, nodes=1))
    plan = ClusterPlan(layout, env)
    plan.prepare()
    member = next(component for component in plan.components() if component.role == 'store')
    address = '127.0.0.1', free_port()
    monkeypatch.setattr(Layout, 'address', lambda *_: address)
    store = LocalStores(env, tmp_path / 'store', 1)
    store.addresses[1] = host_and_port(address)
    await store.start(quota_mb=1, **{f'tls_{name}': member.flag(f'tls-{name}') for name in ('cert', 'key', 'ca')})
    try:
        client = await store.client(tls=plan.store_identity().client, deadline_s=60)
        await client.revision()
        assert await shortages(layout, env) == []
        await client.put(b'large', bytes(1_100_000))
        [message] = await until(lambda: shortages(layout, env))
    finally:
        await store.close()
    alarm, deletion, restart = message.splitlines()
    assert 'NOSPACE: it has reached its quota of 1 MiB' in alarm
    assert deletion.endswith(' delete KIND NAME')
    assert '; KSTORE_QUOTA_MB=2 ' in restart
    assert restart.endswith(f' cluster up --data-dir {layout.data}')
