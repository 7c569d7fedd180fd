"""Run aetcd, etcd3gw and Patroni on three members of the store, and kill its leader meanwhile.

With --chaos they run under `kctl chaos etcd` instead.

pip installs them into a temporary folder first. Patroni needs PostgreSQL's `pg_config` on the PATH.
"""

import argparse
import os
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.lab import guard
from tests.lab.localcluster import OFFLINE
from tests.lab.systems import require_linux
from tests.outside.etcd_clients import libraries, patroni
from tests.outside.etcd_clients.store import Store

PACKAGES = ('aetcd==1.0.0', 'etcd3gw==2.7.0', 'patroni[etcd3]==4.1.5', 'psycopg2-binary')
CHECKS = {'aetcd': libraries.check_aetcd, 'etcd3gw': libraries.check_etcd3gw, 'patroni': patroni.check}


def main() -> None:
    parser = argparse.ArgumentParser(prog='python -m tests.outside.etcd_clients', description=__doc__)
    parser.add_argument('--only', choices=CHECKS, help='one of the clients')
    parser.add_argument('--server', default=f'{shlex.quote(sys.executable)} -m kstore', help='for example etcd')
    parser.add_argument('--chaos', type=float, metavar='SECONDS', help='for how long each client suffers faults')
    args = parser.parse_args()
    require_linux('etcd_clients', "for Debian's PostgreSQL")
    guard.begin('etcd_clients')
    with tempfile.TemporaryDirectory(prefix='etcd-clients-') as name:
        folder = Path(name)
        folder.chmod(0o755)  # PostgreSQL does not run as root
        install = ['install', '--quiet', '--disable-pip-version-check', '--no-compile', f'--target={folder}/lib']
        subprocess.run([sys.executable, '-m', 'pip', *install, *PACKAGES], check=True)
        sys.path.insert(0, str(folder / 'lib'))
        for client in [args.only] if args.only else CHECKS:
            if args.chaos:
                program = [sys.executable, '-m', f'{__package__}.under_faults', client, name, str(args.chaos)]
                chaos = [sys.executable, '-m', 'kctl', 'chaos', 'etcd', f'--for={args.chaos}s']
                subprocess.run([*chaos, '--', *program], env=os.environ | OFFLINE, check=True)
            else:
                with Store(shlex.split(args.server), folder / client) as store:
                    CHECKS[client](store)
            print(f'{client}: passed', flush=True)


if __name__ == '__main__':
    main()
