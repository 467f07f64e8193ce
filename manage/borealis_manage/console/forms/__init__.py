"""The actions of the console: a form, then a plan, then the progress."""
