"""The optional parts of the kernel that packet rules use: which ones are missing, and what replaces them.

The kernel reports a missing part as ENOENT, without its name. So after a refusal each one is tried alone.
Source of the names: net/netfilter/Kconfig. WSL2's kernel lacks NFT_SOCKET (arch/x86/configs/config-wsl).
"""

from collections.abc import Sequence
from dataclasses import dataclass

from kcore.ip import IPV4, IPV6, Family
from knode.network.netns import nft
from knode.network.netns.netlink import Netlink

TABLE = CHAIN = 'trial'
NF_TABLES = 'CONFIG_NF_TABLES'
SOCKET = 'CONFIG_NFT_SOCKET'
FIB = 'CONFIG_NFT_FIB_IPV4'


@dataclass(frozen=True, slots=True)
class Features:
    """The optional parts of netfilter that this kernel lacks, and the matches that work without them."""

    missing: frozenset[str] = frozenset()
    """The build options of the parts that the kernel has refused."""

    def to_socket(self) -> bytes:
        """Matches packets for a socket that is bound to exactly their destination, not to a wildcard address."""
        return nft.to_socket(iptables=SOCKET in self.missing)

    def to_local(self) -> bytes:
        """Matches packets whose destination is an address of this namespace."""
        return nft.to_local(iptables=FIB in self.missing)

    def explain(self, error: OSError) -> str:
        return f'the kernel lacks {", ".join(sorted(self.missing))}' if self.missing else str(error)


def examine(netlink: Netlink, families: Sequence[Family] = (IPV4,)) -> Features:
    """Find the parts of netfilter that the kernel lacks. netlink: a NETLINK_NETFILTER socket of our own namespace."""

    def works(expression: bytes, kind: str = 'filter', family: Family = IPV4) -> bool:
        table = nft.Table(family, TABLE)
        chain = nft.base_chain(table, CHAIN, nft.Hook.PREROUTING, 0, kind)
        try:
            nft.commit(netlink, nft.table(table), chain, nft.rule(table, CHAIN, expression), nft.no_table(table))
        except OSError:
            return False
        return True

    if not works(nft.accept()):
        return Features(frozenset({NF_TABLES}))
    found = {
        SOCKET: works(nft.to_socket()),
        FIB: works(nft.to_local()),
        'CONFIG_NFT_COMPAT with CONFIG_NETFILTER_XT_TARGET_NFQUEUE': works(nft.queue(1)),
        'CONFIG_NFT_TPROXY': works(nft.protocol(6) + nft.tproxy(IPV4, 1)),
        'CONFIG_NFT_CT': works(nft.tracked()),
        'CONFIG_NFT_NUMGEN': works(nft.one_in(2)),
        'CONFIG_NFT_NAT': works(nft.dnat('127.0.0.1', 1), 'nat'),
    }
    found['CONFIG_NETFILTER_XT_MATCH_SOCKET'] = found[SOCKET] or works(nft.to_socket(iptables=True))
    found['CONFIG_NETFILTER_XT_MATCH_ADDRTYPE'] = found[FIB] or works(nft.to_local(iptables=True))
    if IPV6 in families:
        found['CONFIG_NF_TABLES_IPV6'] = works(nft.accept(), family=IPV6)
        found['CONFIG_NFT_FIB_IPV6'] = works(nft.from_wrong_link(), family=IPV6)
    return Features(frozenset(name for name, present in found.items() if not present))
