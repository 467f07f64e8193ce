/* Lets the applier of a read-only server store histograms, which mysqld would skip without an error.

   mysqld has two copies of read_only. ANALYZE TABLE tests the one that SET GLOBAL assigns, and all refusals of writes
   test the other. While the applier analyzes a table, the first is cleared, and @@read_only shows the second. */
#ifndef BOREALIS_HISTOGRAMS_H
#define BOREALIS_HISTOGRAMS_H
#include "mysqld.h"

void find_read_only(void); /* if mysqld stores that variable differently, the other functions do nothing */
/* Each applier thread calls these before and after a statement. Both can be repeated. Between them, read_only must not
   be turned on with SET GLOBAL; the agent does that only while the applier is stopped. */
void allow_histograms(void);
void forbid_histograms(void);
#endif
