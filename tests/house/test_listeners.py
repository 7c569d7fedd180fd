"""Every module that accepts connections or datagrams is in the manual's table of listeners."""

import ast
import re

from tests.support.paths import ROOT

PACKAGES = ('kapi', 'kclient', 'kcontrol', 'kcore', 'kctl', 'kingress', 'knode', 'kstore', 'kubeling')
CALLS = frozenset(
    [
        'listen',
        'create_server',
        'create_unix_server',
        'start_server',
        'start_unix_server',
        'create_datagram_endpoint',
        'serving_app',
        'running_app',
        'TCPSite',
        'UnixSite',
        'SockSite',
        'HTTPServer',
        'ThreadingHTTPServer',
        'start_http_server',
        'run_app',
        'recvfrom',
        'recvfrom_into',
        'sock_recvfrom',
        'ListeningSockets',
    ]
)
PLUMBING = ('kcore/env/', 'kcore/network/serving.py')
"""These open a listener for their callers, who are in the table."""


def listens(source):
    called = (node.func for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Call))
    return any(getattr(function, 'attr', getattr(function, 'id', '')) in CALLS for function in called)


def test_the_table_has_exactly_the_modules_that_listen():
    names = re.compile('|'.join(CALLS))
    found = {
        str(path.relative_to(ROOT))
        for package in PACKAGES
        for path in (ROOT / package).rglob('*.py')
        if names.search(source := path.read_text()) and listens(source)
    }
    listed = set(re.findall(r'`(k\w+/[\w/]+\.py)`', (ROOT / 'docs/reference/listeners.md').read_text()))
    assert {path for path in found if not path.startswith(PLUMBING)} == listed
