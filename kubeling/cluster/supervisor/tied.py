"""A node that ends with its standard input: `python -m kubeling.cluster.supervisor.tied CONFIG_JSON`.

Each byte of the input is a signal for the agent. At the end of the input the agent and its pods are killed, so a test
that dies leaves no process behind.
"""

import contextlib
import json
import os
import select
import signal
import sys

from kcore import imports

with imports.quickly():
    from kcore import process
    from kcore.env import Env
    from knode.agent.main import run
    from knode.node.config import NodeConfig
    from kubeling.cluster.supervisor.pod_ends import kill_pods
    from kubeling.guard.addresses import outside

CHECK_S = 1.0


def main(config: NodeConfig) -> int:
    agent = os.fork()
    if not agent:
        os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
        return process.main('knode', run, config)
    while not os.waitid(os.P_PID, agent, os.WEXITED | os.WNOHANG | os.WNOWAIT):
        if select.select([0], [], [], CHECK_S)[0]:
            order = os.read(0, 1)
            if not order:
                break
            os.kill(agent, order[0])
    with contextlib.suppress(ProcessLookupError):
        os.kill(agent, signal.SIGKILL)
    os.waitpid(agent, 0)
    kill_pods(config.data_dir, Env.real())
    return 0


if __name__ == '__main__':
    outside.leave()
    sys.exit(main(NodeConfig(**json.loads(sys.argv[1]))))
