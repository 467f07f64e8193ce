/* Refuses a write for which replicas would compute other generated columns, checks or index entries.

   Row events have no sql_mode, time zone or locale. A replica uses those of the transaction's first row, or of its last
   savepoint. If a later statement or a trigger has others, the agent decides whether the table depends on the difference
   (transactions.py). A write under unchanged settings costs one comparison. */
#ifndef BOREALIS_WRITES_H
#define BOREALIS_WRITES_H
#include "mysqld.h"

void note_statement_boundary(void); /* other than in a function or a trigger */
void note_logged_settings(struct thread *); /* a statement begins whose event carries them, such as SAVEPOINT */
void note_definition(void); /* DDL has run, so earlier answers are void */
int on_write(struct thread *, const struct table_event *);
#endif
