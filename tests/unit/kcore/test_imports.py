"""A block of quick imports restores all that it changes."""

import asyncio
import gc
import os
import ssl
import sys

import pytest
from yarl import URL

from kcore import imports
from kcore.env import Env
from kcore.network import http
from kubeling.cluster.pki.certificates import Authority


@pytest.fixture
def fresh_process(monkeypatch):
    monkeypatch.delitem(sys.modules, 'aiohttp')
    monkeypatch.setattr('threading.active_count', lambda: 1)


def test_the_ca_bundle_is_skipped_only_within_the_block(tmp_path, monkeypatch, fresh_process):
    monkeypatch.setenv('SSL_CERT_FILE', str(Authority(tmp_path, Env.real()).file))
    with imports.quickly():
        assert ssl.create_default_context().get_ca_certs() == []
    assert len(ssl.create_default_context().get_ca_certs()) == 1


@pytest.mark.parametrize(('url', 'proxy'), [('https://localhost', None), ('http://localhost', 'https://localhost')])
async def test_no_request_relies_on_the_default_context_of_aiohttp(url, proxy):
    request = http._Request('GET', URL(url), proxy=proxy and URL(proxy), loop=asyncio.get_running_loop())
    assert request.ssl is http._system_authorities()


def test_a_failed_import_restores_all_that_was_patched(monkeypatch, fresh_process):
    monkeypatch.delenv('SSL_CERT_FILE', raising=False)
    before = os.environ.get('SSL_CERT_FILE'), gc.isenabled()
    with pytest.raises(ImportError), imports.quickly(), imports.quickly():
        raise ImportError
    assert (os.environ.get('SSL_CERT_FILE'), gc.isenabled()) == before


@pytest.mark.parametrize('collects', [True, False])
def test_a_library_whose_import_fails_leaves_the_collector_as_it_was(collects):
    if not collects:
        gc.disable()
    try:
        with pytest.raises(ImportError), imports.as_library():
            raise ImportError
        assert gc.isenabled() == collects
    finally:
        gc.enable()
