"""Which plugin is asked about what, and in which order."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from kapi import kinds
from kapi.admission.chain import AdmissionChain, Attributes, DynamicPlugin, Operation, Plugin, look_up
from kapi.admission.reinvocation import Reinvocation
from kapi.authn.user import User
from kapi.errors import Forbidden
from kapi.registry.kind import Kind
from tests.support.kapi.cached import cache, store

__all__ = ['cache']
WRITES: frozenset[Operation] = frozenset({'CREATE', 'UPDATE'})


def kind(plural: str) -> Kind:
    return next(k for k in kinds.KINDS if k.resource.plural == plural and not k.resource.group)


def write(operation: Operation, plural: str) -> Attributes:
    return Attributes(operation, kind(plural), 'default', 'x', {}, None, User('somebody'))


class Noting(Plugin):
    operations = WRITES

    def __init__(self, name: str, asked: list[str]) -> None:
        self.name = name
        self.asked = asked


class Mutating(Noting):
    async def mutate(self, a: Attributes) -> None:
        self.asked.append(f'{self.name} mutates')


class Validating(Noting):
    async def validate(self, a: Attributes) -> None:
        self.asked.append(f'{self.name} validates')


class OfPods(Validating):
    resources = frozenset({('', 'pods')})
    operations = frozenset({'CREATE'})


class OfSecrets(Validating):
    resources = frozenset({('', 'secrets')})


class Refusing(Plugin):
    name = 'no'
    operations = WRITES

    async def validate(self, a: Attributes) -> None:
        raise Forbidden('no')


async def ask(chain: AdmissionChain, a: Attributes) -> None:
    await chain.mutate(a)
    await chain.validate(a)


@pytest.mark.parametrize(
    ('operation', 'plural', 'wanted'),
    [
        ('CREATE', 'pods', ['b mutates', 'a validates', 'c validates']),
        ('UPDATE', 'pods', ['b mutates', 'a validates']),
        ('CREATE', 'secrets', ['b mutates', 'a validates', 'd validates']),
        ('CREATE', 'configmaps', ['b mutates', 'a validates']),
        ('DELETE', 'pods', []),
    ],
)
async def test_plugins_run_in_order_and_only_for_their_resources(operation: Operation, plural: str, wanted: list[str]):
    asked: list[str] = []
    plugins = (Validating('a', asked), Mutating('b', asked), OfPods('c', asked), OfSecrets('d', asked))
    await ask(AdmissionChain(plugins), write(operation, plural))
    assert asked == wanted


async def test_a_reservation_is_released_when_a_later_plugin_refuses():
    given_back: list[str] = []

    class Reserving(Mutating):
        async def validate(self, a: Attributes) -> None:
            async def undo() -> None:
                given_back.append(self.name)

            a.rollbacks.append(undo)

    with pytest.raises(Forbidden):
        await ask(AdmissionChain((Reserving('quota', []), Refusing())), write('CREATE', 'pods'))
    assert given_back == ['quota']


@pytest.mark.parametrize(('subresource', 'wanted'), [('', []), ('status', ['a validates']), ('resize', [])])
async def test_a_plugin_that_names_subresources_runs_only_for_them(subresource, wanted):
    plugin = Validating('a', [])
    plugin.subresources = frozenset({'status'})
    await ask(AdmissionChain([plugin]), replace(write('UPDATE', 'pods'), subresource=subresource))
    assert plugin.asked == wanted


class Webhooks(DynamicPlugin, Mutating, Validating):
    def matches(self, a: Attributes) -> bool:
        return a.kind.resource.plural == 'pods'


@pytest.mark.parametrize(('configuration', 'runs'), [
    (None, True), (SimpleNamespace(entries={'a': {}}), True), (SimpleNamespace(entries={}), False),
], ids=['from files', 'from objects', 'without objects'])  # fmt: skip
async def test_a_plugin_that_objects_configure_runs_only_while_there_are_some(configuration, runs):
    plugin = Webhooks('a', [])
    plugin.configuration = configuration
    chain = AdmissionChain([Validating('b', []), plugin])
    update = write('UPDATE', 'pods')
    await ask(chain, update)
    assert plugin.asked == (['a mutates', 'a validates'] if runs else [])
    assert chain.matches_dynamic_plugin(update) == runs
    assert chain.mutation_effect(update) == ('change' if runs else 'none')


async def test_a_plugin_can_ask_for_a_phase_without_its_objects():
    plugin = Webhooks('a', [])
    plugin.configuration = SimpleNamespace(entries={})
    plugin.handles = lambda phase, _: 'always' if phase == 'mutate' else 'if configured'
    await ask(AdmissionChain([plugin]), write('UPDATE', 'pods'))
    assert plugin.asked == ['a mutates']


def test_a_write_that_no_webhook_matches_is_neither_seen_nor_changed_by_one():
    chain = AdmissionChain([Webhooks('a', [])])
    assert not chain.matches_dynamic_plugin(write('UPDATE', 'secrets'))
    assert chain.mutation_effect(write('UPDATE', 'secrets')) == 'none'


class Checking(Mutating):
    def may_change(self, a: Attributes) -> bool:
        return False

    def may_refuse(self, a: Attributes) -> bool:
        return True


@pytest.mark.parametrize(('plugins', 'effect'), [
    ([Validating], 'none'), ([Checking], 'refusal'), ([Mutating], 'change'), ([Checking, Mutating], 'change'),
])  # fmt: skip
def test_the_effect_on_an_update_is_the_greatest_of_any_mutating_plugin(plugins, effect):
    assert AdmissionChain([plugin('a', []) for plugin in plugins]).mutation_effect(write('UPDATE', 'pods')) == effect


@pytest.mark.parametrize('keeps_defaults', [True, False])
async def test_an_object_needs_defaults_again_unless_its_plugins_keep_them(keeps_defaults):
    plugin = Mutating('a', [])
    plugin.keeps_defaults = keeps_defaults
    a = write('CREATE', 'pods')
    await ask(AdmissionChain([plugin]), a)
    assert a.needs_defaults != keeps_defaults


@pytest.mark.parametrize(('webhook', 'passes'), [('none', [True]), ('looks', [True]), ('patches', [False, True])])
async def test_a_patch_causes_one_more_pass_and_a_last_plugin_knows_which_pass_is_final(webhook, passes):
    class Hook(Noting):
        async def mutate(self, a: Attributes) -> None:
            if webhook != 'none':
                a.reinvocation = a.reinvocation or Reinvocation()
            if webhook == 'patches':
                a.reinvocation.note_change(self.name)

    class Last(Noting):
        mutates_last = True

        async def mutate(self, a: Attributes) -> None:
            self.asked.append(a.is_last_pass)

    last = Last('last', [])
    await ask(AdmissionChain([last, Hook('hook', [])]), write('CREATE', 'pods'))
    assert last.asked == passes


async def test_a_plugin_that_mutates_last_validates_in_its_own_place():
    asked: list[str] = []
    first = Validating('a', asked)
    first.mutates_last = True
    await ask(AdmissionChain([first, Validating('b', asked)]), write('CREATE', 'pods'))
    assert asked == ['a validates', 'b validates']


async def test_a_look_up_asks_the_store_only_for_an_object_that_the_cache_lacks(cache):
    await store(cache, 'nodes/n', {'metadata': {'name': 'n'}})
    before = cache.storage.questions
    for _ in range(2):
        assert (await look_up(cache, '/registry/nodes/n'))['metadata']['name'] == 'n'
    assert cache.storage.questions == before + 1
    assert await look_up(cache, '/registry/nodes/other') is None
