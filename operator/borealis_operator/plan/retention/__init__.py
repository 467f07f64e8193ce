"""Delay by an hour any edit of the spec that would delete data, so that users can revert it.

`settings` lists the fields, `notice` decides which values are in effect, and `report` publishes the pending changes.

See docs/design/operator.md#the-notice-period.
"""
