/* The table that mysqld shares with its agent (borealis_engine/mysql/rules.py). */
#ifndef BOREALIS_RULES_H
#define BOREALIS_RULES_H

#include "preload.h"

#include "agent_request.h"

#define BINLOG "/binlog." /* in the path of each of its files */

struct rules {
  char magic[16];
  uint64_t users;   /* processes that have loaded the library */
  uint64_t replica; /* 1: commits are the volume's own, and need not wait for it */
  uint64_t writing; /* calls under way that change a file */
  char gate[SOCKET_PATH_SIZE], requests[SOCKET_PATH_SIZE]; /* the agent's sockets */
};

#pragma GCC visibility push(hidden)
extern struct rules *rules; /* NULL in a server that never has clients: one that creates a database, or a trial */
void end_server(const char *reason) __attribute__((noreturn));
#pragma GCC visibility pop

#endif
