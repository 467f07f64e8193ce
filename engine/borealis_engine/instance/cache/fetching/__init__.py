"""Pages that are fetched when the server reads them."""
