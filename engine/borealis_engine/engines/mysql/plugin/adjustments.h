/* Changes the session's variables for one DDL statement, so that it has the same result on all servers. The binlog has the
   statement with the changed sql_mode. */
#ifndef BOREALIS_ADJUSTMENTS_H
#define BOREALIS_ADJUSTMENTS_H
#include "mysqld.h"

bool find_variables(void);
unsigned long long read_sql_mode(struct thread *);
const void *read_locale(struct thread *); /* the identity of lc_time_names */
bool alters_by_copy(struct thread *);
const void *log_time_zone(struct thread *); /* returns the zone's identity, and has the statement's events name the zone */

void quote_names(struct thread *); /* in what mysqld renders for the binlog; it would leave a name such as 1e1 unquoted */

/* - InnoDB substitutes for MyISAM and MEMORY.
   - If mysqld logs its own rendering of a definition, that has all table options, and quotes all names.
   - The values of a new AUTO_INCREMENT column do not depend on the size of the instance.
   - With `keyless`, mysqld generates no primary key, and allows dropping one. */
void adjust_session(struct thread *, struct text query, bool keyless);

/* Call this at the end of every statement, since mysqld reports no end for those in a function or a trigger. */
void restore_session(struct thread *, bool was_adjusted);
void restore_options(struct thread *); /* at the next event, because DDL overwrites them after it has reported its end */

void adjust_applier(struct thread *, struct text query); /* it accepts each definition that the writer has accepted */
#endif
