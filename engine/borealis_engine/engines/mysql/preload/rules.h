/* The table that mysqld shares with its agent (borealis_engine/engines/mysql/rules.py). */
#ifndef BOREALIS_RULES_H
#define BOREALIS_RULES_H

#include "preload.h"

#include <limits.h>

#define SOCKET_PATH_SIZE 108
#define TEMPORARY "#tmp" /* in the data directory, which is mysqld's working directory */
#define BINLOG "/binlog." /* in the path of each of its files */

struct rules {
  char magic[16];
  uint64_t users;   /* processes that have loaded the library */
  uint64_t replica; /* 1: the server replays commits that are already durable, so they do not wait at the gate */
  uint64_t writing; /* number of calls in progress that change a file */
  uint64_t released;    /* groups of commits that early_release.c has taken over */
  uint64_t confirmed;   /* those of them that are durable */
  uint64_t holds_locks; /* from the agent; 1: each group waits at the gate */
  char gate[SOCKET_PATH_SIZE], files[SOCKET_PATH_SIZE]; /* the agent's sockets */
};

#pragma GCC visibility push(hidden)
extern struct rules *rules; /* NULL in a server that never has clients: one that creates a database, or a trial */
/* Return a connection to one of the agent's sockets, or -1. */
int connect_agent(const char path[SOCKET_PATH_SIZE]);
/* Return whether the name of a function on the stack contains any string of the NULL-terminated list `callers`. */
int is_called_by(const char *const *callers);
[[noreturn]] void end_server(const char *reason);
#pragma GCC visibility pop

#endif
