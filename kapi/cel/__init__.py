"""The Common Expression Language, as rules of custom resources and admission use it."""
