"""Patroni with three PostgreSQL servers: losing the store's leader causes no failover, and losing the primary does."""

import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Any

from tests.lab.waiting import until_sync
from tests.outside.etcd_clients.store import Store
from tests.support.ports import free_port, free_ports

TTL_S = 20
"""The time to live of the primary's lease: the least that Patroni allows."""
USER = 'nobody' if os.geteuid() == 0 else None


def check(store: Store) -> None:
    store.leader()
    with contextlib.ExitStack() as stack:
        servers = {port: stack.enter_context(_server(store.folder, store.ports, port)) for port in free_ports(3)}
        first = _primary(list(servers), replicas=2)
        _query(first, 'create table rows as select 1 as n')
        lost = store.kill_leader()
        time.sleep(TTL_S + 5)  # a lease that is no longer renewed ends meanwhile
        assert _primary(list(servers), replicas=2) == first
        assert _query(first, 'select timeline_id from pg_control_checkpoint()') == [(1,)]
        assert 'demot' not in (store.folder / f'patroni-{first}.log').read_text().lower()
        _query(first, 'insert into rows values (2)')
        for port in servers:
            until_sync(partial(_query, port, 'select n from rows'), lambda rows: len(rows) == 2, every_s=0.5)

        store.start(lost)
        servers.pop(first)()
        store.kill_leader()
        second = _primary(list(servers), replicas=1)
        assert _query(second, 'insert into rows values (3); select sum(n) from rows') == [(6,)]


def check_under_faults(folder: Path, members: list[int], seconds: float) -> None:
    """Insert rows while the store suffers. At most one server takes them, and in the end the others follow it."""
    with contextlib.ExitStack() as stack:
        ports = free_ports(3)
        for port in ports:
            stack.enter_context(_server(folder, members, port))
        ends_at = time.monotonic() + seconds
        _query(_primary(ports, replicas=2), 'create table rows (n int)')
        inserted = 0
        while time.monotonic() < ends_at:
            takers = [port for port in ports if _takes_a_row(port)]
            assert len(takers) <= 1 or not _takes_a_row(takers[0]), f'{takers} are all primaries'
            inserted += len(takers)
            time.sleep(0.5)
        assert _takes_a_row(_primary(ports, replicas=2))
        print(f'{inserted} rows were inserted', flush=True)


def _takes_a_row(port: int) -> bool:
    psycopg2 = import_module('psycopg2')
    try:
        return bool(_query(port, 'insert into rows values (1) returning n'))
    except psycopg2.OperationalError, psycopg2.errors.ReadOnlySqlTransaction, psycopg2.errors.UndefinedTable:
        return False


@contextlib.contextmanager
def _server(folder: Path, members: list[int], port: int) -> Iterator[Callable[[], None]]:
    """Run Patroni, and yield a function that kills it with its PostgreSQL."""
    home = folder / f'postgres-{port}'
    home.mkdir()
    if USER:
        shutil.chown(home, USER)
    (home / 'patroni.yml').write_text(json.dumps(_settings(members, port, home)))
    environ = {'PATH': os.environ['PATH'], 'HOME': str(home), 'PYTHONPATH': sys.path[0]}
    with (folder / f'patroni-{port}.log').open('wb') as log:
        argv = [sys.executable, '-m', 'patroni', 'patroni.yml']
        process = subprocess.Popen(argv, cwd=home, env=environ, user=USER, stdout=log, stderr=log)
    kill = partial(_kill, process, home / 'data' / 'postmaster.pid')
    try:
        yield kill
    finally:
        kill()


def _settings(members: list[int], port: int, home: Path) -> dict[str, Any]:
    api = f'127.0.0.1:{free_port()}'
    address = f'127.0.0.1:{port}'
    return {
        'scope': 'shop',
        'name': f'postgres-{port}',
        'etcd3': {'hosts': [f'127.0.0.1:{member}' for member in members]},
        'restapi': {'listen': api, 'connect_address': api},
        'bootstrap': {'dcs': {'ttl': TTL_S, 'loop_wait': 2, 'retry_timeout': 8}, 'initdb': ['no-sync']},
        'watchdog': {'mode': 'off'},
        'postgresql': {
            'listen': address,
            'connect_address': address,
            'data_dir': str(home / 'data'),
            'bin_dir': subprocess.check_output(['pg_config', '--bindir'], text=True).strip(),
            'authentication': {'superuser': {'username': 'postgres'}, 'replication': {'username': 'replicator'}},
            'pg_hba': ['host all all 127.0.0.1/32 trust', 'host replication all 127.0.0.1/32 trust'],
            'parameters': {'unix_socket_directories': '', 'shared_buffers': '16MB'},
        },
    }


def _kill(patroni: subprocess.Popen[bytes], pid_file: Path) -> None:
    if patroni.poll() is None:
        patroni.kill()
        patroni.wait()
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            os.kill(int(pid_file.read_text().split()[0]), signal.SIGQUIT)  # PostgreSQL is not Patroni's child
            until_sync(lambda: not pid_file.exists())


def _primary(ports: list[int], *, replicas: int) -> int:
    """The port of the server that streams to all the others, once there is one."""
    streaming = "select count(*) from pg_stat_replication where state = 'streaming' and not pg_is_in_recovery()"

    def look() -> int:
        for port in ports:
            with contextlib.suppress(import_module('psycopg2').OperationalError):
                if _query(port, streaming) == [(replicas,)]:
                    return port
        return 0

    return int(until_sync(look, within_s=180, every_s=1))


def _query(port: int, sql: str) -> list[tuple[Any, ...]]:
    connection = import_module('psycopg2').connect(host='127.0.0.1', port=port, user='postgres', connect_timeout=10)
    with contextlib.closing(connection), connection, connection.cursor() as cursor:
        cursor.execute(sql)
        return list(cursor.fetchall()) if cursor.description else []
