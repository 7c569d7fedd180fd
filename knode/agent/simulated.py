"""The node agent of a system other than Linux: runs `knode.agent.core` on a simulated machine.

The agent registers, renews its lease and shuts down as on Linux, but its pods run no program. It remembers no pod
across its own restart, and takes them from the API again.
"""

from kclient import kubeconfig
from kclient.api import Client
from kcore import gitignore
from kcore.env import Env
from kcore.process import Ready
from knode.agent.core import Agent
from knode.agent.simulated_machine import SETTINGS, Saved, SimulatedMachine
from knode.node.config import NodeConfig
from knode.pods.metrics import KubeletMetrics


async def run(config: NodeConfig, env: Env, ready: Ready) -> None:
    """Serve until cancelled."""
    config = _for_a_simulated_machine(config)
    gitignore.make_directory(env.disk, config.data_dir)
    env.disk.mkdir(config.data_dir / 'pods')
    machine = SimulatedMachine(config, env, {}, Saved())
    async with Client(kubeconfig.load(config.kubeconfig, env), env, user_agent=f'knode/{config.name}') as client:
        await Agent(config, env, client, KubeletMetrics(), platform=machine.platform()).serve(ready)


def _for_a_simulated_machine(config: NodeConfig) -> NodeConfig:
    """The settings without what needs a real machine. The user's capacity and labels stay."""
    changes = {
        **SETTINGS,
        'cpu': config.cpu or SETTINGS['cpu'],
        'memory': config.memory or SETTINGS['memory'],
        'labels': {**config.labels, **SETTINGS['labels']},
        'data_dir': config.data_dir.absolute(),
    }
    return config.model_copy(update=changes)
