"""Extra names, rewrites and stub domains, in the forms that users of kind and k3s write."""

import asyncio
import random
from contextlib import suppress
from pathlib import Path

import pytest

from kapi import addons
from kcontrol.controllers.clusterdns.plan import service as dns_service
from kcore.meta.gvk import CONFIGMAPS, EVENTS, NODES, Resource
from kcore.statefile import write_state
from kcore.tasks import stop
from knode.network.dns.corefile import EXPRESSIONS_MAX, MACHINE, RULES_MAX, parse
from knode.network.dns.names import Names
from knode.network.dns.pitfalls import pitfalls
from knode.network.dns.settings import FILE, VERSION, DnsSettings
from knode.network.dns.syntax import CorefileError
from knode.network.dns.zone import Zone, ZoneSources
from knode.node.config import NodeConfig
from tests.support.plane import run_virtually

REVIEWS = Resource('authorization.k8s.io', 'v1', 'subjectaccessreviews', 'SubjectAccessReview', namespaced=False)
OWN = '127.96.0.10'
WEB = '127.96.0.5'
WEB_NAME = 'web.ns.svc.cluster.local'
REGEX = r'rewrite name regex (.*)\.test {1}.ns.svc.cluster.local'
HOST = '127.128.0.1'
STOCK = addons.objects('dns')[0]['data']['Corefile']
SERVICES = {
    'ns/web': {'clusterIP': WEB, 'ports': [{'port': 80}]},
    'ns/db': {'type': 'ExternalName', 'externalName': 'host.docker.internal'},
}
FILES = {
    'Corefile': STOCK.replace(
        '    ready\n',
        r"""
        rewrite name shop.test web.ns.svc.cluster.local  # as for a sign-in flow
        rewrite stop {
            name regex (.*)\.apps\.test {1}.ns.svc.cluster.local
            answer name (.*)\.ns\.svc\.cluster\.local {1}.apps.test
        }
        rewrite continue name prefix old new
        rewrite name suffix .corp .example.com. answer auto
        rewrite name substring long "%s.long"
        hosts /etc/coredns/NodeHosts {
          10.1.1.1 one.test ONE-too.test.
          fd00::1 one.test
          ttl 60
          fallthrough
        }
        cache 30 {
           disable success cluster.local
        }
        import /etc/coredns/custom/*.override
        """.replace('%s', 'x' * 64),
    )
    + 'consul:53 dns://vault {\n errors\n forward . 10.2.2.2 10.2.2.3:8600 {\n except no.consul\n policy random\n}\n}\n'
    + 'import /etc/coredns/custom/*.server\n',
    'lan.override': 'forward lan [fd00::2]:5353',
    'files.server': 'files.test {\n hosts /etc/coredns/custom/extra.db files.test { no_reverse }\n}',
    'extra.db': '10.3.3.3 a.files.test\n',
}


def names_of(files: dict[str, str]) -> Names:
    def service(key: str) -> dict | None:
        return {'metadata': {'name': key[3:], 'namespace': 'ns'}, 'spec': SERVICES[key]} if key in SERVICES else None

    sources = ZoneSources(service, lambda ip: (), lambda key: (), lambda ip: (), lambda name: True)
    names = Names(Zone(sources, 'cluster.local', OWN), HOST)
    names.blocks = parse(files, OWN)
    return names


def outcome(names: Names, question: str) -> str:
    name, kind, *_ = f'{question} A'.split()
    answer = names.answer(name, kind)
    if answer is None or answer.alias:
        asked = answer.alias if answer else name
        return f'{asked} at {" ".join(names.servers(name, asked))}'.strip()
    data = ' '.join(record.data for record in answer.records) or answer.code
    return f'{data} as {answer.records[0].name}' if answer.records and answer.records[0].name != name else data


def test_each_name_is_answered_by_its_rule():
    names = names_of(FILES)
    names.set_nodes({'node-1': '10.244.0.1', 'github.com': '10.244.1.1'})
    expected = {
        'host.docker.internal': HOST,
        'host.kubeling.internal': HOST,
        'host.minikube.internal': HOST,
        'host.k3d.internal': HOST,
        'host.docker.internal AAAA': 'NOERROR',
        'db.ns.svc.cluster.local': f'host.docker.internal. {HOST}',
        'node-1': '10.244.0.1',
        '1.0.244.10.in-addr.arpa PTR': 'node-1.',
        'github.com': f'github.com at {MACHINE}',
        'web.ns.svc.cluster.local': WEB,
        'shop.test': WEB,
        'www.shop.test': f'www.shop.test at {MACHINE}',
        'web.apps.test': WEB,
        'none.apps.test': 'NXDOMAIN',
        'old.corp': f'new.example.com at {MACHINE}',
        'old-a.corp': f'old-a.example.com at {MACHINE}',
        'long.test': 'SERVFAIL',
        'one.test': '10.1.1.1',
        'one.test AAAA': 'fd00::1',
        '1.1.1.10.in-addr.arpa PTR': 'one.test. one-too.test.',
        'a.service.consul': 'a.service.consul at 10.2.2.2#53 10.2.2.3#8600',
        'vault': 'vault at 10.2.2.2#53 10.2.2.3#8600',
        'a.no.consul': 'a.no.consul at',
        'noconsul': f'noconsul at {MACHINE}',
        'printer.lan': 'printer.lan at fd00::2#5353',
        'a.files.test': '10.3.3.3',
    }
    assert {question: outcome(names, question) for question in expected} == expected


def override(text: str) -> dict[str, str]:
    return {'Corefile': STOCK, 'a.override': text}


def hosts(arguments: str = '', last: str = '') -> dict[str, str]:
    return override(f'hosts {arguments} {{\n 10.1.1.1 one.test\n {last}\n}}')


def shop(plugin: str) -> dict[str, str]:
    return {'a.server': f'test {{\n rewrite name shop.test {WEB_NAME}\n {plugin}\n}}'}


@pytest.mark.parametrize(
    ('files', 'question', 'as_in_coredns'),
    [
        (hosts(), 'one.test', '10.1.1.1'),
        (hosts(), WEB_NAME, 'SERVFAIL'),
        (hosts(), 'example.com', 'SERVFAIL'),
        (hosts(), '1.2.0.192.in-addr.arpa PTR', f'1.2.0.192.in-addr.arpa at {MACHINE}'),
        (hosts(last='fallthrough'), WEB_NAME, WEB),
        (hosts(last='fallthrough cluster.local'), WEB_NAME, WEB),
        (hosts(last='fallthrough test'), WEB_NAME, 'SERVFAIL'),
        (hosts('NodeHosts test'), WEB_NAME, WEB),
        (hosts('NodeHosts lan'), 'one.test', f'one.test at {MACHINE}'),
        (shop('errors'), 'shop.test', f'{WEB_NAME} at'),
        (shop('kubernetes cluster.local'), 'shop.test', WEB),
        (shop('kubernetes in-addr.arpa'), 'shop.test', f'{WEB_NAME} at'),
        ({'Corefile': f'. {{\n forward . {MACHINE}\n}}'}, WEB_NAME, f'{WEB_NAME} at {MACHINE}'),
        ({'Corefile': 'test {\n errors\n}'}, WEB_NAME, f'{WEB_NAME} at'),
        (override(REGEX), 'web.test', f'{WEB} as {WEB_NAME}'),
        (override(f'{REGEX} answer auto'), 'web.test', WEB),
        (override(rf'{REGEX} answer name (.*)\.ns\. {{1}}.test'), 'web.test', WEB),
        (override(rf'{REGEX} answer name (.*)\.ns\. {{1}}.lan'), 'web.test', f'{WEB} as web.lan'),
        (override(rf'{REGEX} answer value (.*)\.ns\. {{1}}.test'), 'web.test', f'{WEB} as {WEB_NAME}'),
        (override(f'{REGEX} answer auto'), 'web.test SRV', '0 100 80 web.test.'),
        (override('rewrite name suffix test ns.svc.cluster.local'), 'web.test', f'{WEB} as {WEB_NAME}'),
        (override('rewrite name suffix test ns.svc.cluster.local answer auto'), 'web.test', WEB),
        (override('rewrite name prefix old- w'), 'old-eb.ns.svc.cluster.local', 'NXDOMAIN'),
        (override('rewrite name substring old w'), 'oldeb.ns.svc.cluster.local', 'NXDOMAIN'),
        (override(f'rewrite continue name a.test web.test\n{REGEX} answer auto'), 'a.test', WEB),
        (override(f'rewrite continue name a.test web.test\n{REGEX}'), 'a.test', f'{WEB} as {WEB_NAME}'),
    ],
)
def test_a_name_is_answered_as_in_coredns(files, question, as_in_coredns):
    assert outcome(names_of(files), question) == as_in_coredns
    is_lost = question == WEB_NAME and as_in_coredns != WEB
    assert any("the cluster's" in text for text in pitfalls(parse(files))) or not is_lost


def test_a_new_service_still_tells_the_agents_of_0_9_0_to_answer_as_coredns():
    assert dns_service(OWN)['metadata']['annotations'] == {'kubeling.dev/lenient': 'false'}


NO_CLUSTER = "does not answer the cluster's names; add `kubernetes cluster.local` to it"
NO_FALLTHROUGH = 'a.override, line 1: hosts fails the names that it lacks%s; write `fallthrough` after its entries'
OTHER_NAME = 'a.override, line 1: the answer has the rewritten name, so glibc ignores it; add `answer auto`'
LABEL = 'ends with a whole label; end both names with a dot, or use `regex` for a part of a label'


@pytest.mark.parametrize(
    ('files', 'expected'),
    [
        ({}, []),
        ({'Corefile': STOCK}, []),
        (hosts(), [NO_FALLTHROUGH % ", also the cluster's own"]),
        (hosts(last='fallthrough cluster.local'), [NO_FALLTHROUGH % '']),
        (hosts('NodeHosts test'), [NO_FALLTHROUGH % '']),
        (hosts(last='fallthrough'), []),
        ({'a.server': 'test {\n hosts {\n 10.1.1.1 one.test\n}\n}'}, []),
        (
            hosts('NodeHosts lan', 'fallthrough'),
            ['a.override, line 1: hosts ignores one.test, which is outside its zones; add the zone'],
        ),
        (shop('errors'), [f'a.server: the block of test. {NO_CLUSTER}']),
        (shop('kubernetes cluster.local'), []),
        (
            {'a.server': 'ns.svc.cluster.local a {\n errors\n}'},
            [f'a.server: the block of ns.svc.cluster.local. a. {NO_CLUSTER}'],
        ),
        ({'a.server': 'ns.svc.cluster.local {\n kubernetes\n}'}, []),
        ({'a.server': 'local {\n forward . 10.1.1.1\n}'}, [f'a.server: the block of local. {NO_CLUSTER}']),
        ({'Corefile': f'. {{\n forward . {MACHINE}\n}}\ncluster.local {{\n kubernetes\n}}'}, []),
        (
            {'Corefile': 'test {\n errors\n}'},
            [
                f'Corefile: no block of the zone . forwards other names; add `forward . {MACHINE}` to one',
                f'Corefile: the block of . {NO_CLUSTER}',
            ],
        ),
        (override(REGEX), [OTHER_NAME]),
        (override(rf'{REGEX} answer value (.*)\.ns\. {{1}}.test'), [OTHER_NAME]),
        (override(rf'{REGEX} answer name (.*)\.ns\. {{1}}.test'), []),
        (override('rewrite name suffix test ns.svc.cluster.local answer auto'), []),
        (override('rewrite name prefix old- w. answer auto'), [f'a.override, line 1: a prefix {LABEL}']),
        (override('rewrite name substring old. w answer auto'), [f'a.override, line 1: a substring {LABEL}']),
        (override('rewrite name prefix old. w. answer auto'), []),
    ],
)
def test_what_resolves_less_than_it_seems_to_is_named_with_its_remedy(files, expected):
    assert list(pitfalls(parse(files))) == expected


@pytest.mark.parametrize(
    'text', ['hosts {\n fallthrough\n 10.1.1.1 one.test\n}', 'hosts\nhosts', f'{REGEX} answer sometimes']
)
def test_a_saved_corefile_that_is_now_refused_leaves_the_built_in_rules_until_it_is_corrected(tmp_path, text):
    async def scenario(plane):
        config = NodeConfig(name='n', kubeconfig=Path('/unused'), data_dir=tmp_path)
        data = {'a.override': text}
        write_state(plane.admin.env.disk, tmp_path / FILE, {'version': VERSION, 'files': data, 'nodes': {'m': HOST}})
        metadata = {'name': 'coredns-custom', 'namespace': 'kube-system'}
        await plane.admin.create(CONFIGMAPS, {'metadata': metadata, 'data': data})
        settings = DnsSettings(config, plane.admin, names := names_of({}))
        usual = [WEB, f'one.test at {MACHINE}']
        assert [outcome(names, name) for name in (WEB_NAME, 'one.test', 'm')] == [*usual, HOST]
        plane.start(settings.run())
        await asyncio.sleep(5)
        assert [outcome(names, name) for name in (WEB_NAME, 'one.test')] == usual
        assert [event['reason'] for event in (await plane.admin.list(EVENTS, 'kube-system')).items] == [
            'InvalidCorefile'
        ]
        corrected = {'data': {'a.override': 'hosts {\n 10.1.1.1 one.test\n fallthrough\n}'}}
        await plane.admin.patch(CONFIGMAPS, 'coredns-custom', corrected, 'kube-system')
        await asyncio.sleep(5)
        assert [outcome(names, name) for name in (WEB_NAME, 'one.test')] == [WEB, '10.1.1.1']

    run_virtually(scenario)


@pytest.mark.parametrize(
    ('text', 'complaint'),
    [
        ('errors\ntemplate IN A x {\n}', "line 2: 'template' is not supported"),
        ('rewrite type ANY HINFO', 'only `rewrite name'),
        ('rewrite name regex (?!a) b', 'no regular expression'),
        ('rewrite name regex a {1}', 'a group that the expression lacks'),
        ('rewrite name a..b c', "'a..b' is no domain name"),
        ('forward . tls://10.0.0.1', 'no IP address'),
        ('forward . 10.0.0.1 {\n tls_servername x\n}', "'tls_servername' of forward"),
        (f'forward . {OWN}', 'it is this server'),
        ('forward .', '1 to 15 servers'),
        ('hosts {\n a.test 10.0.0.1\n}', "line 2: 'a.test' is no IP address"),
        ('rewrite name a b answer auto', 'only `rewrite name'),
        ('rewrite name suffix a b auto', "unexpected 'auto'"),
        ('rewrite name suffix a b answer name c', '`answer` takes'),
        ('rewrite name suffix a b answer auto name b a', 'cannot be combined'),
        ('hosts {\n fallthrough\n 10.0.0.1 a.test\n}', 'line 3: the entries of hosts must come before'),
        ('hosts\nhosts', 'line 2: a block may have the plugin hosts only once'),
        ('hosts /etc/hosts', "no key 'hosts'"),
        ('kubernetes k8s.test', 'k8s.test needs a rewrite'),
        ('hosts {', 'closing brace is missing'),
        ('}', "unexpected '}'"),
        pytest.param('rewrite name a b\n' * (RULES_MAX + 1), f'{RULES_MAX} rules', id='rules'),
        pytest.param('rewrite name regex a b\n' * (EXPRESSIONS_MAX + 1), f'most {EXPRESSIONS_MAX}', id='expressions'),
    ],
)
def test_what_is_not_served_is_refused_by_name(text, complaint):
    with pytest.raises(CorefileError) as refusal:
        parse({'Corefile': STOCK, 'mine.override': text}, OWN)
    assert str(refusal.value).startswith('mine.override, line ')
    assert complaint in str(refusal.value)


def test_a_garbled_corefile_is_refused_or_answers_every_name():
    rng = random.Random(1)
    words = FILES['Corefile'].replace('\n', ' \n ').split(' ')
    served = 0
    for _ in range(300):
        garbled = [*words]
        for _ in range(rng.randint(1, 3)):
            garbled[rng.randrange(len(words))] = rng.choice([*words, '""', '"', '{9}', 'é', '.', ':', '/'])
        with suppress(CorefileError):
            names = names_of(FILES | {'Corefile': ' '.join(garbled)})
            served += all(outcome(names, name) for name in ('shop.test', 'old-a.corp', 'a.apps.test', 'x.consul'))
    assert 30 < served < 270


def test_the_last_good_setting_outlasts_a_mistake_and_the_agent(tmp_path):
    async def scenario(plane):
        client = plane.admin
        config = NodeConfig(name='n', kubeconfig=Path('/unused'), data_dir=tmp_path)

        def agent() -> tuple[Names, DnsSettings]:
            return (names := names_of({})), DnsSettings(config, client, names)

        async def write(text: str) -> None:
            custom = {'metadata': {'name': 'coredns-custom', 'namespace': 'kube-system'}, 'data': {'a.override': text}}
            custom |= {'apiVersion': 'v1', 'kind': 'ConfigMap'}
            await plane.admin.patch(
                CONFIGMAPS, 'coredns-custom', custom, 'kube-system', kind='apply', field_manager='t'
            )
            await asyncio.sleep(5)

        status = {'addresses': [{'type': 'InternalIP', 'address': '10.244.0.1'}]}
        await plane.admin.create(NODES, {'metadata': {'name': 'n'}, 'status': status})
        names, settings = agent()
        running = plane.start(settings.run())
        await write('rewrite name a.test n')
        await write('rewrite name a.test web.ns.svc.cluster.local\nacl')
        [event] = (await plane.admin.list(EVENTS, 'kube-system')).items
        assert (event['reason'], event['involvedObject']['name']) == ('InvalidCorefile', 'coredns-custom')
        assert "a.override, line 2: 'acl'" in event['message']
        assert outcome(names, 'a.test') == '10.244.0.1'

        await stop(running)
        names, settings = agent()
        assert outcome(names, 'a.test') == '10.244.0.1'
        plane.start(settings.run())
        await asyncio.sleep(5)
        assert outcome(names, 'a.test') == '10.244.0.1'
        await plane.admin.delete(CONFIGMAPS, 'coredns-custom', 'kube-system')
        await asyncio.sleep(5)
        assert outcome(names, 'a.test') == f'a.test at {MACHINE}'
        for key, verb in (('kube-system/coredns', 'watch'), ('kube-system/coredns', 'update'), ('a/coredns', 'get')):
            asked = dict(zip(('namespace', 'name'), key.split('/'), strict=True), resource='configmaps', verb=verb)
            spec = {'user': 'system:node:n', 'groups': ['system:nodes'], 'resourceAttributes': asked}
            assert (await client.create(REVIEWS, {'spec': spec}))['status']['allowed'] == (verb == 'watch')

    run_virtually(scenario)
