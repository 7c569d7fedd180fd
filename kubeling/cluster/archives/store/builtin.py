"""The built-in store as the source or the target of a move."""

import contextlib
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path
from urllib.parse import urlsplit

from kapi.storage.kstore import KstoreStorage
from kcore.env import Env
from kstore.ops import backup
from kubeling.cluster.lifecycle.preparation import check_ports
from kubeling.cluster.machines.founding import running_store
from kubeling.cluster.machines.plan import plan_of
from kubeling.cluster.settings.components import all_components
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings

DEADLINE_S = 20


@contextlib.asynccontextmanager
async def opened(layout: Layout, env: Env, *, running: bool) -> AsyncIterator[KstoreStorage]:
    """Open the built-in store. Members that are not running are run in this process."""
    plan = plan_of(layout, env)
    async with contextlib.AsyncExitStack() as stack:
        if not running:
            check_ports(layout, (c for c in all_components(layout) if c.role == 'store'))
            await stack.enter_async_context(running_store(layout, plan, env))
        storage = KstoreStorage(urlsplit(f'{plan.store_url()}&deadline_s={DEADLINE_S}'), env)
        stack.push_async_callback(storage.close)
        await storage.start()
        yield storage


async def create(layout: Layout, above: int, env: Env) -> None:
    """Make the directories of an empty store whose revision is greater than `above`."""
    with tempfile.TemporaryDirectory(dir=layout.data / 'run') as folder:
        scratch = Layout(
            Path(folder), ClusterSettings(stores=1, apis=0, managers=0, nodes=0, port_base=layout.port_base)
        )
        async with opened(scratch, env, running=False) as empty:
            await backup.save(empty.client.snapshot(), scratch.data / 'snapshot', env)
        for n in range(1, layout.settings.stores + 1):
            await backup.restore(scratch.data / 'snapshot', layout.store_data(n), layout.members, env, bump=above)
