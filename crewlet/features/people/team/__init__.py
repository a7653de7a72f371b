"""The org chart, and changes to the company file from the browser (docs/reference/dashboard.md)."""
