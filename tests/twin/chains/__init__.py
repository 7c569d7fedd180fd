"""The twin of the chains: generated cases of authentication, authorization and admission on both API servers."""
