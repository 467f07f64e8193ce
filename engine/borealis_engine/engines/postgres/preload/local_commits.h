/* Commits with synchronous_commit = local: they release their locks at once, and their acknowledgment waits for the volume. */
#ifndef BOREALIS_LOCAL_COMMITS_H
#define BOREALIS_LOCAL_COMMITS_H
#include "preload.h"

#pragma GCC visibility push(hidden)
void watch_local_commits(void); /* call it once, at the login */
void note_prepared_end(void);   /* call it after COMMIT PREPARED and ROLLBACK PREPARED */
/* Call it before each `send`. Return 0 if a commit is not durable, and this server can no longer make it so. */
int await_local_commits(void);
#pragma GCC visibility pop
#endif
