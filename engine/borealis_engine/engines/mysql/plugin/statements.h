/* The statement hook. It asks the agent before statements that replicas re-execute, and reports audited statements.
   Any other statement costs one table lookup and a search for an optimizer hint. */
#ifndef BOREALIS_STATEMENTS_H
#define BOREALIS_STATEMENTS_H
#include "mysqld.h"

/* Transactions and statements of clients. mysqld's own counters omit most timeouts, and include replay and the agent. */
extern _Atomic unsigned long long successes, timeouts;

void configure_statements(void);
int on_statement(struct thread *, const struct statement_event *);
int on_table(struct thread *, const struct table_event *);
#endif
