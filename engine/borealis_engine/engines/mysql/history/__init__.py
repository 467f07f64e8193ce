"""Serves past binlog files to external consumers, from the log that `spec.binlogRetention` keeps on the volume.

    files > cuts

In this diagram, a module may import only those to its right. See docs/design/mysql.md#binlog-files.
"""
