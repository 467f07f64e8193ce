#include "commits.h"

#include <string.h>

#include "session.h"

/* Of the preloaded library */
void borealis_allow_release(int is_allowed) __attribute__((weak, visibility("default")));
int borealis_guard_answers(int fd) __attribute__((weak, visibility("default")));

enum { NO_SOCKET = -1 };

bool releases_locks_early;

static struct variable *log_bin; /* NULL if this mysqld cannot release locks early */
static thread_local int client = NO_SOCKET; /* the socket of the present command, unless it cannot write to the binlog */
static thread_local int guarded_before;     /* the present statement */

void find_commit_variables(void) {
  if (borealis_allow_release && borealis_guard_answers && mysqld_socket && mysqld_in_transaction)
    log_bin = mysqld_variable("sql_log_bin", strlen("sql_log_bin"));
}

/* These commands commit only through their statements. */
static bool is_ordinary(int command) {
  switch (command) {
  case USE_COMMAND:
  case QUERY_COMMAND:
  case PING_COMMAND:
  case PREPARE_COMMAND:
  case EXECUTE_COMMAND:
  case RESET_STATEMENT_COMMAND:
  case FETCH_COMMAND:
  case RESET_SESSION_COMMAND: return true;
  default: return false;
  }
}

/* The agent must get its answers while the volume is unreachable or full, unless it has written to the binlog. */
static int find_client(struct thread *thread) {
  int transport = mysqld_transport(thread);
  if (transport != OVER_TCP && transport != OVER_TLS && transport != OVER_UNIX_SOCKET) return NO_SOCKET;
  bool is_unlogged = session.of_agent && !*(bool *)mysqld_session_value(log_bin, thread);
  return is_unlogged ? NO_SOCKET : mysqld_socket(thread);
}

void guard_connection(const struct connection_event *event) {
  if (log_bin && event->step == CONNECTING) borealis_guard_answers(NO_SOCKET); /* the thread has served another one */
}

void guard_command(struct thread *thread, const struct command_event *event) {
  if (!log_bin) return;
  bool begins = event->step == COMMAND_BEGINS;
  bool is_users = session.logged_in && !session.of_agent;
  client = begins ? find_client(thread) : NO_SOCKET;
  guarded_before = client;
  if (begins) borealis_guard_answers(is_ordinary(event->command) ? NO_SOCKET : client);
  borealis_allow_release(begins && is_users && is_ordinary(event->command) && releases_locks_early);
}

static bool may_commit(struct thread *thread, unsigned duties) {
  return duties & COMMITS_IF_WRITTEN ? mysqld_has_logged(thread) : !(duties & NEVER_COMMITS);
}

/* In autocommit mode, mysqld reports the end of a statement before its commit. With autocommit off, the first statement
   opens the transaction, so only its end shows that it does not commit. */
void guard_statement(struct thread *thread, const struct statement_event *event, unsigned duties) {
  if (client == NO_SOCKET) return;
  if (event->step & (BEGINS | BEGINS_NESTED)) {
    int before = borealis_guard_answers(client);
    if (!may_commit(thread, duties)) borealis_guard_answers(before);
    if (event->step == BEGINS) guarded_before = before;
  }
  if (event->step != ENDED) return;
  if (duties & COMMITS_UNLESS_OPEN && mysqld_in_transaction(thread)) borealis_guard_answers(guarded_before);
  guarded_before = client; /* a statement that fails early has only an end */
}
