"""The rules of a Corefile at their limits, and the rules that a restarted agent begins with."""

from unittest import mock

import pytest

from kcore.statefile import write_state
from knode.network.dns import settings
from knode.network.dns.corefile import parse
from knode.network.dns.names import FAILED, Names
from knode.network.dns.pitfalls import pitfalls
from knode.network.dns.rewrites import Revert, by_suffix, is_name
from knode.network.dns.zone import NO_DATA, Answer, Record, Zone, ZoneSources
from knode.node.config import NodeConfig


def names_with(rules=''):
    sources = ZoneSources(lambda key: None, lambda ip: (), lambda key: (), lambda ip: (), lambda name: True)
    names = Names(Zone(sources, 'cluster.local', '10.96.0.10'))
    names.blocks = parse({'a.override': rules})
    return names


@pytest.mark.parametrize(('size', 'is_valid'), [(253, True), (254, False)])
def test_a_name_has_at_most_253_characters(size, is_valid):
    assert is_name(('a.' * 126).ljust(size, 'b')) is is_valid


@pytest.mark.parametrize(('label', 'is_changed'), [('b' * 63, True), ('b' * 64, False)])
def test_an_answer_keeps_its_name_if_the_new_one_could_not_be_encoded(label, is_changed):
    found = Revert(by_suffix('old.', f'{label}.')).apply(Record('a.old', 'CNAME', 'c.old.'))
    ending = label if is_changed else 'old'
    assert found == Record(f'a.{ending}', 'CNAME', f'c.{ending}.')


def test_a_rewrite_to_an_invalid_name_fails_even_if_a_later_rule_would_mend_it():
    names = names_with('rewrite continue name suffix .one xx.two\nrewrite name suffix xx.two .three')
    assert names.answer(f'{"a" * 61}.one', 'A').alias == f'{"a" * 61}.three'
    assert names.answer(f'{"a" * 62}.one', 'A') == FAILED


def test_a_reverse_name_of_hosts_has_only_pointers_and_none_to_the_root():
    names = names_with('hosts {\n 10.1.2.3 one.test .\n fallthrough\n}')
    reverse = '3.2.1.10.in-addr.arpa'
    assert names.answer(reverse, 'PTR').records == (Record(reverse, 'PTR', 'one.test.'),)
    assert names.answer(reverse, 'A') == NO_DATA


@pytest.mark.parametrize(
    ('root', 'is_warned'),
    [('', True), ('. {\n forward . /etc/resolv.conf\n}', False), ('. {\n kubernetes cluster.local\n}', False)],
)
def test_a_corefile_whose_root_zone_serves_nothing_gets_a_warning(root, is_warned):
    found = [*pitfalls(parse({'Corefile': f'cluster.local {{\n kubernetes\n}}\n{root}'}))]
    assert ['no block of the zone . forwards other names' in text for text in found] == [True] * is_warned


@pytest.mark.parametrize(
    ('version', 'rules', 'known'),
    [
        (settings.VERSION, 'hosts {\n 10.1.1.1 one.test\n fallthrough\n}', ['node-1', 'one.test']),
        (settings.VERSION, 'no-such-plugin', ['node-1']),
        (settings.VERSION + 1, 'hosts {\n 10.1.1.1 one.test\n fallthrough\n}', []),
    ],
    ids=['good', 'rules that are refused now', 'another format'],
)
async def test_an_agent_begins_with_those_saved_names_that_it_understands(env, tmp_path, version, rules, known):
    saved = {'version': version, 'files': {'a.override': rules}, 'nodes': {'node-1': '10.1.1.2'}}
    write_state(env.disk, tmp_path / settings.FILE, saved)
    names = names_with()
    settings.DnsSettings(NodeConfig(name='n', kubeconfig='/dev/null', data_dir=tmp_path), mock.Mock(env=env), names)
    assert [name for name in ('node-1', 'one.test') if names.answer(name, 'A')] == known


@pytest.mark.parametrize(
    ('how', 'name', 'asked'),
    [
        ('prefix', 'old.a.old.test', 'new.a.old.test'),
        ('prefix', 'a.old.test', None),
        ('substring', 'old.a.old.test', 'new.a.new.test'),
        ('substring', 'a.test', None),
    ],
)
def test_a_prefix_is_replaced_at_the_start_and_a_substring_everywhere(how, name, asked):
    assert names_with(f'rewrite name {how} old. new.').answer(name, 'A') == (asked and Answer(alias=asked))


@pytest.mark.parametrize(
    ('clause', 'restored'),
    [
        ('', ('a.new', 'b.new.')),
        ('answer auto', ('a.old', 'b.old.')),
        (r'answer name (.*)\.new {1}.old', ('a.old', 'b.new.')),
        (r'answer value (.*)\.new {1}.old', ('a.new', 'b.old.')),
    ],
)
def test_an_answer_clause_changes_the_names_of_records_or_their_values_or_both(clause, restored):
    names = names_with(f'rewrite name suffix .old .new {clause}')
    [record] = names.restored('a.old', Answer(records=(Record('a.new', 'CNAME', 'b.new.'),))).records
    assert (record.name, record.data) == restored


@pytest.mark.parametrize(
    ('listed', 'zones'),
    [('cluster.local', {'cluster.local', 'own.test', 'clusterset.local'}), ('in-addr.arpa', {'in-addr.arpa'})],
)
def test_the_usual_domain_in_a_corefile_stands_for_the_clusters_own_and_the_cluster_sets(listed, zones):
    blocks = parse({'Corefile': f'. {{\n kubernetes {listed}\n}}'}, domain='own.test')
    assert set(blocks[''].cluster_zones) == zones


@pytest.mark.parametrize(('mode', 'asked'), [('', 'two.test'), ('stop', 'two.test'), ('continue', 'three.test')])
def test_the_first_rule_that_matches_is_the_last_unless_it_says_continue(mode, asked):
    rules = f'rewrite name substring no. none.\nrewrite {mode} name one.test two.test\nrewrite name two.test three.test'
    assert names_with(rules).answer('one.test', 'A').alias == asked


def test_the_additional_records_get_their_names_back_too():
    names = names_with('rewrite name suffix .old .new answer auto')
    found = names.restored('a.old', Answer(extra=(Record('b.new', 'A', '10.0.0.1'),)))
    assert found.extra == (Record('b.old', 'A', '10.0.0.1'),)


def test_the_block_with_the_longest_zone_of_the_services_must_answer_them():
    corefile = '. {\n kubernetes\n}\nlocal {\n forward . 10.0.0.1\n}\ncluster.local {\n kubernetes\n}'
    assert [*pitfalls(parse({'Corefile': corefile}))] == []


@pytest.mark.parametrize('later', ['forward . 10.0.0.1', ''])
def test_hosts_without_fallthrough_gets_a_warning_if_it_hides_a_forward(later):
    found = pitfalls(parse({'a.server': f'test {{\n hosts {{\n 10.1.1.1 one.test\n }}\n {later}\n}}'}))
    assert ['hosts fails the names that it lacks;' in text for text in found] == ([True] if later else [])
