"""Reads a page image's file tree, the index of its files and their pages, and builds the next image's tree from it.

Page image formats 1 and 2 are both supported.
"""
