"""Which requests `kctl proxy` passes on. The expressions are RE2's, as they are for kubectl."""

import re
from urllib.parse import unquote

import re2

from kclient.blocking.errors import CommandError
from kctl.verbs.lib.targets import Options


def cleaned(path: str) -> str:
    """An absolute path without `.`, `..` and empty segments. A slash at its end stays."""
    segments: list[str] = []
    for segment in path.split('/'):
        if segment == '..':
            del segments[-1:]
        elif segment not in ('', '.'):
            segments.append(segment)
    return '/' + '/'.join([*segments, ''] if path.endswith('/') else segments)


class _Expressions:
    """The value of one flag. Raises CommandError."""

    def __init__(self, options: Options, name: str) -> None:
        quiet = re2.Options()
        quiet.log_errors = False
        try:
            self._compiled = [re2.compile(text, quiet) for text in options[name].split(',') if options[name]]
        except re2.error as e:
            raise CommandError(f'--{name.replace("_", "-")}: {e.args[0].decode(errors="replace")}') from None

    def match(self, text: str) -> bool:
        return any(expression.search(text.encode(errors='replace').decode()) for expression in self._compiled)


class RequestFilter:
    """The four filters of the command line. Raises CommandError for a wrong expression."""

    def __init__(self, options: Options) -> None:
        self._accepted_hosts = _Expressions(options, 'accept_hosts')
        self._accepted_paths = _Expressions(options, 'accept_paths')
        self._rejected_paths = _Expressions(options, 'reject_paths')
        self._rejected_methods = _Expressions(options, 'reject_methods')

    def accepts(self, method: str, raw_path: str, host_header: str) -> bool:
        """A server may or may not resolve dots and slashes that were escaped, so both readings must be allowed."""
        path = unquote(raw_path)
        return (
            self._accepted_hosts.match(_host(host_header))
            and not self._rejected_methods.match(method)
            and all(map(self._allows_path, {path, cleaned(path)}))
        )

    def _allows_path(self, path: str) -> bool:
        return self._accepted_paths.match(path) and not self._rejected_paths.match(path)


def _host(header: str) -> str:
    """The header without its port. As in Go, an IPv6 address loses its brackets together with the port."""
    with_port = re.fullmatch(r'(?:\[([^][]*)\]|([^][:]*)):[^][:]*', header)
    return ''.join(with_port.groups('')) if with_port else header
