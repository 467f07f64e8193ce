"""An hour's notice before an edit of the spec deletes anything (decision 124).

`settings` lists the fields, `notice` decides which of their values are in force, and `report` publishes the rest.
"""
