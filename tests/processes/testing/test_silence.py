"""As a library, Kubeling logs only once the program has configured logging, and never to standard output."""

import subprocess
import sys

import pytest

from tests.support.ports import free_port

FAILING_CLIENTS = """
import asyncio, contextlib, logging, pathlib, sys
from kubeling import client, controller, store

port = int(sys.argv[1])
if sys.argv[2:]:
    logging.basicConfig(level='DEBUG')
pathlib.Path('config').write_text(f'''
current-context: c
contexts: [{{name: c, context: {{cluster: c, user: u}}}}]
clusters: [{{name: c, cluster: {{server: "http://127.0.0.1:{port}"}}}}]
users: [{{name: u, user: {{}}}}]
''')

@controller.controller('c', primary=client.CONFIGMAPS)
async def nothing(ctx, key):
    pass

async def main():
    env = client.Env.real()
    async with client.Client(client.load_kubeconfig(pathlib.Path('config'), env), env, user_agent='t') as api:
        running = asyncio.create_task(controller.run_controllers(api, nothing))
        with contextlib.suppress(store.Unreachable):
            async with store.StoreClient([('127.0.0.1', port)], env, deadline_s=1) as kv:
                await kv.get(b'a')
        running.cancel()
        await asyncio.wait([running])

asyncio.run(main())
"""
LOUD_MODULES = """
import sys, structlog, kubeling.client, kubeling.controller, kubeling.store
loud = type(structlog.get_logger())
print([name for name, module in sys.modules.items() if name[0] == 'k' and loud in map(type, vars(module).values())])
"""


def python(*arguments, cwd):
    return subprocess.run([sys.executable, '-c', *arguments], cwd=cwd, capture_output=True, text=True, check=True)


@pytest.mark.parametrize('is_configured', [False, True])
def test_clients_that_reach_nothing_log_only_where_the_program_says(tmp_path, is_configured):
    done = python(FAILING_CLIENTS, str(free_port()), *(['configure'] if is_configured else []), cwd=tmp_path)
    assert done.stdout == ''
    if is_configured:
        assert 'DEBUG:kubeling:endpoint unreachable endpoint=127.0.0.1' in done.stderr
    else:
        assert done.stderr == ''


def test_no_module_behind_the_clients_has_a_logger_that_prints_by_default(tmp_path):
    """Such a module needs `kcore.loggers.LibraryLogger`."""
    assert python(LOUD_MODULES, cwd=tmp_path).stdout == "['kcore.loggers']\n"
