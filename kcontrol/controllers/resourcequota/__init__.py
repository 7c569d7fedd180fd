"""ResourceQuota: a namespace's usage against its limits."""
