"""Access for applications: endpoints, the master user and extensions, certificates, the NetworkPolicy.

`assess_access` evaluates these once per reconcile pass. The actions and status conditions are planned from its result.
"""
