"""Finds the parts of a valid Corefile that do not do what they seem to, here as in CoreDNS. Pure."""

from collections.abc import Iterator, Mapping

from kcore.contracts.clusterdns import CLUSTER_DOMAIN
from knode.network.dns.corefile import COREFILE, Block, is_within


def pitfalls(blocks: Mapping[str, Block], domain: str = CLUSTER_DOMAIN) -> Iterator[str]:
    """A sentence for each, with its place and its remedy. blocks: the result of `parse`."""
    if not blocks[''].forwards and not blocks[''].cluster_zones:
        yield f'{COREFILE}: no block of the zone . forwards other names; add `forward . /etc/resolv.conf` to one'
    services = f'svc.{domain}'
    of_services = blocks[max((zone for zone in blocks if is_within(services, [zone])), key=len)]
    for block in {id(block): block for block in blocks.values()}.values():
        targets = (rule.written[2].lower().removesuffix('.') for rule in block.rewrites)
        asked = (*block.zones, *targets, *([services] if block is of_services else ()))
        if any(is_within(name, [services]) and not is_within(name, block.cluster_zones) for name in asked):
            place = block.directives[0].file if block.directives else COREFILE
            zones = ' '.join(f'{zone}.' for zone in block.zones)
            yield f"{place}: the block of {zones} does not answer the cluster's names; add `kubernetes {domain}` to it"
        yield from _of_hosts(block, services)
        yield from _of_rewrites(block)


def _of_hosts(block: Block, services: str) -> Iterator[str]:
    scope = block.hosts_scope
    if scope is None:
        return
    line = next(line for line in block.directives if line.words[0] == 'hosts')
    has_later_plugins = block.forwards or block.cluster_zones
    if has_later_plugins and not all(is_within(zone, scope.fallthrough) for zone in scope.zones):
        is_fatal = is_within(services, scope.zones) and not is_within(services, scope.fallthrough)
        which = ", also the cluster's own" if is_fatal else ''
        yield str(line.error(f'hosts fails the names that it lacks{which}; write `fallthrough` after its entries'))
    if block.outside_hosts:
        yield str(line.error(f'hosts ignores {block.outside_hosts[0]}, which is outside its zones; add the zone'))


def _of_rewrites(block: Block) -> Iterator[str]:
    lines = (line for line in block.directives if line.words[0] == 'rewrite')
    for line, rule in zip(lines, block.rewrites, strict=True):
        how, old, new = rule.written
        if how in {'prefix', 'substring'} and not (old.endswith('.') and new.endswith('.')):
            why = f'a {how} ends with a whole label; end both names with a dot, or use `regex` for a part of a label'
            yield str(line.error(why))
        if not rule.is_automatic and not any(revert.of_name for revert in rule.reverts):
            yield str(line.error('the answer has the rewritten name, so glibc ignores it; add `answer auto`'))
