"""`borealis top`: what the database does, as a chart and as rankings."""
