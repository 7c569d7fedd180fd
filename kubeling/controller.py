"""Controllers in the form of Kubeling's own: an async function that reconciles one key. See `kctl help python-api`."""

from kclient.api import Client as _Client
from kcontrol.config import ControlConfig
from kcontrol.controller import Controller, Ctx, Loop, Result, Terminal, Watching, controller, loop, no_keys, own_key
from kcontrol.runner import Runner

__all__ = [
    'Controller',
    'Ctx',
    'Loop',
    'Result',
    'Terminal',
    'Watching',
    'controller',
    'loop',
    'no_keys',
    'own_key',
    'run_controllers',
]


async def run_controllers(client: _Client, *controllers: Controller | Loop) -> None:
    """Run the controllers until the task is cancelled. They share their informers, and no leader is elected."""
    await Runner(client, client.env, ControlConfig.model_construct(), controllers, adds_workers=False).run()
