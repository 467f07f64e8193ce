"""MySQL's clients, and the suites of go-sql-driver, SQLAlchemy and Django, as the master user of a cluster.

    verdicts > suites | plain | copies | refusals | apps > clients | downloads

`guests` has the files that run among the downloads, and import nothing of Borealis.
"""
