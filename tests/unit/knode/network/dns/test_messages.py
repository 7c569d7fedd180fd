"""Our frames of DNS messages, beside dnspython's."""

import random

import dns.edns
import dns.exception
import dns.flags
import dns.message
import dns.name
import dns.rcode
import pytest

from knode.network.dns import messages, wire
from knode.network.dns.zone import Answer, Record

SOA = Record('cluster.local', 'SOA', 'ns.cluster.local. hostmaster.cluster.local. 1 2 3 4 5')
QUESTION = b'\1a\0\0\1\0\1'
OPT = b'\0\0\x29\x10\0\0\0\0\0\0\0'


def header(*counts):
    return b'id\1\0' + b''.join(count.to_bytes(2) for count in counts)


def test_a_query_is_read_and_echoed_as_dnspython_does_it():
    rng = random.Random(1)
    for _ in range(200):
        name = dns.name.Name([*(rng.randbytes(rng.randint(1, 9)) for _ in range(rng.randint(0, 4))), b''])
        edns = rng.choice([{}, {'payload': 1232}, {'payload': 700, 'options': [dns.edns.GenericOption(99, b'x')]}])
        asked = dns.message.make_query(name, rng.choice([1, 28, 33, 999]), flags=rng.choice([0, dns.flags.RD]), **edns)
        query = messages.parse(asked.to_wire())
        assert query.name == name.to_text().lower().removesuffix('.')
        assert query.bytes_max == edns.get('payload', 512)
        expected = dns.message.make_response(asked, recursion_available=True)
        expected.set_rcode(2)
        assert messages.failure(query.request) == expected.to_wire()


@pytest.mark.parametrize(
    'data',
    [
        header(1, 0, 0, 0) + QUESTION[:-1],
        header(1, 0, 0, 0) + QUESTION + b'junk',
        header(1, 0, 0, 0) + b'\xc0\x0c\0\1\0\1',
        header(1, 0, 0, 0) + b'\x40' + b'a' * 64 + QUESTION,
        header(1, 0, 0, 0) + b'\1a' * 125 + b'\2aa' + QUESTION,
        header(1, 0, 0, 2) + QUESTION + OPT + OPT,
        header(1, 1, 0, 0) + QUESTION + OPT,
        header(1, 0, 0, 1) + QUESTION + b'\1a' + OPT,
        header(1, 0, 0, 1) + QUESTION + OPT[:-1] + b'\x09',
        header(65535, 65535, 0, 0) + QUESTION,
    ],
    ids=range(10),
)
def test_what_dnspython_calls_malformed_gets_no_answer(data):
    with pytest.raises(dns.exception.DNSException):
        dns.message.from_wire(data)
    assert messages.parse(data) is None


def test_the_longest_name_is_read():
    assert len(messages.parse(header(1, 0, 0, 0) + b'\1a' * 126 + QUESTION).name) == 253


def test_names_stay_right_beyond_the_reach_of_pointers():
    hosts = [f'pod-{n}.web.ns.svc.cluster.local' for n in range(450)]
    name = 'web.ns.svc.cluster.local'
    records = tuple(Record(name, 'SRV', f'0 1 80 {host}.') for host in hosts)
    extra = tuple(Record(host, kind, ip) for host in hosts for kind, ip in (('A', '10.0.0.1'), ('AAAA', 'fd00::1')))
    query = messages.parse(dns.message.make_query(name.upper(), 'SRV').to_wire())
    data = messages.build(query, Answer(records=records, extra=extra), SOA, 65_535)
    found = dns.message.from_wire(data, one_rr_per_rrset=True)
    assert [rrset.to_text().lower() for rrset in (*found.answer, *found.additional)] == [
        f'{record.name}. 5 IN {record.type} {record.data}'.lower() for record in (*records, *extra)
    ]


@pytest.mark.parametrize(
    ('size', 'is_kept'), [(100, True), (messages.UDP_BYTES, True), (messages.UDP_BYTES + 1, False)]
)
def test_a_repeated_query_is_parsed_once_unless_it_is_too_long_to_keep(size, is_kept):
    def padded(count):
        return dns.message.make_query('a', 'A', id=1, options=[dns.edns.GenericOption(99, bytes(count))]).to_wire()

    data = padded(size - len(padded(0)))
    first = messages.parse(data)
    assert (len(data), first.name) == (size, 'a')
    assert (messages.parse(data) is first) == is_kept


def test_a_label_may_have_63_bytes():
    assert messages.parse(header(1, 0, 0, 0) + b'\x3f' + b'b' * 63 + QUESTION).name == 'b' * 63 + '.a'


def test_a_record_with_a_compressed_name_is_skipped_and_only_edns_sets_the_size():
    record = b'\xc0\x0c\0\1\x08\0\0\0\0\0\0\4\1\2\3\4'
    assert messages.parse(header(1, 0, 0, 1) + QUESTION + record).bytes_max == 512
    assert messages.parse(header(1, 1, 0, 1) + QUESTION + record + OPT).bytes_max == 4096


def test_a_response_is_truncated_only_if_it_exceeds_the_limit():
    query = messages.parse(header(1, 0, 0, 0) + QUESTION)
    answer = Answer(records=(Record('a', 'A', '10.0.0.1'), Record('a', 'A', '10.0.0.2')))
    whole = messages.build(query, answer, SOA, 512)
    assert messages.build(query, answer, SOA, len(whole)) == whole
    cut = messages.answer_in(messages.build(query, answer, SOA, len(whole) - 1))
    assert (cut.records, cut.is_truncated) == (answer.records[:1], True)


def test_an_overlong_response_of_another_server_that_cannot_be_read_becomes_a_failure():
    asked = dns.message.make_query('a', 'A')
    found = dns.message.from_wire(messages.fitted(messages.parse(asked.to_wire()), b'\xff' * 513, 512))
    assert asked.is_response(found)
    assert found.rcode() == dns.rcode.SERVFAIL


def test_a_record_that_is_too_long_to_keep_is_encoded_whole():
    record = Record('a', 'TXT', f'"{"x" * 200}" "{"y" * 200}"')
    data = messages.build(messages.parse(header(1, 0, 0, 0) + QUESTION), Answer(records=(record,)), SOA, 512)
    assert messages.answer_in(data).records == (record,)


@pytest.mark.parametrize('second', [QUESTION, b'\xc0\x0c\0\1\0\1'], ids=['whole', 'compressed'])
def test_a_query_with_two_questions_is_a_format_error(second):
    assert messages.code(messages.parse(header(2, 0, 0, 0) + QUESTION + second)) == 'FORMERR'


def test_a_record_with_a_whole_name_is_skipped():
    record = b'\3key\0\0\1\0\1\0\0\0\0\0\4\1\2\3\4'
    assert messages.parse(header(1, 0, 0, 2) + QUESTION + record + OPT).bytes_max == 4096


def test_a_client_without_edns_gets_no_edns_record():
    assert dns.message.from_wire(messages.failure(messages.parse(header(1, 0, 0, 0) + QUESTION).request)).edns == -1


def test_an_answer_that_another_server_has_truncated_stays_truncated():
    answer = Answer(records=(Record('a', 'A', '10.0.0.1'),), is_truncated=True)
    assert messages.answer_in(messages.build(messages.parse(header(1, 0, 0, 0) + QUESTION), answer, SOA, 512)) == answer


@pytest.mark.parametrize(
    ('count', 'is_kept'), [(messages.RECORDS_KEPT_MAX, True), (messages.RECORDS_KEPT_MAX + 1, False)]
)
def test_a_repeated_response_is_encoded_once_unless_it_has_too_many_records_to_keep(count, is_kept):
    query = messages.parse(header(1, 0, 0, 0) + QUESTION)
    answer = Answer(records=tuple(Record('a', 'A', f'10.0.0.{n}') for n in range(count)))
    first, second = (messages.build(query, answer, SOA, 512) for _ in range(2))
    assert (first == second, first is second) == (True, is_kept)


@pytest.mark.parametrize('offset', [0x3FFF, 0x4000])
def test_a_pointer_leads_only_to_a_name_within_its_reach(offset):
    request = wire.read(header(1, 0, 0, 0) + QUESTION)
    size = offset - len(header(1, 0, 0, 0) + QUESTION + wire.ROOT) - wire.RECORD.size
    filler = wire.ROOT, wire.RECORD.pack(65_280, 1, 0, size) + bytes(size)
    record = b'\4late\0', wire.RECORD.pack(1, 1, 0, 4) + bytes(4)
    data = wire.response(request, 0x8000, [[filler, record, record]], 65_535)
    assert data.count(b'late') == (1 if offset == 0x3FFF else 2)
    assert [str(rrset.name) for rrset in dns.message.from_wire(data).answer] == ['.', 'late.']
