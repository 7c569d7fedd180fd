"""The cluster's DNS server. It answers for Services and pods from watch caches, and forwards all other queries."""
