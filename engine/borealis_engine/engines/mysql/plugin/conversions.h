/* Keeps Borealis's own queries of INNODB_TRX and PROCESSLIST working on MySQL 9.7.

   There they fail while any session runs a statement with an emoji or a binary string, which their column for the text
   cannot hold. Borealis does not read that column, so the error is dropped for the agent and for marked queries. */
#ifndef BOREALIS_CONVERSIONS_H
#define BOREALIS_CONVERSIONS_H

void filter_errors(void); /* at each login, since mysqld installs its own handler only after the plugin has started */
void stop_filtering_errors(void);
#endif
