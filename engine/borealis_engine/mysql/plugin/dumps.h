/* Lets a dump of a server with GTIDs load. mysqldump writes three statements into it that turn the binlog off and on,
   and set gtid_purged. No user may run them, and none needs to: the rows must be logged, and users start no replication.
   They become DO 0, and mysqld adds a note that says so. In any other spelling they are refused as before. */
#ifndef BOREALIS_DUMPS_H
#define BOREALIS_DUMPS_H
#include "mysqld.h"

int on_text(const struct text_event *);
#endif
