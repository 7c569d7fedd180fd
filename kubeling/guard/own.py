"""The user's own cluster: its servers and kubeconfig files, and whether an address or a command line names them."""

from __future__ import annotations

import contextlib
import ipaddress
import json
import os
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple
from urllib.parse import urlsplit

GUARD_VARIABLE = 'KUBELING_GUARD'
"""The variable that gives a child process an `OwnCluster`."""
ALLOW_VARIABLE = 'KUBELING_ALLOW_OWN_CLUSTER'
"""The variable that turns the guard off."""
LOCALHOST = 'localhost'
_SAME_AS_LOCALHOST = {'127.0.0.1', '::1', '0.0.0.0', '::'}  # noqa: S104 — as a destination it means localhost
_PORTS = {'http': 80, 'https': 443, 'socks5': 1080}
_KUBECONFIG_OPTION = re.compile(r'(?is)[\w.-]*kube-?config(?:=(.*))?')
_SERVER_ARGUMENT = re.compile(r'(?:-?-(?:s|server|master|kube-apiserver)=?)?(https?://\S+)')
_WITHOUT_VARIABLE = re.compile(
    r'(?:^|[\s/])(?:env\s+(?:-i|-|--ignore-environment)|(?:unset|-u|--unset)[\s=]?KUBECONFIG|KUBECONFIG=)(?:\s|$)'
)
_SERVER_LINE = re.compile(rb'server["\']?\s*:\s*["\']?([\x21\x23-\x26\x28-\x2b\x2d-\x7a]+)')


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


def _is_address(host: str) -> bool:
    return host == LOCALHOST or ':' in host or re.fullmatch(r'\d+(\.\d+){3}', host) is not None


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


def content_of(path: str) -> bytes:
    """A kubeconfig's content. A file that cannot be read has none for a client either."""
    if not os.path.isfile(path):  # reading a pipe would take its content from the client
        return b''
    try:
        with open(path, 'rb') as file:
            return file.read()
    except OSError:
        return b''


def server_lines(content: bytes) -> list[str]:
    """The URLs of a kubeconfig, found without parsing it. Without its NUL bytes, a URL in UTF-16 is ASCII."""
    return [url.decode() for url in _SERVER_LINE.findall(content.replace(b'\0', b''))]


def _readings(argv: Sequence[str]) -> Iterator[Sequence[str]]:
    """A command's words, and the words of each that a shell could take as a line."""
    yield argv
    for word in argv:
        if re.search(r'(?i)kube-?config|https?://', word) and re.search(r'[\s;&|(\'"]', word):
            import shlex  # noqa: PLC0415 — every guarded child would pay for it

            line = shlex.shlex(word, posix=True, punctuation_chars=True)
            line.whitespace_split = True
            line.commenters = ''
            try:
                words = list(line)
            except ValueError:  # a quote is not closed, as in a here-document
                words = re.split(r'[\s;&|()\'"]+', word)
            if words != [word]:
                yield from _readings(words)


class OwnCluster(NamedTuple):
    """What the code under test must not reach."""

    servers: Mapping[Endpoint, str]
    """For each server, the file or the variable that names it."""
    files: frozenset[str]
    """The real paths of the kubeconfigs that name these servers."""
    report: str = ''
    """The file to which child processes append what they were refused, one line each."""
    proxies: frozenset[Endpoint] = frozenset()
    """The proxies through which a client may reach a server on another machine."""

    def to_json(self) -> str:
        servers = [[*endpoint, source] for endpoint, source in self.servers.items()]
        others = {'files': sorted(self.files), 'report': self.report, 'proxies': sorted(self.proxies)}
        return json.dumps({'servers': servers, **others})

    @classmethod
    def from_json(cls, text: str) -> OwnCluster:
        given = json.loads(text)
        servers = {Endpoint(host, port): source for host, port, source in given['servers']}
        proxies = frozenset(Endpoint(*proxy) for proxy in given['proxies'])
        return cls(servers, frozenset(given['files']), given['report'], proxies)

    def without(self, files: Iterable[str]) -> OwnCluster:
        """The cluster for a process in which these files are covered."""
        return self._replace(files=self.files.difference(files))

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
        return is_in_pod or any(map(self._is_in, kubeconfig_files(environment)))

    def _is_in(self, path: str) -> bool:
        """Whether a file is one of the kubeconfigs, or a copy with one of the servers."""
        return path in self.files or any(endpoint_of(url) in self.servers for url in server_lines(content_of(path)))

    def may_be_behind(self, peer: Endpoint) -> bool:
        """Whether a connection to this address may lead to a server. A name may have had any address."""
        named = (one for one in (*self.servers, *self.proxies) if not _is_address(one.host))
        return peer in self.servers or peer in self.proxies or any(one.port == peer.port for one in named)

    def named_by(self, argv: Sequence[str], environment: Mapping[str, str], cwd: str = '') -> str:
        """The kubeconfig or server that a command line selects; empty if it selects none of these."""
        for words in _readings(argv):
            for word, following in zip(words, [*words[1:], '']):
                option = _KUBECONFIG_OPTION.fullmatch(word)
                for path in (following if option[1] is None else option[1]).split(os.pathsep) if option else ():
                    if self._is_in(_real_path(path, environment, cwd)):
                        return f'the kubeconfig {path}'
                url = _SERVER_ARGUMENT.fullmatch(word)
                endpoint = endpoint_of(url[1]) if url else None
                if endpoint is not None and endpoint in self.servers:
                    return self.describe(endpoint)
        line = re.sub(r'[;&|()\'"]', ' ', ' '.join(argv).replace('="', '=').replace("='", '='))
        removal = _WITHOUT_VARIABLE.search(line)
        is_lost = removal and not re.search(r'KUBECONFIG=\S', line[removal.end() :])
        return 'the default kubeconfig' if is_lost and default_kubeconfig(environment) in self.files else ''
