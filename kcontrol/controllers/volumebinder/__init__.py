"""Claims and volumes: each bound claim has one volume, each bound volume one claim.

Irreversible: a volume becomes `Released` only if a read finds no claim with the uid of its `claimRef`.
"""
