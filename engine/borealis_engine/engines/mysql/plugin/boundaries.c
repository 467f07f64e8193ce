#include "boundaries.h"

#include <string.h>
#include <sys/socket.h>

#include "words.h"

int borealis_must_close(int fd) __attribute__((weak, visibility("default"))); /* of the preloaded library */

static thread_local bool closes_at_statement; /* the present command is a query, whose text is not known yet */

static bool must_close(struct thread *thread) {
  if (!borealis_must_close || !mysqld_socket || !mysqld_in_transaction || mysqld_in_transaction(thread)) return false;
  int transport = mysqld_transport(thread);
  return (transport == OVER_TCP || transport == OVER_TLS) && borealis_must_close(mysqld_socket(thread));
}

/* The client gets no error packet: every connection pool handles a lost connection, but not all ER_SERVER_SHUTDOWN. */
static int close_session(struct thread *thread) {
  shutdown(mysqld_socket(thread), SHUT_RDWR);
  return 1;
}

/* A pool sends these when a connection is returned. An error there could make the application repeat a commit. */
static bool resets_session(struct text query) {
  if (!query.size || memchr(query.bytes, '(', query.size)) return false;
  if (take_word(&query, "rollback") || take_word(&query, "commit")) return is_blank(query);
  if (!take_word(&query, "set")) return false;
  return take_word(&query, "autocommit") || (take_word(&query, "session") && take_word(&query, "transaction"));
}

int close_before_command(struct thread *thread, const struct command_event *event) {
  bool is_due = event->step == COMMAND_BEGINS && must_close(thread);
  closes_at_statement = is_due && event->command == QUERY_COMMAND;
  return is_due && !closes_at_statement && close_session(thread);
}

int close_before_statement(struct thread *thread, const struct statement_event *event) {
  return closes_at_statement && event->step == BEGINS && !resets_session(event->query) && close_session(thread);
}
