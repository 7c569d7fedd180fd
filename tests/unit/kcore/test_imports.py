"""Deferred import work behaves as the original does, and no program imports what it does not use."""

from __future__ import annotations

import asyncio
import copy
import dataclasses
import gc
import inspect
import os
import ssl
import sys

import pytest
from yarl import URL

from kcore import imports
from kcore.env import Env
from kcore.network import http
from kubeling.cluster.pki.certificates import Authority


def define(options):
    @dataclasses.dataclass(**options)
    class Base:
        a: int
        b: tuple = dataclasses.field(default_factory=tuple, repr=False)

    class Derived(Base):
        def __init__(self):
            super().__init__(a=7)

    return Base, Derived


USES = (
    lambda base, derived: derived().a,
    lambda base, derived: repr(base(a=1)),
    lambda base, derived: (base(a=1) == base(a=1), base(a=1) != base(a=2), base(a=7) == derived()),
    lambda base, derived: base(a=1) < base(a=2),
    lambda base, derived: len({base(a=1), base(a=1)}),
    lambda base, derived: setattr(base(a=1), 'a', 2),
    lambda base, derived: delattr(base(a=1), 'a'),
    lambda base, derived: base(),
    lambda base, derived: copy.deepcopy(dataclasses.replace(base(a=1), b=(2,))).b,
    lambda base, derived: str(inspect.signature(base)),
)


def outcome(use, classes):
    try:
        return use(*classes)
    except (TypeError, AttributeError) as e:
        return type(e), str(e)


@pytest.mark.parametrize('options', ['', 'frozen', 'frozen slots order', 'slots kw_only unsafe_hash'])
def test_a_deferred_dataclass_behaves_like_a_plain_one(options):
    options = dict.fromkeys(options.split(), True)
    for use in USES:
        with imports.quickly():
            deferred = define(options)
        assert inspect.isfunction(vars(deferred[0])['__init__']) == (sys.version_info >= (3, 13))
        assert [outcome(use, deferred) for _ in range(2)] == [outcome(use, define(options))] * 2
        deferred[0](a=1)  # on Python 3.12, `inspect.signature` alone does not count as a use
        assert inspect.isfunction(vars(deferred[0])['__init__'])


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
    before = dict(vars(dataclasses)), os.environ.get('SSL_CERT_FILE'), gc.isenabled()
    with pytest.raises(ImportError), imports.quickly(), imports.quickly():
        raise ImportError
    assert (vars(dataclasses), os.environ.get('SSL_CERT_FILE'), gc.isenabled()) == before


@pytest.mark.parametrize('is_ours', [True, False])
def test_a_library_defers_only_its_own_dataclasses(is_ours):
    with imports.as_library({__name__.partition('.')[0] if is_ours else 'other'}):
        base, _ = define({})
    assert inspect.isfunction(vars(base)['__init__']) == (sys.version_info >= (3, 13) or not is_ours)
    assert base(a=1) == base(a=1, b=())


@pytest.mark.parametrize('collects', [True, False])
def test_a_library_whose_import_fails_leaves_the_collector_and_dataclasses_as_they_were(collects):
    before = dict(vars(dataclasses))
    if not collects:
        gc.disable()
    try:
        with pytest.raises(ImportError), imports.as_library(()):
            raise ImportError
        assert (vars(dataclasses), gc.isenabled()) == (before, collects)
    finally:
        gc.enable()
