/* The library's side of the proof that internals.c reads the right memory.

   The agent names one of its own sessions as the *witness*. That process writes into a shared table what it finds in
   PostgreSQL's memory. The agent compares it with what PostgreSQL reports by SQL (postgres/writer_rules.py). */
#ifndef BOREALIS_LAYOUT_PROOF_H
#define BOREALIS_LAYOUT_PROOF_H
#include "preload.h"

#pragma GCC visibility push(hidden)
int has_volume(void); /* whether this server is the writer, or may become it */
int layout_proven(void);
int proof_pending(void); /* whether this server may become a writer, and the layout is not proven yet */
/* Call it before a write to PostgreSQL's log. Return whether this is the witness, and its commit waits for the volume. */
int witness_wait(void);
/* Call it after a commit with synchronous_commit = local. Return whether this is the witness. */
int witness_local_commit(uint64_t end);
/* Call it before each `send`. At the end of a reply, the witness records its socket and the confirmed LSNs. */
void witness_answer(const void *data, size_t size, int fd);
#pragma GCC visibility pop
#endif
