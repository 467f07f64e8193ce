/* The statement hook. It asks the agent before statements that replicas re-execute, and reports audited statements.
   Any other statement costs one table lookup and a search for an optimizer hint. */
#ifndef BOREALIS_STATEMENTS_H
#define BOREALIS_STATEMENTS_H
#include "mysqld.h"

/* Statements of clients that have failed with LOCK_TIMEOUT. mysqld has a counter only for row locks. */
extern _Atomic unsigned long long lock_timeouts;

void configure_statements(void);
int on_statement(struct thread *, const struct statement_event *);
#endif
