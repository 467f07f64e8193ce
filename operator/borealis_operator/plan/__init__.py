"""Pure planning functions that turn observed facts into actions. Time and randomness are passed in as facts.

`assessment.assess` evaluates the whole cluster once, and `cluster.mode_choice` chooses the mode of the pass, such as
serving or paused. The steps of `cluster.steps` then take actions, conditions and events from one package for each
feature or component. A package may import only those that follow it in this order:

cluster > adoption | serverless | shutdown > assessment > regions | rollout | snapshots > major_upgrade
        > access > instances > storage > lifecycle

A decision has a reason, which becomes the message of a condition or an event.
"""
