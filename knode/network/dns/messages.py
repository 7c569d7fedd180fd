"""Decodes DNS queries and encodes responses. Imports dnspython, so import this module at the first query."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

import dns.exception
import dns.flags
import dns.message
import dns.opcode
import dns.rcode
import dns.rdataclass
import dns.rdatatype
import dns.rrset

from knode.network.dns.zone import TTL_S, Answer, Record

UDP_BYTES = 512
"""The size limit of a UDP answer to a client that states no limit."""
UDP_BYTES_MAX = 4096
"""The largest answer by UDP, whatever the client offers. A longer one is truncated, so that the client uses TCP."""
TCP_BYTES_MAX = 65_535
RECORD_BYTES_MIN = 14
TRANSFERS = (dns.rdatatype.AXFR, dns.rdatatype.IXFR)
"""The query types of zone transfers. They are not forwarded: the machine's server may grant them to localhost."""


@dataclass(frozen=True, slots=True)
class Query:
    message: dns.message.Message
    name: str
    """The queried name in lower case, without the trailing dot."""
    type: str

    @property
    def bytes_max(self) -> int:
        """The most bytes that a UDP answer to this query may have."""
        return min(max(self.message.payload or 0, UDP_BYTES), UDP_BYTES_MAX)


def parse(data: bytes) -> Query | bytes | None:
    """Parse a query. Returns an error response for an unsupported one, and None for data that gets no answer."""
    try:
        message = dns.message.from_wire(data)
    except dns.exception.DNSException:
        return None
    if message.flags & dns.flags.QR:
        return None
    if message.opcode() != dns.opcode.QUERY:
        return failure(message, dns.rcode.NOTIMP)
    if len(message.question) != 1:
        return failure(message, dns.rcode.FORMERR)
    question = message.question[0]
    if question.rdclass != dns.rdataclass.IN or question.rdtype in TRANSFERS:
        return failure(message, dns.rcode.REFUSED)
    name = question.name.to_text(omit_final_dot=True).lower()
    return Query(message, '' if name == '.' else name, dns.rdatatype.to_text(question.rdtype))


def failure(message: dns.message.Message, code: dns.rcode.Rcode = dns.rcode.SERVFAIL) -> bytes:
    response = _response(message)
    response.set_rcode(code)
    return response.to_wire()


def build(query: Query, answer: Answer, authority: Record, bytes_max: int) -> bytes:
    """Encode a response. If it exceeds `bytes_max`, it has the flag TC and the first records that fit."""
    response = _response(query.message)
    response.flags |= dns.flags.AA | (dns.flags.TC if answer.is_truncated else 0)
    response.set_rcode(dns.rcode.from_text(answer.code))
    too_many = bytes_max // RECORD_BYTES_MIN + 1  # encoding the rest would be wasted
    response.answer = _sets(answer.records[:too_many])
    response.additional = _sets(answer.extra[: too_many - len(response.answer)])
    response.authority = [] if answer.records else _sets([authority])
    return _wire(response, bytes_max)


def fitted(query: Query, data: bytes, bytes_max: int) -> bytes:
    """Another server's response, compressed and truncated if that server has ignored the client's limit."""
    if len(data) <= bytes_max:
        return data
    try:
        found = dns.message.from_wire(data, one_rr_per_rrset=True)
    except dns.exception.DNSException:
        return failure(query.message)
    response = _response(query.message)
    response.flags = found.flags
    response.sections[1:] = found.sections[1:]
    return _wire(response, bytes_max)


def _response(query: dns.message.Message) -> dns.message.Message:
    """An empty response. It gets no padding, which could exceed the client's limit."""
    return dns.message.make_response(query, recursion_available=True, pad=0)


def _sets(records: Sequence[Record]) -> list[dns.rrset.RRset]:
    """One set for each record, because dnspython truncates only between sets."""
    return [dns.rrset.from_text(f'{record.name}.', TTL_S, 'IN', record.type, record.data) for record in records]


def _wire(response: dns.message.Message, bytes_max: int) -> bytes:
    try:
        return response.to_wire(max_size=bytes_max)
    except dns.exception.TooBig:
        response.flags |= dns.flags.TC  # as in CoreDNS, also if only additional records are lost
        return response.to_wire(max_size=bytes_max, prefer_truncation=True)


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
    return dns.rcode.to_text(dns.rcode.Rcode(data[3] & 0x0F))
