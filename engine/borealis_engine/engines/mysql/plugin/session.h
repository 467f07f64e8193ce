/* The plugin's state for the connection that the current thread serves. mysqld gives each connection a thread, and
   reuses it for later ones. Threads without a connection run scheduled events, or are internal to mysqld. */
#ifndef BOREALIS_SESSION_H
#define BOREALIS_SESSION_H
#include "channel.h"
#include "server.h"

struct session {
  bool logged_in, of_agent;
  bool has_set_insert_id; /* the variable itself shows no difference between 0 and not being set */
  char role[NAME_SIZE], client[NAME_SIZE];
  char verdict[ANSWER_SIZE]; /* result of the current login's token check: "+" and the ticket, or "-" and the reason */
};
extern thread_local struct session session;

struct record { /* records.py reads it */
  const char *kind;
  unsigned long id;
  int error;
  struct text cut; /* empty if `text` is whole; "reads" if the rest may have a subquery */
  struct text role, database, name, charset, text;
};

bool report_record(const struct record *);
const char *setting(const char *variable); /* from the environment; empty if it is not there */
#endif
