/* Replaces the text of a query before mysqld parses it. The client gets a note.

   - A SET that needs an administrator's privilege does nothing, if it is one of mysqldump's or keeps the value in force.
   - ALTER TABLE that adds the table's own primary key also drops the generated one. keys.py has that rule.

   Invariant: only the last statement of a query is replaced. mysqld would look for the next one in the wrong buffer. */
#ifndef BOREALIS_REWRITES_H
#define BOREALIS_REWRITES_H
#include "mysqld.h"

int on_text(struct thread *, const struct text_event *);
#endif
