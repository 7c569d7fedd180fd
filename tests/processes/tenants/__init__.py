"""A tenant with `edit` tries every row of the table in docs/operate/security.md."""
