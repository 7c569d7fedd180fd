"""NetworkPolicies on one node: `plan` resolves them to addresses and ports, `enforcer` keeps them in force."""
