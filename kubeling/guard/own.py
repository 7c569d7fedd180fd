"""The user's own cluster: its servers and kubeconfig files, and whether an address or a command line names them."""

from __future__ import annotations

import contextlib
import ipaddress
import json
import os
import re
from collections.abc import Mapping, Sequence
from typing import NamedTuple
from urllib.parse import urlsplit

GUARD_VARIABLE = 'KUBELING_GUARD'
"""The variable that gives a child process an `OwnCluster`."""
ALLOW_VARIABLE = 'KUBELING_ALLOW_OWN_CLUSTER'
"""The variable that turns the guard off."""
LOCALHOST = 'localhost'
_SAME_AS_LOCALHOST = {'127.0.0.1', '::1', '0.0.0.0', '::'}  # noqa: S104 — as a destination it means localhost
_PORTS = {'http': 80, 'https': 443, 'socks5': 1080}
_KUBECONFIG_OPTION = re.compile(r'(?i)kube-?config[=\s]+["\']?([^\s"\';]+)')
_SERVER_ARGUMENT = re.compile(r'(?:^|\s|-(?:s|server|master|kube-apiserver)=)["\']?(https?://[^\s"\';]+)')


class Endpoint(NamedTuple):
    """A host and a port, in the form in which they are compared."""

    host: str
    port: int

    def __str__(self) -> str:
        return f'[{self.host}]:{self.port}' if ':' in self.host else f'{self.host}:{self.port}'


def normal_host(host: str | bytes) -> str:
    """One spelling for all those of a name or an address."""
    text = os.fsdecode(host).lower().rstrip('.')
    try:
        address = ipaddress.ip_address(text.partition('%')[0])
    except ValueError:
        return text
    text = str(getattr(address, 'ipv4_mapped', None) or address)
    return LOCALHOST if text in _SAME_AS_LOCALHOST else text


def is_on_this_machine(host: str) -> bool:
    return host == LOCALHOST or host.startswith('127.')


def endpoint_of(url: str) -> Endpoint | None:
    """The endpoint of a URL, whose scheme is `https` by default. None if the text is no URL."""
    try:
        parts = urlsplit(url.strip() if '://' in url else f'https://{url.strip()}')
        port = parts.port or _PORTS.get(parts.scheme)
    except ValueError:
        return None
    return Endpoint(normal_host(parts.hostname), port) if parts.hostname and port else None


def kubeconfig_files(environment: Mapping[str, str]) -> list[str]:
    """The real paths of the files that a client reads by default in this environment."""
    named = filter(None, environment.get('KUBECONFIG', '').split(os.pathsep))
    return [_real_path(path, environment) for path in named] or [default_kubeconfig(environment)]


def default_kubeconfig(environment: Mapping[str, str]) -> str:
    return _real_path('~/.kube/config', environment)


def _real_path(path: str, environment: Mapping[str, str], cwd: str = '') -> str:
    home = environment.get('HOME') or os.path.expanduser('~')
    expanded = re.sub(r'^(~|\$HOME|\$\{HOME\})(?=/)', lambda _: home, path)
    return os.path.realpath(os.path.join(cwd, expanded))


class OwnCluster(NamedTuple):
    """What the code under test must not reach."""

    servers: Mapping[Endpoint, str]
    """For each server, the file or the variable that names it."""
    files: frozenset[str]
    """The real paths of the kubeconfigs that name these servers."""
    report: str = ''
    """The file to which child processes append what they were refused, one line each."""

    def to_json(self) -> str:
        servers = [[*endpoint, source] for endpoint, source in self.servers.items()]
        return json.dumps({'servers': servers, 'files': sorted(self.files), 'report': self.report})

    @classmethod
    def from_json(cls, text: str) -> OwnCluster:
        given = json.loads(text)
        servers = {Endpoint(host, port): source for host, port, source in given['servers']}
        return cls(servers, frozenset(given['files']), given['report'])

    def report_refusal(self, attempt: str) -> None:
        """Tell the test's process what this one was refused."""
        # The report goes with the test run. The refusal holds without it.
        with contextlib.suppress(OSError), open(self.report, 'a', encoding='utf-8', errors='replace') as report:
            report.write(f'{attempt}\n')

    def describe(self, endpoint: Endpoint) -> str:
        return f'{endpoint}, which {self.servers[endpoint]} names'

    def is_default_in(self, environment: Mapping[str, str]) -> bool:
        """Whether a client with this environment would choose one of the servers."""
        of_pod = normal_host(environment.get('KUBERNETES_SERVICE_HOST', ''))
        is_in_pod = any(endpoint.host == of_pod != LOCALHOST for endpoint in self.servers)
        return is_in_pod or not self.files.isdisjoint(kubeconfig_files(environment))

    def named_by(self, argv: Sequence[str], environment: Mapping[str, str], cwd: str = '') -> str:
        """The kubeconfig or server that a command line selects; empty if it selects none of these."""
        line = ' '.join(argv)
        for option in _KUBECONFIG_OPTION.findall(line):
            for path in option.split(os.pathsep):
                if _real_path(path, environment, cwd) in self.files:
                    return f'the kubeconfig {path}'
        for endpoint in filter(None, map(endpoint_of, _SERVER_ARGUMENT.findall(line))):
            if endpoint in self.servers:
                return self.describe(endpoint)
        return ''
