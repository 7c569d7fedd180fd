"""A tenant with `edit` tries every row of the table in docs/security.md."""
