/* Reaches InnoDB's system variables through the declarations that InnoDB, like any plugin, gives to mysqld. */
#ifndef BOREALIS_INNODB_H
#define BOREALIS_INNODB_H
#include "mysqld.h"

/* Let any session set innodb_strict_mode, and let @@innodb_read_only show `is_reader`, as on Aurora. InnoDB itself never
   reads the latter through its declaration, so it still writes. Return false if a variable is missing. */
bool redeclare_innodb_variables(bool *is_reader);
void restore_innodb_variables(void);

bool *innodb_strict_mode(struct thread *);

/* When ALTER TABLE numbers rows in place, their order depends on the reading threads, and it skips a number whenever its
   sort buffer is full. These functions pin the session's variables for that, and restore them. Both can be repeated. */
void pin_numbering(struct thread *);
void unpin_numbering(struct thread *);
#endif
