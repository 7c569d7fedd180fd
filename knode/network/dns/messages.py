"""Decodes DNS queries and encodes responses. Imports dnspython, so import this module at the first query."""

from __future__ import annotations

from collections.abc import Iterable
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
    response = dns.message.make_response(message, recursion_available=True)
    response.set_rcode(code)
    return response.to_wire()


def build(query: Query, answer: Answer, authority: Record, bytes_max: int) -> bytes:
    """Encode a response, truncated beyond `bytes_max`. dnspython shuffles the addresses, which spreads clients."""
    response = dns.message.make_response(query.message, recursion_available=True)
    response.flags |= dns.flags.AA
    response.set_rcode(dns.rcode.from_text(answer.code))
    if len(answer.records) * RECORD_BYTES_MIN > bytes_max:
        response.flags |= dns.flags.TC
    else:
        response.answer = _sets(answer.records)
        response.additional = _sets(answer.extra)
        response.authority = [] if answer.records else _sets([authority])
    return wire(response, bytes_max)


def _sets(records: Iterable[Record]) -> list[dns.rrset.RRset]:
    grouped: dict[tuple[str, str], list[str]] = {}
    for record in records:
        grouped.setdefault((record.name, record.type), []).append(record.data)
    return [dns.rrset.from_text_list(f'{name}.', TTL_S, 'IN', kind, data) for (name, kind), data in grouped.items()]


def wire(response: dns.message.Message, bytes_max: int) -> bytes:
    try:
        return response.to_wire(max_size=bytes_max)
    except dns.exception.TooBig:
        response.flags |= dns.flags.TC
        response.answer.clear()
        response.additional.clear()
        response.authority.clear()
        return response.to_wire(max_size=bytes_max)


def question(name: str, kind: str) -> bytes:
    """Encode a query of our own, to resolve the target of a CNAME."""
    return dns.message.make_query(f'{name}.', kind).to_wire()


def records(data: bytes) -> tuple[Record, ...]:
    """The records in another server's response."""
    try:
        message = dns.message.from_wire(data)
    except dns.exception.DNSException:
        return ()
    return tuple(
        Record(rrset.name.to_text(omit_final_dot=True).lower(), dns.rdatatype.to_text(rrset.rdtype), rdata.to_text())
        for rrset in message.answer
        for rdata in rrset
    )


def code(data: bytes) -> str:
    """The response code of an answer, as text."""
    return dns.rcode.to_text(dns.rcode.Rcode(data[3] & 0x0F))
