"""Runs the named controllers against $KUBECONFIG. It holds no election, so that it works at once after a crash."""

import asyncio
import os
import sys
from pathlib import Path

from kcore import imports

with imports.quickly():
    from kclient.api import Client
    from kclient.kubeconfig import load
    from kcontrol.config import ControlConfig
    from kcontrol.controllers import CONTROLLERS
    from kcontrol.runner import Runner
    from kcore.env import Env


async def run(names: list[str]) -> None:
    env = Env.real()
    config = ControlConfig(kubeconfig=Path(os.environ['KUBECONFIG']), identity='under-test')
    async with Client(load(config.kubeconfig, env), env, user_agent='kubeling-controller-manager') as client:
        await Runner(client, env, config, [one for one in CONTROLLERS if one.name in names]).run()


if __name__ == '__main__':
    asyncio.run(run(sys.argv[1:]))
