/* Replaces the text of a query before mysqld parses it. The client gets a note.

   - A SET that needs an administrator's privilege does nothing, if it is one of mysqldump's or keeps the value in force.
   - The agent edits a few statements: see edits.py. An edit that keeps the length is made in place, without a note.
   - FLUSH, ANALYZE, OPTIMIZE and REPAIR on a reader become LOCAL. They would get a GTID that no other instance has.

   Invariant: only the last statement of a query is replaced. mysqld would look for the next one in the wrong buffer. */
#ifndef BOREALIS_REWRITES_H
#define BOREALIS_REWRITES_H
#include "mysqld.h"

bool logs_on_reader(struct text query); /* whether it is one of these, which this reader would write to its binlog */
int on_text(struct thread *, const struct text_event *);
#endif
