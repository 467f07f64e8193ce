"""Decisions: facts in, actions out. Pure functions: time and entropy come in as facts.

`cluster.assessment.assess` judges everything about a cluster once. Each package then gives steps, conditions
and events from its own part of the assessment:

cluster > regions | rollout > access > instances > storage > lifecycle

A decision has a reason, which becomes the message of a condition or an event.
"""
