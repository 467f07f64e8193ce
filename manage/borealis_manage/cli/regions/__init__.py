"""`borealis global`: the commands, their options, and the view of the regions."""
