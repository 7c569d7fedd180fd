"""Decodes DNS queries and encodes responses. Imports dnspython, so import this module at the first query."""

from collections.abc import Iterable, Iterator
from functools import lru_cache
from typing import NamedTuple

import dns.exception
import dns.flags
import dns.message
import dns.name
import dns.opcode
import dns.rcode
import dns.rdata
import dns.rdataclass
import dns.rdatatype

from kcore.ip import ip_address
from knode.network.dns import wire
from knode.network.dns.zone import ADDRESS_TYPES, TTL_S, Answer, Record

UDP_BYTES = 512
"""The size limit of a UDP answer to a client that states no limit."""
UDP_BYTES_MAX = 4096
"""The largest answer by UDP, whatever the client offers. A longer one is truncated, so that the client uses TCP."""
TCP_BYTES_MAX = 65_535
TRANSFERS = (dns.rdatatype.AXFR, dns.rdatatype.IXFR)
"""The query types of zone transfers. They are not forwarded: the machine's server may grant them to localhost."""
CACHED_MAX = 8192
"""The most names, and data of records, whose encodings are kept."""
CACHED_CHARS_MAX = 300
"""Longer data of a record are encoded each time."""
MESSAGES_KEPT = 1_024
"""The most queries, and responses, that are kept for the next client that asks the same."""
RECORDS_KEPT_MAX = 8
"""A response with more records is encoded each time. Its addresses seldom have the same order twice."""
_RESPONSE = int(dns.flags.QR | dns.flags.RA)
_AUTHORITATIVE = int(dns.flags.AA)
_IS_RESPONSE = int(dns.flags.QR)
_OPCODE = 0x7800
_ECHOED = _OPCODE | int(dns.flags.RD)
_IN_TEXT = [dns.name.Name([bytes([byte])]).to_text().lower() for byte in range(256)]
"""How each byte of a label is written in a name in lower case."""


class Query(NamedTuple):
    request: wire.Request
    name: str
    """The queried name in lower case, without the trailing dot."""
    type: str

    @property
    def bytes_max(self) -> int:
        """The most bytes that a UDP answer to this query may have."""
        return min(max(self.request.udp_bytes or 0, UDP_BYTES), UDP_BYTES_MAX)


def parse(data: bytes) -> Query | bytes | None:
    """Parse a query. Returns an error response for an unsupported one, and None for data that gets no answer."""
    return (_cached_parse if len(data) <= UDP_BYTES else _parse)(data)


def _parse(data: bytes) -> Query | bytes | None:
    request = wire.read(data)
    if request is None or request.flags & _IS_RESPONSE:
        return None
    if request.flags & _OPCODE:
        return failure(request, dns.rcode.NOTIMP)
    if not request.name:
        return failure(request, dns.rcode.FORMERR)
    if request.class_ != dns.rdataclass.IN or request.type in TRANSFERS:
        return failure(request, dns.rcode.REFUSED)
    name = '.'.join([label.decode('latin-1').translate(_IN_TEXT) for label in wire.labels(request.name)])
    return Query(request, name, _type_text(request.type))


def failure(request: wire.Request, code: int = dns.rcode.SERVFAIL) -> bytes:
    return wire.response(request, _flags(request) | code, (), UDP_BYTES)


def build(query: Query, answer: Answer, authority: Record, bytes_max: int) -> bytes:
    """Encode a response. If it exceeds `bytes_max`, it has the flag TC and the first records that fit."""
    return (_cached_build if len(answer.records) <= RECORDS_KEPT_MAX else _build)(query, answer, authority, bytes_max)


def _build(query: Query, answer: Answer, authority: Record, bytes_max: int) -> bytes:
    flags = _flags(query.request) | _AUTHORITATIVE | _code_number(answer.code)
    if answer.is_truncated:
        flags |= wire.TRUNCATED
    sections = (answer.records, () if answer.records else (authority,), answer.extra)
    return wire.response(query.request, flags, [_encoded(query, records) for records in sections], bytes_max)


def fitted(query: Query, data: bytes, bytes_max: int) -> bytes:
    """Another server's response, compressed and truncated if that server has ignored the client's limit."""
    if len(data) <= bytes_max:
        return data
    try:
        found = dns.message.from_wire(data, one_rr_per_rrset=True)
    except dns.exception.DNSException:
        return failure(query.request)
    sections = [
        [(rrset.name.to_digestable(), _after_name(rdata, rrset.ttl)) for rrset in section for rdata in rrset]
        for section in found.sections[1:]
    ]
    return wire.response(query.request, found.flags, sections, bytes_max)


def _flags(request: wire.Request) -> int:
    return _RESPONSE | (request.flags & _ECHOED)


def _encoded(query: Query, records: Iterable[Record]) -> Iterator[wire.Encoded]:
    for record in records:
        name = query.request.name if record.name == query.name else _name(record.name)
        encode = _cached_data if len(record.data) <= CACHED_CHARS_MAX else _data
        yield name, encode(record.type, record.data)


@lru_cache(CACHED_MAX)
def _name(text: str) -> bytes:
    return dns.name.from_text(f'{text}.').to_digestable()


def _data(kind: str, text: str) -> bytes:
    if kind in ADDRESS_TYPES.values():  # dnspython's reader of zone files would take most of the time for a new name
        packed = ip_address(text).packed
        return wire.RECORD.pack(dns.rdatatype.RdataType[kind], dns.rdataclass.IN, TTL_S, len(packed)) + packed
    return _after_name(dns.rdata.from_text('IN', kind, text), TTL_S)


_cached_parse = lru_cache(MESSAGES_KEPT)(_parse)
_cached_build = lru_cache(MESSAGES_KEPT)(_build)
_cached_data = lru_cache(CACHED_MAX)(_data)
_type_text = lru_cache(CACHED_MAX)(dns.rdatatype.RdataType.to_text)
_code_number = lru_cache(CACHED_MAX)(dns.rcode.from_text)
_CODES = [dns.rcode.to_text(dns.rcode.Rcode.make(number)) for number in range(16)]


def _after_name(rdata: dns.rdata.Rdata, ttl_s: int) -> bytes:
    data = rdata.to_wire() or b''
    return wire.RECORD.pack(rdata.rdtype, rdata.rdclass, ttl_s, len(data)) + data


def question(name: str, kind: str, bytes_max: int = UDP_BYTES) -> bytes:
    """Encode a query of our own, to resolve the target of a CNAME. bytes_max: the limit of an answer by UDP."""
    payload = bytes_max if bytes_max > UDP_BYTES else None  # as the client, use EDNS only for more
    return dns.message.make_query(f'{name}.', kind, payload=payload).to_wire()


def answer_in(data: bytes) -> Answer:
    """The answer in another server's response."""
    try:
        message = dns.message.from_wire(data)
    except dns.exception.DNSException:
        return Answer('SERVFAIL')
    records = tuple(
        Record(rrset.name.to_text(omit_final_dot=True).lower(), dns.rdatatype.to_text(rrset.rdtype), rdata.to_text())
        for rrset in message.answer
        for rdata in rrset
    )
    return Answer(code(data), records, is_truncated=bool(message.flags & dns.flags.TC))


def code(data: bytes) -> str:
    """The response code of an answer, as text."""
    return _CODES[data[3] & 0x0F]
